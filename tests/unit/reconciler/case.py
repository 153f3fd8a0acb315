"""A complete reconciler for tests: the node "me" of three, without network or processes."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held
from flip.cluster.wire.messages import Status
from flip.config import Config
from flip.process.programs.call import Hook
from flip.reconciler.reconciler import Reconciler
from tests.support.configuration import config, system
from tests.unit.guard.fakes import FakeGuard
from tests.unit.reconciler.fakes import (
    HOOKS,
    FakeMembership,
    FakePeers,
    Hooks,
    Wire,
    make_lease_client,
    open_journal,
)

DELAY = 0.05  # seconds, of the systems


class ReconcilerTestCase(SynchronousTestCase):
    """By default the system "ip" has the data a, b and c: one each for me, flip1 and flip2."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.build()

    def build(
        self,
        one: Config | None = None,
        *,
        left: tuple[Held, ...] = (),
        clean: bool = True,
        peer_status: Status | None = Status.ACTIVE,
        **settings: Any,
    ) -> None:
        """Build a node that has just started.

        :param left: the records in its state database.
        :param clean: whether those records are complete.
        :param peer_status: the peers' status in their first records, or None for no records yet.
        :param settings: the system's settings.
        """
        described: dict[str, Any] = {"data": "abc", "remove_on_start": False} | settings
        self.config = one or config(system(**described))
        self.hooks = Hooks()
        self.membership = FakeMembership(self.config)
        self.peers = FakePeers(self.config, self.membership.roster)
        self.journal = self.open_journal(left, clean=clean)
        self.addCleanup(self.journal.close)
        self.wire = Wire()
        names = self.config.me.systems
        self.reconciler = Reconciler(
            self.config,
            self.clock,
            self.membership,
            self.journal,
            self.hooks,
            {name: self.hooks_of(name) for name in names},
            make_lease_client(self.config, self.clock, self.wire, FakeGuard(self.hooks)),
        )
        self.reconciler.start()
        for other in self.config.servers:
            if other != "me" and peer_status is not None:
                self.peers.publish(other, digest=self.config.digest, status=peer_status)

    def hooks_of(self, name: str) -> dict[str, Hook]:
        """Return a system's resolved hooks."""
        verify = {"verify": Hook("verify", ("/hooks/verify",))}
        return HOOKS | (verify if self.config.systems[name].verify else {})

    def open_journal(self, left: tuple[Held, ...], *, clean: bool) -> Journal:
        directory = Path(self.mktemp())
        earlier = open_journal(directory, self.clock)
        with earlier.batch():
            for held in left:
                earlier.hold(held)
            if clean:
                earlier.forget("ip", "nothing")
        earlier.close()
        return open_journal(directory, self.clock)

    def act(self) -> None:
        """Make this node ready and active."""
        self.membership.become(has_quorum=True, ready=True)
        self.clock.advance(0)
        self.clock.advance(DELAY)
        self.clock.advance(0)

    def hold_own(self) -> None:
        """Activate this node and acquire its own data point."""
        self.act()
        self.succeed_all()
        self.hooks.take_started()
        assert_that(self.claims(), equal_to({"a": "HELD"}))

    def succeed_all(self) -> None:
        """Let every hook succeed, including those that follow."""
        while self.hooks.running:
            for name, datum in list(self.hooks.running):
                self.hooks.succeed(datum, name)
            self.clock.advance(0)

    def wait(self, seconds: float = 0) -> list[str]:
        """Advance the clock and return the hooks started since the last call."""
        for step in (0, seconds, 0):
            self.clock.advance(step)
        return self.hooks.take_started()

    def claims(self, name: str = "ip") -> dict[str, str]:
        """Return this node's published claims."""
        claims = self.membership.own.claims.get(name, {})
        return {datum: phase.name for datum, phase in claims.items()}
