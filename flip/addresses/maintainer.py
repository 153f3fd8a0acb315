"""Keeps addresses there: renews their lifetimes, and puts back what is missing."""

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

RETRY = 0.5  # seconds until what the kernel refused is tried again
EARLY = 0.05  # seconds by which the kernel may end a lifetime early

_log = Logger()


class AddressMaintainer:
    """Renews and repairs what is kept.

    :param restored: called with addresses that are there again, to be announced.
    :param lost: called with the data points whose lifetime has run out meanwhile: this process
        stood still, and whether they may come back is not for it to say.
    :param trouble: called with what is wrong, None when it is well again.
    :param refused: called with each data point of which something is missing that the kernel
        does not put back.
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
        self._keeping = keeping
        self._lifetimes = lifetimes
        self._restored = restored
        self._lost = lost
        self._trouble = trouble
        self._refused = refused
        self._failing: dict[Point, str] = {}
        self._retry: IDelayedCall | None = None

    def stop(self) -> None:
        """Try nothing again."""
        if self._retry is not None and self._retry.active():
            self._retry.cancel()
        self._retry = None

    def renew(self, points: Iterable[Point]) -> Deferred[None]:
        """Give these their lifetimes anew, in one batch; what is missing is put back by that."""
        now = self._clock.seconds()
        self._lifetimes.look(now)
        renewed: list[tuple[ManagedPoint, int | None]] = []
        lost: list[Point] = []
        for point in points:
            kept = self._keeping.by_point.get(point)
            if kept is None:
                continue
            if self.has_run_out(kept, now) and not self._lifetimes.exclusive(point[0]):
                lost.append(point)  # one that is granted still may be put back at any time
                continue
            try:
                renewed.append((kept, self._lifetimes.valid(point, now)))
            except HookFailed:
                continue  # too late: the kernel ends it, and the keeper lets go of it, too
        self.expire(lost)
        for kept, valid in renewed:
            self._keeping.part(kept)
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
        ).addErrback(lambda failure: _log.failure("addresses: renewals were lost", failure))

    def renew_together(self, kept: LifetimeGroup, first: Point) -> None:
        """Give what has one lifetime that anew, in one batch.

        :param first: the data point whose right ends first.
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
                        self._keeping.part(one)
                        one.term = LifetimeTerm(term.ends)
                self._renewed(errors, [(one, valid) for one in kept.each], now)
            else:
                term.ends, term.asked = ends, -math.inf

        self._kernel.apply(renewal).addCallback(renewed).addErrback(
            lambda failure: _log.failure("addresses: renewals were lost", failure)
        )

    def is_well(self, kept: ManagedPoint, now: float) -> bool:
        """Whether nothing is the matter with one, so that it can be renewed with others."""
        idle = kept.term.asked == -math.inf and kept.point not in self._failing
        return idle and not kept.missing and not self.has_run_out(kept, now)

    def expire(self, points: Iterable[Point]) -> None:
        """The kernel has ended these: ordinary ones are lost, exclusive ones wait for grants."""
        lost = [point for point in points if not self._lifetimes.exclusive(point[0])]
        for point in lost:
            self._keeping.forget(point)
        if lost:
            self._lost(lost)

    def has_run_out(self, kept: ManagedPoint | LifetimeGroup, now: float) -> bool:
        """Whether the kernel may have ended a lifetime that nobody renewed in time."""
        return kept.term.ends is not None and now >= kept.term.ends - EARLY

    def _renewed(
        self,
        errors: Sequence[AddressError | None],
        renewed: Sequence[tuple[ManagedPoint, int | None]],
        told: float,
    ) -> None:
        at = 0
        back: list[ManagedPoint] = []
        for kept, valid in renewed:
            addresses = kept.assignment.addresses
            own, at = errors[at : at + len(addresses)], at + len(addresses)
            if self._keeping.by_point.get(kept.point) is not kept:
                # It was let go of meanwhile; that followed this batch into the kernel.
                continue
            kept.term.asked = -math.inf
            if any(error and error.errno == ETIME for error in own):
                self._take_back(kept)
                continue
            refused = {one: error for one, error in zip(addresses, own, strict=True) if error}
            if not refused:  # else the first of them ends when it was to end before
                kept.term.ends = None if valid is None else told + valid
            if kept.missing - refused.keys():
                back.append(kept)
            self._keeping.miss(kept, kept.missing & refused.keys())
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

    def _take_back(self, kept: ManagedPoint) -> None:
        """The kernel was told too late: what it was told, if anything, may be too much.

        With the next answer of the voters it is put again.
        """
        self._failing.pop(kept.point, None)
        kept.term.ends = self._clock.seconds()
        self._keeping.miss(kept, kept.assignment.addresses)
        self._kernel.apply(
            [RemoveAddress(address) for address in kept.assignment.addresses]
        ).addErrback(lambda failure: _log.failure("addresses cannot be taken back", failure))

    def _broken(self, renewed: Sequence[tuple[ManagedPoint, int | None]], failure: Failure) -> None:
        for kept, _ in renewed:
            kept.term.asked = -math.inf
            self._failing[kept.point] = failure.getErrorMessage()
        self._report()

    def _report(self) -> None:
        for point in [point for point in self._failing if point not in self._keeping]:
            del self._failing[point]
        if not self._failing:
            self._trouble(None)
            return
        few = [f"{datum}: {why}" for (_, datum), why in list(self._failing.items())[:LISTED]]
        more = (
            f"; and {len(self._failing) - len(few)} more" if len(self._failing) > len(few) else ""
        )
        self._trouble(f"the kernel does not renew {'; '.join(few)}{more}")
        if self._retry is None or not self._retry.active():
            self._retry = self._clock.callLater(RETRY, self._try_again)

    def _try_again(self) -> None:
        self.renew(list(self._failing))
        if not any(point in self._keeping for point in self._failing):
            self._report()  # this node let go of all of it: no renewal will say that it is well
