"""Renews the valid lifetimes of held addresses, and restores missing ones."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from errno import ETIME

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.addresses.lifetimes import Lifetimes
from flip.addresses.managed import LifetimeGroup, LifetimeTerm, ManagedAddresses, ManagedPoint
from flip.errors import AddressError, HookFailed
from flip.guard.interface import Point
from flip.kernel.interface import Kernel, RemoveAddress, Renewal
from flip.log import LISTED, Logger

RETRY = 0.5  # seconds before a failed renewal is retried
EARLY = 0.05  # seconds by which the kernel may expire an address early

_RENEWAL_ERROR = "addresses: unexpected error while processing renewal results"
_log = Logger()


class AddressMaintainer:
    """Renews and restores the addresses that this node holds.

    :param restored: called with data points whose addresses are back and must be announced.
    :param lost: called with data points whose lifetime expired while this process was stalled. The
        reconciler decides whether to acquire them again.
    :param trouble: called with a description of failing renewals, or None when there are none.
    :param refused: called with each data point that has a missing address which the kernel refuses
        to add again.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        keeping: ManagedAddresses,
        lifetimes: Lifetimes,
        *,
        restored: Callable[[Sequence[ManagedPoint]], None],
        lost: Callable[[Sequence[Point]], None],
        trouble: Callable[[str | None], None],
        refused: Callable[[Point], None] = lambda point: None,
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._managed = keeping
        self._lifetimes = lifetimes
        self._restored = restored
        self._lost = lost
        self._trouble = trouble
        self._refused = refused
        self._failing: dict[Point, str] = {}
        self._retry: IDelayedCall | None = None

    def stop(self) -> None:
        """Cancel the pending retry."""
        if self._retry is not None and self._retry.active():
            self._retry.cancel()
        self._retry = None

    def renew(self, points: Iterable[Point]) -> Deferred[None]:
        """Renew data points in one batch, which also restores their missing addresses."""
        now = self._clock.seconds()
        self._lifetimes.look(now)
        renewed: list[tuple[ManagedPoint, int | None]] = []
        lost: list[Point] = []
        for point in points:
            kept = self._managed.by_point.get(point)
            if kept is None:
                continue
            if self.has_run_out(kept, now) and not self._lifetimes.exclusive(point[0]):
                lost.append(point)  # an exclusive one may be restored while its grants last
                continue
            try:
                renewed.append((kept, self._lifetimes.valid(point, now)))
            except HookFailed:
                continue  # too late: the kernel expires it, and the reconciler releases it
        self.expire(lost)
        for kept, valid in renewed:
            self._managed.part(kept)
            kept.term = LifetimeTerm(kept.term.ends, -math.inf if valid is None else now + valid)
        puts = [
            kept.assignment.puts(valid, *self._lifetimes.bounds(kept.point))
            for kept, valid in renewed
        ]
        if not puts:
            return succeed(None)
        applied = self._kernel.apply([put for some in puts for put in some])
        return applied.addCallbacks(
            lambda errors: self._renewed(errors, renewed, now),
            lambda failure: self._broken(renewed, failure),
        ).addErrback(lambda failure: _log.failure(_RENEWAL_ERROR, failure))

    def renew_together(self, kept: LifetimeGroup, first: Point) -> None:
        """Renew a group of data points that share a lifetime, in one batch.

        :param first: the data point with the earliest deadline.
        """
        now = self._clock.seconds()
        valid, (by, anchor) = self._lifetimes.valid(first, now), self._lifetimes.bounds(first)
        ends, term = None if valid is None else now + valid, kept.term
        renewal = kept.renewal = kept.renewal or Renewal(
            put for one in kept.each for put in one.assignment.puts(valid, by, anchor)
        )
        renewal.valid, renewal.by = valid, by
        term.asked = -math.inf if ends is None else ends

        def renewed(errors: Sequence[AddressError | None]) -> None:
            if any(errors):
                for one in kept.each:
                    if one.term is term:
                        self._managed.part(one)
                        one.term = LifetimeTerm(term.ends)
                self._renewed(errors, [(one, valid) for one in kept.each], now)
            else:
                term.ends, term.asked = ends, -math.inf

        self._kernel.apply(renewal).addCallback(renewed).addErrback(
            lambda failure: _log.failure(_RENEWAL_ERROR, failure)
        )

    def is_well(self, kept: ManagedPoint, now: float) -> bool:
        """Return whether a data point is intact and idle, so that it can join a group renewal."""
        idle = kept.term.asked == -math.inf and kept.point not in self._failing
        return idle and not kept.missing and not self.has_run_out(kept, now)

    def expire(self, points: Iterable[Point]) -> None:
        """Handle expired data points: ordinary ones are lost, exclusive ones wait for grants."""
        lost = [point for point in points if not self._lifetimes.exclusive(point[0])]
        for point in lost:
            self._managed.forget(point)
        if lost:
            self._lost(lost)

    def has_run_out(self, kept: ManagedPoint | LifetimeGroup, now: float) -> bool:
        """Return whether the kernel may have expired a lifetime that was not renewed in time."""
        return kept.term.ends is not None and now >= kept.term.ends - EARLY

    def _renewed(
        self,
        errors: Sequence[AddressError | None],
        renewed: Sequence[tuple[ManagedPoint, int | None]],
        sent_at: float,
    ) -> None:
        at = 0
        back: list[ManagedPoint] = []
        for kept, valid in renewed:
            addresses = kept.assignment.addresses
            own, at = errors[at : at + len(addresses)], at + len(addresses)
            if self._managed.by_point.get(kept.point) is not kept:
                # Released in the meantime; the removal was queued behind this batch.
                continue
            kept.term.asked = -math.inf
            if any(error and error.errno == ETIME for error in own):
                self._roll_back(kept)
                continue
            refused = {one: error for one, error in zip(addresses, own, strict=True) if error}
            if not refused:  # otherwise the failed address keeps its previous expiry
                kept.term.ends = None if valid is None else sent_at + valid
            if kept.missing - refused.keys():
                back.append(kept)
            self._managed.miss(kept, kept.missing & refused.keys())
            if refused:
                address, error = next(iter(refused.items()))
                self._failing[kept.point] = f"{address}: {error}"
                if kept.missing:
                    self._refused(kept.point)
            else:
                self._failing.pop(kept.point, None)
        self._report()
        if back:
            self._restored(back)

    def _roll_back(self, kept: ManagedPoint) -> None:
        """Remove addresses whose renewal was sent too late and may exceed the deadline.

        They are added again when the lease voters next extend the grants.
        """
        self._failing.pop(kept.point, None)
        kept.term.ends = self._clock.seconds()
        self._managed.miss(kept, kept.assignment.addresses)
        self._kernel.apply(
            [RemoveAddress(address) for address in kept.assignment.addresses]
        ).addErrback(
            lambda failure: _log.failure("unexpected error while rolling back addresses", failure)
        )

    def _broken(self, renewed: Sequence[tuple[ManagedPoint, int | None]], failure: Failure) -> None:
        for kept, _ in renewed:
            kept.term.asked = -math.inf
            self._failing[kept.point] = failure.getErrorMessage()
        self._report()

    def _report(self) -> None:
        for point in [point for point in self._failing if point not in self._managed]:
            del self._failing[point]
        if not self._failing:
            self._trouble(None)
            return
        few = [f"{datum}: {why}" for (_, datum), why in list(self._failing.items())[:LISTED]]
        more = (
            f"; and {len(self._failing) - len(few)} more" if len(self._failing) > len(few) else ""
        )
        self._trouble(f"cannot renew {'; '.join(few)}{more}")
        if self._retry is None or not self._retry.active():
            self._retry = self._clock.callLater(RETRY, self._try_again)

    def _try_again(self) -> None:
        self.renew(list(self._failing))
        if not any(point in self._managed for point in self._failing):
            self._report()  # all were released, so no renewal will clear the alarm
