"""Fixtures for the address provider: a fake kernel, a clock and hook calls."""

from __future__ import annotations

import json
import random
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.assignment.maintainer import AddressMaintainer
from flip.addresses.assignment.provider import AddressProvider
from flip.addresses.assignment.renewals import RenewalScheduler
from flip.addresses.assignment.repair import Repair
from flip.addresses.neighbours.announcer import Announcer
from flip.addresses.vips.lifetimes import Lifetimes
from flip.addresses.vips.managed import ManagedAddresses, ManagedPoint
from flip.base.points import Point
from flip.config import System
from flip.config.values import Addressing
from flip.errors import HookFailed
from flip.kernel.capabilities import marks
from flip.process.programs.call import Hook, HookCall, HookResult
from tests.support.configuration import system
from tests.unit.kernel.fake import FakeKernel

ADDRESS = Hook("address", ())
SUCCESS = ""
LABEL = None if marks() else "flip"  # the default on this kernel


def addressing(**settings: Any) -> Addressing:
    """Return default address settings, with the given overrides."""
    defaults: dict[str, Any] = {
        "kernel_lease": 0,
        "wait_for_lease": False,
        "on_conflict": "take",
        "announcements": (0.0, 1.0, 5.0),
        "repeat": 0.0,
    }
    return Addressing(**defaults | settings)


def addresses(data: Sequence[str] = ("10.0.0.1", "10.0.0.2"), **settings: Any) -> System:
    """Return a system that uses the provider; `settings` belong to `Addressing` or `System`."""
    own = {key: settings.pop(key) for key in list(settings) if key in Addressing.__slots__}
    defaults: dict[str, Any] = {"config": {"interface": "eth0"}, "alive": "", "down": ""}
    return system(
        data=data, provider="address", addressing=addressing(**own), **defaults | settings
    )


def call(
    event: str,
    datum: str,
    members: Sequence[str] = (),
    *,
    system: str = "ip",
    undo: bool = False,
    **config: Any,
) -> HookCall:
    """Return a hook call as the reconciler makes it."""
    text = json.dumps({"interface": "eth0"} | config)
    undone = ADDRESS if undo else None
    return HookCall(
        ADDRESS, event, system, datum, text, "me", 10.0, tuple(members) or (datum,), undone
    )


class ProviderCase(SynchronousTestCase):
    """A provider and its components, over a fake kernel.

    :ivar notes: the reported events.
    :ivar problems: the reported alarm messages.
    :ivar lost: the data points whose kernel lease expired.
    """

    systems: Sequence[System] = (addresses(),)
    recorded: Sequence[Point] = ()

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000)
        self.kernel = FakeKernel(self.clock)
        self.managed = ManagedAddresses()
        by_name = {one.name: one for one in self.systems}
        self.lifetimes = Lifetimes(by_name, random.Random(0))
        self.notes: list[tuple[str, str]] = []
        self.problems: list[str | None] = []
        self.lost: list[Point] = []
        self.restored: list[ManagedPoint] = []
        self.write_batches = 0
        self.announcer = Announcer(
            self.clock,
            self.kernel,
            by_name,
            lambda address: self.managed.is_valid(address, self.clock.seconds()),
            lambda address: False,
        )
        self.provider = AddressProvider(
            self.clock,
            self.kernel,
            self.managed,
            self.lifetimes,
            self.announcer,
            self.recorded,
            batch=self._batch,
        )
        observer = SimpleNamespace(
            announce=self.restored.extend, lost=self.lost.extend, vanished=lambda point: None
        )
        self.maintainer = AddressMaintainer(
            self.clock,
            self.kernel,
            self.managed,
            self.lifetimes,
            observer=observer,
            alarm=self.problems.append,
        )
        self.renewals = RenewalScheduler(
            self.clock, by_name, self.managed, self.lifetimes, self.maintainer
        )
        self.repair = Repair(
            self.clock,
            self.kernel,
            self.managed,
            self.maintainer,
            observer=observer,
            note=lambda kind, text: self.notes.append((kind, text)),
        )
        self.kernel.observe(self.repair)
        self.provider.open()

    @contextmanager
    def _batch(self) -> Iterator[None]:
        self.write_batches += 1
        yield

    def run_call(self, event: str, datum: str, *members: str, **config: Any) -> str:
        """Run a call to completion, and return the failure's reason or `SUCCESS`."""
        outcome = self.start(event, datum, *members, **config)
        self.clock.advance(0)
        return outcome_of(outcome)

    def start(self, event: str, datum: str, *members: str, **config: Any) -> Deferred[HookResult]:
        """Start a call."""
        return self.provider.run(call(event, datum, members, **config))

    def pass_time(self, seconds: float, step: float = 0.25) -> None:
        """Advance the clock in steps, as a reactor does."""
        self.clock.pump([step] * round(seconds / step))


def outcome_of(done: Deferred[HookResult]) -> str:
    """Return the reason why a finished call failed, or `SUCCESS`."""
    failures: list[str] = []
    results: list[HookResult] = []
    done.addCallbacks(results.append, lambda failure: failures.append(_reason(failure)))
    assert results or failures, "the call has not finished"
    return failures[0] if failures else SUCCESS


def _reason(failure: Any) -> str:
    failure.trap(HookFailed)
    return str(failure.value.details)
