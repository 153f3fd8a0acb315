"""The guard of exclusive systems of addresses: the kernel, which counts down their lifetimes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from twisted.internet.defer import Deferred, succeed

from flip.addresses.lifetimes import Lifetimes
from flip.addresses.provider import AddressProvider, Results
from flip.addresses.renewals import RenewalScheduler
from flip.guard.interface import CommonDeadline, Deadline, ForcedRelease, GuardHealth, Point
from flip.programs.call import HookCall, HookResult


class KernelGuard:
    """A `flip.guard.interface.Guard` without a process.

    It never says that it let go: while this process runs, the keeper does so in time, and when
    it does not, nobody is there to be told.
    """

    def __init__(
        self, provider: AddressProvider, lifetimes: Lifetimes, renewals: RenewalScheduler
    ) -> None:
        self._provider = provider
        self._lifetimes = lifetimes
        self._renewals = renewals

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a call; `alive` fails when less than a second is left until its deadline."""
        return self._provider.run(call)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """The same for many: with `doubtful` this is a `flip.programs.runner.Provider`."""
        return self._provider.run_all(calls)

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Which of these may not be here."""
        return self._provider.doubtful(system, data)

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """The lifetimes of what is here are renewed by these from now on."""
        if isinstance(deadlines, CommonDeadline):
            self._lifetimes.arm(deadlines.system, deadlines.downs, deadlines.at)
        else:
            for (system, datum), deadline in deadlines.items():
                self._lifetimes.arm(system, (datum,), deadline.at)
        self._renewals.extend(deadlines)

    def disarm(self, points: Iterable[Point]) -> None:
        """Nothing of these is here any more."""
        for point in points:
            self._lifetimes.disarm(point)

    def kill(self, point: Point) -> None:
        """Fail an `alive` that waits; what the kernel has been told cannot be stopped."""
        self._provider.cancel(point)

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        """There is never anything to tell."""

    def on_trouble(self, observer: Callable[[str | None], None]) -> None:
        """The kernel dies with its addresses."""

    def on_absence(self, observer: Callable[[bool], None]) -> None:
        """The kernel is always there."""

    @property
    def condition(self) -> GuardHealth:
        """How it is."""
        return GuardHealth(None, self._provider.ready, self._lifetimes.armed, 0, None)

    def start(self) -> None:
        """It is there already."""

    def stop(self) -> Deferred[None]:
        """It goes on by itself."""
        return succeed(None)
