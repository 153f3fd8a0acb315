"""The guard for exclusive address systems: the kernel itself, which expires their VIPs."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from twisted.internet.defer import Deferred, succeed

from flip.addresses.lifetimes import Lifetimes
from flip.addresses.provider import AddressProvider, Results
from flip.addresses.renewals import RenewalScheduler
from flip.guard.interface import CommonDeadline, Deadline, ForcedRelease, GuardHealth, Point
from flip.programs.call import HookCall, HookResult


class KernelGuard:
    """A `flip.guard.interface.Guard` that relies on valid lifetimes instead of a process.

    It never reports a forced release: while the daemon runs, the reconciler releases in time, and
    otherwise there is no daemon to report to.
    """

    def __init__(
        self, provider: AddressProvider, lifetimes: Lifetimes, renewals: RenewalScheduler
    ) -> None:
        self._provider = provider
        self._lifetimes = lifetimes
        self._renewals = renewals

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a call; `alive` fails if less than a second is left until its deadline."""
        return self._provider.run(call)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Run several calls; with `doubtful`, this implements `flip.programs.runner.Provider`."""
        return self._provider.run_all(calls)

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Return the data points whose addresses may be missing."""
        return self._provider.doubtful(system, data)

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """Set the deadlines that bound these data points' lifetimes; restore expired addresses."""
        if isinstance(deadlines, CommonDeadline):
            self._lifetimes.arm(deadlines.system, deadlines.downs, deadlines.at)
        else:
            for (system, datum), deadline in deadlines.items():
                self._lifetimes.arm(system, (datum,), deadline.at)
        self._renewals.extend(deadlines)

    def disarm(self, points: Iterable[Point]) -> None:
        """Drop the deadlines of released data points."""
        for point in points:
            self._lifetimes.disarm(point)

    def kill(self, point: Point) -> None:
        """Fail a queued `alive`; a request already sent to the kernel cannot be cancelled."""
        self._provider.cancel(point)

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        """Ignore the observer, because this guard never reports a forced release."""

    def on_trouble(self, observer: Callable[[str | None], None]) -> None:
        """Ignore the observer, because the addresses cannot outlive the kernel."""

    def on_absence(self, observer: Callable[[bool], None]) -> None:
        """Ignore the observer, because the kernel is never absent."""

    @property
    def condition(self) -> GuardHealth:
        """The guard's current health."""
        return GuardHealth(None, self._provider.ready, self._lifetimes.armed, 0, None)

    def start(self) -> None:
        """Do nothing, because there is no process to start."""

    def stop(self) -> Deferred[None]:
        """Succeed at once; the kernel keeps counting down the lifetimes."""
        return succeed(None)
