"""The base class of tests of the address service."""

import random
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, empty
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.dispatcher import HookDispatcher
from flip.addresses.host_addresses import HostAddresses
from flip.addresses.service import AddressService
from flip.base.alarms import AlarmCode
from flip.cluster.journal.store import Held
from flip.cluster.membership.second_path import SecondPath
from flip.config import System
from flip.reconciler.reconciler import Reconciler
from tests.support.configuration import config
from tests.unit.addresses.case import ADDRESS, addresses
from tests.unit.kernel.fake import FakeKernel
from tests.unit.reconciler.fakes import (
    HOOKS,
    FakeMembership,
    FakePeers,
    Hooks,
    Wire,
    make_lease_client,
    open_journal,
)

ONE, TWO, THREE = "10.0.0.1", "10.0.0.2", "10.0.0.3"


class Processes(Hooks):
    """Hooks that leave no processes behind."""

    def end_former(self) -> None: ...

    def end_all(self) -> Deferred[None]:
        return succeed(None)


class AddressesCase(SynchronousTestCase):
    """The node me with flip1 and flip2; each is the default owner of one of three addresses."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000)
        self.kernel = FakeKernel(self.clock)
        self.rng = random.Random(0)

    def build(self, *systems: System, left: tuple[Held, ...] = (), **settings: Any) -> None:
        """Start a node, and complete its initial sync.

        :param left: the entries in its state database.
        :param settings: the settings of the system "ip".
        """
        data = (ONE, TWO, THREE)
        self.systems = systems or (addresses(data, **{"remove_on_start": False} | settings),)
        self.config = config(*self.systems)
        me = replace(self.config.me, ip="10.9.0.1")  # by default it is one of the VIPs
        self.config = replace(self.config, servers={**self.config.servers, me.id: me})
        self.membership = FakeMembership(self.config)
        self.others = FakePeers(self.config, self.membership.roster)
        self.hooks = Processes()
        directory = Path(self.mktemp())
        before = open_journal(directory, self.clock)
        with before.batch():
            before.forget("ip", "nothing")  # a write marks the database as complete
            for held in left:
                before.hold(held)
        before.close()
        self.journal = open_journal(directory, self.clock)
        self.addCleanup(self.journal.close)
        self.notes: list[str] = []
        self.alarms: list[tuple[AlarmCode, str | None]] = []
        provided = {one.name: one for one in self.systems if one.provider is not None}
        provider = self.make_provider(provided, {(held.system, held.datum) for held in left})
        hooks = {
            one.name: dict.fromkeys(("alive", "down", "verify"), ADDRESS)
            if one.provider is not None
            else HOOKS
            for one in self.systems
        }
        self.reconciler = Reconciler(
            self.config,
            self.clock,
            self.membership,
            self.journal,
            HookDispatcher(self.hooks, provider),
            hooks,
            make_lease_client(self.config, self.clock, Wire()),
        )
        self.reconciler.start()
        self.start_service()
        self.addCleanup(self.stop)
        for other in ("flip1", "flip2"):
            self.others.publish(other)
        self.membership.become(has_quorum=True, ready=True)
        self.settle()

    def make_provider(self, systems, recorded):
        self.host = HostAddresses(
            self.clock,
            self.kernel,
            systems,
            recorded,
            rng=self.rng,
            batch=self.journal.batch,
            alarm=self.alarm,
        )
        return self.host.provider

    def start_service(self) -> None:
        self.addresses = AddressService(
            self.clock,
            self.host,
            self.config,
            self.reconciler,
            self.membership.roster,
            protocol=SimpleNamespace(
                answers={},
                second_path=SecondPath(self.clock.seconds),
                send=lambda peer, message: None,
            ),
            rng=self.rng,
            events=SimpleNamespace(warn=self.note, note=self.note),
            alarm=self.alarm,
        )
        self.addresses.start()

    def note(self, kind: str, text: str) -> None:
        self.notes.append(kind)

    def alarm(
        self, code: AlarmCode, message: str | None, system: str = "", *, detail: str = ""
    ) -> None:
        self.alarms.append((code, message))

    def stop(self) -> None:
        self.addresses.stop()
        self.reconciler.stop()
        assert_that(self.clock.getDelayedCalls(), empty())

    def settle(self, seconds: float = 0.2) -> None:
        """Advance the clock so that the node finishes its pending work."""
        self.clock.pump([0.01] * round(seconds / 0.01))

    def raised(self, code: AlarmCode) -> list[str]:
        """Return the messages with which an alarm has been raised."""
        return [message for one, message in self.alarms if one is code and message]

    def claims(self, name: str = "ip") -> dict[str, str]:
        """Return the phases that this node claims, by data point."""
        return {d: phase.name for d, phase in self.reconciler.claims().get(name, {}).items()}
