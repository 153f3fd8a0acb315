"""Renews the valid lifetimes of held addresses, and restores missing ones.

`flip.addresses.assignment.renewals` decides when to renew, and `flip.addresses.assignment.repair`
when to restore. Both are the same request to the kernel: adding an address that is present only
sets its lifetime. The error ETIME means that a request was too late for the deadline of an
exclusive data point, or that any other has expired while the request was waiting.

A data point's `term` holds when its lifetime `ends`, and in `asked` the end that a renewal in
flight has requested; `asked` is -inf otherwise.

The members of a group share one term object, so that one write records the renewal of them all. A
result for a single data point must therefore never be written to that object:
`ManagedAddresses.detach` first gives the data point a term of its own.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from errno import ETIME
from typing import Protocol

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.vips.lifetimes import Lifetimes, RequestedLifetime
from flip.addresses.vips.managed import LifetimeGroup, LifetimeTerm, ManagedAddresses, ManagedPoint
from flip.base.abbreviation import LISTED
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.timers import Timers
from flip.errors import AddressError, HookFailed
from flip.kernel.interface import AddAddress, Address, Kernel, RemoveAddress, Renewal

RETRY = 0.5  # seconds before a failed renewal is retried
EARLY = 0.05  # seconds by which the kernel may expire an address early

# A data point in a renewal, and the lifetime requested for it; None: infinite.
_Request = tuple[ManagedPoint, RequestedLifetime | None]

_RENEWAL_ERROR = "addresses: unexpected error while processing renewal results"
_log = Logger()


class PointObserver(Protocol):
    """Receives what happens to the addresses of held data points."""

    def announce(self, points: Sequence[ManagedPoint]) -> None:
        """Announce data points whose addresses were added, or whose link has come up."""

    def lost(self, points: Sequence[Point]) -> None:
        """Handle data points that expired during a stall; the reconciler may acquire them again."""

    def vanished(self, point: Point) -> None:
        """Handle a data point with an address that was removed, or cannot be added again."""


class AddressMaintainer:
    """Renews and restores the addresses that this node holds.

    :param alarm: called with a description of failing renewals, or None when there are none.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        managed: ManagedAddresses,
        lifetimes: Lifetimes,
        *,
        observer: PointObserver,
        alarm: Callable[[str | None], None],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._managed = managed
        self._lifetimes = lifetimes
        self._observer = observer
        self._alarm = alarm
        self._failing: dict[Point, tuple[str, str]] = {}  # what has failed to be renewed, and why
        self._timers = Timers(clock)

    def stop(self) -> None:
        """Cancel the pending retry."""
        self._timers.stop()

    def renew(self, points: Iterable[Point]) -> Deferred[None]:
        """Renew data points in one batch, which also restores their missing addresses."""
        now = self._clock.seconds()
        self._lifetimes.update_sharing(now)
        renewed: list[_Request] = []
        lost: list[Point] = []
        for point in points:
            held = self._managed.by_point.get(point)
            if held is None:
                continue
            system, _ = point
            if self.has_expired(held, now) and not self._lifetimes.exclusive(system):
                lost.append(point)  # an exclusive one may be restored while its grants last
                continue
            if self.is_exempt(held):
                renewed.append((held, None))
                continue
            try:
                renewed.append((held, self._lifetime(point, now)))
            except HookFailed:
                continue  # too late: the kernel expires it, and the reconciler releases it
        self.expire(lost)
        additions: list[AddAddress] = []
        for held, lifetime in renewed:
            self._managed.detach(held)
            valid = None if lifetime is None else lifetime.valid
            if valid is not None:
                held.term.asked = now + valid
            by, anchor = self._lifetimes.bounds(held.point)
            restore_by = self._restore_by(held.point, held.term)
            additions += held.assignment.additions(valid, by, anchor, restore_by)
        if not additions:
            return succeed(None)
        applied = self._kernel.apply(additions)
        return applied.addCallbacks(
            lambda errors: self._renewed(errors, renewed),
            lambda failure: self._batch_failed(renewed, failure),
        ).addErrback(lambda failure: _log.failure(_RENEWAL_ERROR, failure))

    def renew_group(self, group: LifetimeGroup, first: Point) -> None:
        """Renew a group of data points that share a lifetime, in one batch.

        The caller has just called `Lifetimes.update_sharing`, and has checked that the group is
        whole, has not expired and has no renewal in flight. The kernel reports errors by address;
        after any, the members are retried individually with `renew`.

        :param first: the data point with the earliest deadline.
        :raises HookFailed: its grants end too soon.
        """
        now = self._clock.seconds()
        lifetime = self._lifetime(first, now)
        valid = None if lifetime is None else lifetime.valid
        by, anchor = self._lifetimes.bounds(first)
        term = group.term
        # The request is built once per group; later renewals only set its lifetime. A change of
        # members or of the anchor makes a new group.
        renewal = group.renewal = group.renewal or Renewal(
            addition
            for held in group.each
            for addition in held.assignment.additions(valid, by, anchor)
        )
        renewal.valid = valid
        renewal.by = by
        renewal.restore_by = self._restore_by(first, term)
        term.asked = -math.inf if valid is None else now + valid

        def renewed(errors: Sequence[AddressError | None]) -> None:
            if any(errors):
                self._separate(group)
                self._renewed(errors, [(held, lifetime) for held in group.each])
            else:
                self._record_lifetime(term, lifetime)

        self._kernel.apply(renewal).addCallback(renewed).addErrback(
            lambda failure: _log.failure(_RENEWAL_ERROR, failure)
        )

    def _lifetime(self, point: Point, now: float) -> RequestedLifetime | None:
        """Return the lifetime to request, or None for an infinite one; see `Lifetimes.valid`."""
        valid = self._lifetimes.valid(point, now)
        return None if valid is None else RequestedLifetime(now, valid, self._lifetimes.by(point))

    def _restore_by(self, point: Point, term: LifetimeTerm) -> float:
        """Return from when a missing address may have expired, and may have a new owner (R2)."""
        system, _ = point
        if term.ends is None or self._lifetimes.exclusive(system):
            return math.inf
        return term.ends - EARLY

    def _record_lifetime(self, term: LifetimeTerm, lifetime: RequestedLifetime | None) -> None:
        """Note that the kernel has accepted a renewal."""
        now = self._clock.seconds()
        term.lapsed = has_run_out(term, now)
        term.ends = None if lifetime is None else lifetime.end(confirmed_at=now)
        term.asked = -math.inf

    def _separate(self, group: LifetimeGroup) -> None:
        """Give each remaining member of a group its own term, because their results differ."""
        for held in group.each:
            if self._is_held(held) and held.term is group.term:
                self._managed.detach(held)

    def _is_held(self, held: ManagedPoint) -> bool:
        """Return False if a data point was released, or acquired again, during a renewal."""
        return self._managed.by_point.get(held.point) is held

    def is_exempt(self, held: ManagedPoint) -> bool:
        """Return whether a data point must have no lifetime, although its system has a lease."""
        return self._lifetimes.exemptions.covers(held.point, held.assignment)

    def is_intact(self, held: ManagedPoint, now: float) -> bool:
        """Return whether a data point is intact and idle, so that it can join a group renewal."""
        idle = held.term.asked == -math.inf and held.point not in self._failing
        return idle and not held.missing and not self.has_expired(held, now)

    def expire(self, points: Iterable[Point]) -> None:
        """Give up expired data points, except exclusive ones, which new grants may restore."""
        lost = [point for point in points if not self._lifetimes.exclusive(point[0])]
        for point in lost:
            self._managed.forget(point)
        if lost:
            self._observer.lost(lost)

    def has_expired(self, held: ManagedPoint | LifetimeGroup, now: float) -> bool:
        """Return whether the kernel may have expired a lifetime that was not renewed in time."""
        return has_run_out(held.term, now)

    def _renewed(self, errors: Sequence[AddressError | None], renewed: Sequence[_Request]) -> None:
        """Record the results of a renewal, and announce the addresses that it has restored.

        :param errors: one entry for each address, in the order of `renewed`.
        :param renewed: the data points, which were given terms of their own.
        """
        offset = 0
        restored: list[ManagedPoint] = []
        for held, lifetime in renewed:
            count = len(held.assignment.addresses)
            point_errors = errors[offset : offset + count]
            offset += count
            if not self._is_held(held):
                continue  # its removal was queued behind this batch
            held.term.asked = -math.inf
            if any(error and error.errno == ETIME for error in point_errors):
                self._roll_back(held)
                continue
            missing_before = held.missing
            refused = _refusals(held, point_errors)
            if refused:
                self._record_refusal(held, refused)
            else:
                self._record_success(held, lifetime)
            if missing_before - refused.keys():  # a missing address was added
                restored.append(held)
        self._report()
        if restored:
            self._observer.announce(restored)

    def _record_success(self, held: ManagedPoint, lifetime: RequestedLifetime | None) -> None:
        """Note that all addresses of a data point are present, and have a new lifetime."""
        self._record_lifetime(held.term, lifetime)
        self._managed.set_missing(held, ())
        self._failing.pop(held.point, None)

    def _record_refusal(self, held: ManagedPoint, refused: Mapping[Address, AddressError]) -> None:
        """Note that some addresses were refused; the data point keeps its previous expiry."""
        self._managed.set_missing(held, held.missing & refused.keys())
        address, error = next(iter(refused.items()))
        self._failing[held.point] = (str(address), error.details.removeprefix(f"{address}: "))
        if held.missing:
            self._observer.vanished(held.point)

    def _roll_back(self, held: ManagedPoint) -> None:
        """Remove addresses whose renewal was sent too late and may exceed the deadline.

        They are added again when the lease voters next extend the grants. Without those, the data
        point counts as expired.
        """
        self._failing.pop(held.point, None)
        held.term.ends = self._clock.seconds()
        self._managed.set_missing(held, held.assignment.addresses)
        roll_back(self._kernel, held.assignment.addresses)

    def _batch_failed(self, renewed: Sequence[_Request], failure: Failure) -> None:
        for held, _ in renewed:
            held.term.asked = -math.inf
            _, datum = held.point
            self._failing[held.point] = (datum, failure.getErrorMessage())
        self._report()

    def _report(self) -> None:
        """Raise or clear the alarm about failing renewals, and schedule their retry."""
        for point in [point for point in self._failing if point not in self._managed]:
            del self._failing[point]
        if not self._failing:
            self._alarm(None)
            return
        by_reason: dict[str, list[str]] = {}
        for subject, reason in list(self._failing.values())[:LISTED]:
            by_reason.setdefault(reason.removesuffix("."), []).append(subject)
        listed = [f"{', '.join(subjects)}: {reason}" for reason, subjects in by_reason.items()]
        rest = len(self._failing) - LISTED
        more = f"; and {rest} more" if rest > 0 else ""
        self._alarm(f"cannot renew {'; '.join(listed)}{more}")
        self._timers.ensure(RETRY, self._try_again)

    def _try_again(self) -> None:
        """Renew the failing data points; `_report` schedules the next retry after the result."""
        self.renew(list(self._failing))
        if not any(point in self._managed for point in self._failing):
            self._report()  # all were released, so no renewal will clear the alarm


def has_run_out(term: LifetimeTerm, now: float) -> bool:
    """Return whether the kernel may have expired a lifetime."""
    return term.ends is not None and now >= term.ends - EARLY


def _refusals(
    held: ManagedPoint, errors: Sequence[AddressError | None]
) -> dict[Address, AddressError]:
    """Return the error of each refused address, given one result for each address."""
    results = zip(held.assignment.addresses, errors, strict=True)
    return {address: error for address, error in results if error}


def roll_back(kernel: Kernel, addresses: Sequence[Address]) -> None:
    """Remove addresses without waiting for the result."""
    if addresses:
        kernel.apply([RemoveAddress(address) for address in addresses]).addErrback(
            lambda failure: _log.failure("unexpected error while rolling back addresses", failure)
        )
