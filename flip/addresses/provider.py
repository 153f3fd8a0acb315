"""Runs `alive`, `down` and `check` of data points that are IP addresses, without any process.

All that is asked for within one turn of the reactor is one batch for the kernel: a thousand
addresses are taken over in one go.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from errno import ENODEV, ETIME

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.addresses.announcer import Announcer
from flip.addresses.lifetimes import Lifetimes
from flip.addresses.managed import (
    Assignment,
    LifetimeTerm,
    ManagedAddresses,
    ManagedPoint,
    assignment,
)
from flip.errors import AddressError, HookFailed
from flip.guard.interface import Point
from flip.kernel.interface import AddAddress, Address, Kernel, RemoveAddress
from flip.log import Logger
from flip.programs.call import HookCall, HookResult, no_executable
from flip.programs.runner import HookProcesses, Provider

Results = list[HookResult | HookFailed]

_log = Logger()


class _Order:
    """Calls that were made together, and end together."""

    def __init__(self, count: int, began: float) -> None:
        self.done: Deferred[Results] = Deferred()
        self.began = began
        self._results: Results = [HookResult(0.0)] * count
        self._left = count

    def end(self, place: int, result: HookResult | HookFailed) -> None:
        self._results[place] = result
        self._left -= 1
        if not self._left:
            self.done.callback(self._results)


@dataclass(slots=True, eq=False)
class _Job:
    """A call that is under way."""

    call: HookCall
    point: Point
    assignment: Assignment
    order: _Order
    place: int  # in its order
    ends: float | None = None  # the lifetime that the kernel was told
    changes: Sequence[AddAddress | RemoveAddress] = ()
    before: Sequence[Address] = ()  # what was there already

    def fail(self, reason: str) -> None:
        self.order.end(self.place, HookFailed(reason))


class AddressProvider:
    """Puts and removes the addresses of data points; a `flip.programs.runner.Provider`.

    :param recorded: the data points that an earlier life of this node held, by its journal.
    :param together: a context for many results at once: what they write becomes one write.
    :param taken: called with what is here now.
    :ivar ready: whether the kernel can be asked; until then calls wait.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        keeping: ManagedAddresses,
        lifetimes: Lifetimes,
        announcer: Announcer,
        recorded: Collection[Point],
        *,
        together: Callable[[], AbstractContextManager[None]],
        taken: Callable[[Sequence[Point]], None] = lambda points: None,
    ) -> None:
        self.ready = False
        self._taken = taken
        self._clock = clock
        self._kernel = kernel
        self._keeping = keeping
        self._lifetimes = lifetimes
        self._announcer = announcer
        self._ours = set(recorded)
        self._together = together
        self._refusal: str | None = None
        self._jobs: list[_Job] = []
        self._flushing: IDelayedCall | None = None

    def open(self, refusal: str | None = None) -> None:
        """The kernel can be asked from now on; or not, and why."""
        self.ready, self._refusal = refusal is None, refusal
        self._flush_soon()

    def stop(self) -> None:
        """Do nothing more; what waits fails."""
        self.ready, self._refusal = False, "address: flip ends"
        if self._flushing is not None:
            self._flushing.cancel()
            self._flushing = None
        self._flush()

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Do what a call asks for; fails with `HookFailed`."""
        if call.event == "check":
            # In a turn of its own: thousands may be looked after one after another.
            return deferLater(self._clock, 0, self._check, call)
        return self.run_all([call]).addCallback(_only)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Do what several calls ask for; fires with how each of them ended."""
        order, links = _Order(len(calls), self._clock.seconds()), self._kernel.links()
        for place, call in enumerate(calls):
            try:
                what = assignment(call.members, call.config)
            except HookFailed as error:
                order.end(place, _unplaced(call, error))
                continue
            job = _Job(call, (call.system, call.datum), what, order, place)
            if what.interface not in links and self._waits_for_interface(job):
                order.end(place, HookResult(0.0))
            else:
                self._jobs.append(job)
        if self.ready or self._refusal is not None:
            self._flush_soon()
        return order.done

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Which of these are not kept, or not here as they should be."""
        amiss, kept = self._keeping.amiss(self._kernel.addresses()), self._keeping.by_point
        return [one for one in data if (system, one) not in kept or (system, one) in amiss]

    def cancel(self, point: Point) -> None:
        """Fail an `alive` of which the kernel has not been told yet."""
        for job in self._jobs:
            if job.point == point and job.call.event == "alive":
                self._jobs.remove(job)
                job.fail("address: cancelled")
                return

    def _waits_for_interface(self, job: _Job) -> bool:
        """Whether this is kept already, and is put back by itself when its interface returns.

        Until then there is nobody to be told, and nothing that has failed.
        """
        return self.ready and job.call.event == "alive" and job.point in self._keeping

    def _check(self, call: HookCall) -> HookResult:
        """Whether everything is here, by what the kernel tells."""
        there = self._kernel.addresses()
        for address in assignment(call.members, call.config).addresses:
            found = there.get(address)
            if found is None:
                raise HookFailed(f"address: {address} is not there")
            if not found.serving:
                raise HookFailed(f"address: {address} is a duplicate, by the kernel's word")
        return HookResult(0.0)

    def _flush_soon(self) -> None:
        if self._jobs and self._flushing is None:
            self._flushing = self._clock.callLater(0, self._flush)

    def _flush(self) -> None:
        self._flushing = None
        jobs, self._jobs = self._jobs, []
        if self._refusal is not None:
            self._refuse(jobs, self._refusal)
            return
        now, there = self._clock.seconds(), self._kernel.addresses()
        self._lifetimes.look(now)
        told = []
        for job in jobs:
            try:
                self._prepare(job, now, there)
            except HookFailed as error:
                job.order.end(job.place, error)
            else:
                told.append(job)
        changes = [change for job in told for change in job.changes]
        if told:
            self._kernel.apply(changes).addCallbacks(
                lambda errors: self._applied(told, errors),
                lambda failure: self._broken(told, failure),
            ).addErrback(lambda failure: _log.failure("addresses: results were lost", failure))

    def _refuse(self, jobs: list[_Job], reason: str) -> None:
        """Fail what cannot be done; to let go of what is not here nothing has to be done."""
        over = [job for job in jobs if job.call.event == "down" and self._is_gone(job)]
        with self._together():
            for job in over:
                self._keeping.forget(job.point)
                job.order.end(job.place, HookResult(0.0))
        self._fail_all([job for job in jobs if job not in over], reason)

    def _is_gone(self, job: _Job) -> bool:
        if not self._kernel.links():  # not even the loopback: the kernel has told nothing
            return job.point not in self._ours
        there = self._kernel.addresses()
        here = [address for address in job.assignment.addresses if address in there]
        return not any(self._is_ours(job, address, there) for address in here)

    def _prepare(self, job: _Job, now: float, there: Collection[Address]) -> None:
        """What the kernel has to be told."""
        addresses = job.assignment.addresses
        if job.call.event == "alive":
            valid = self._lifetimes.valid(job.point, now)
            job.ends = None if valid is None else now + valid
            if job.call.undo is not None:
                job.before = [one for one in addresses if one in there]
            puts = job.assignment.puts(valid, *self._lifetimes.bounds(job.point))
            job.changes = [*puts, *self._likenesses(job)]
            self._ours.add(job.point)
            return
        # What this life has not held has its clients elsewhere by now.
        resets = job.assignment.resets and job.point in self._keeping
        self._keeping.forget(job.point)  # or what vanishes now would be put back
        ours = [RemoveAddress(one, resets) for one in addresses if self._is_ours(job, one, there)]
        job.changes = [*ours, *self._likenesses(job)]

    def _is_ours(self, job: _Job, address: Address, there: Collection[Address]) -> bool:
        """Whether flip put an address here, and no other data point keeps it (R4)."""
        if self._keeping.owner(address) is not None:
            return False
        if job.point in self._ours or address not in there:
            return job.point in self._ours
        ours = self._is_marked(job, address)
        if not ours:
            _log.warn(
                "{system}: {address} is here although this node does not hold it, and flip did"
                " not put it there: left alone",
                system=job.call.system,
                address=address,
            )
        return ours

    def _is_marked(self, job: _Job, address: Address) -> bool:
        """Whether an address that is there looks like flip's."""
        found = self._kernel.addresses()[address]
        return found.marked or (found.label is not None and found.label == job.assignment.label)

    def _likenesses(self, job: _Job) -> list[RemoveAddress]:
        """Where else flip has put these addresses, and no data point keeps them.

        An earlier configuration had another prefix length or interface, or the interface got
        another name while no flip ran.
        """
        return [
            RemoveAddress(place)
            for address in job.assignment.addresses
            for place in self._kernel.places(address.ip)
            if place not in job.assignment.addresses
            and self._keeping.owner(place) is None
            and self._is_marked(job, place)
        ]

    def _applied(self, jobs: list[_Job], errors: list[AddressError | None]) -> None:
        now, at = self._clock.seconds(), 0
        taken: list[ManagedPoint] = []
        with self._together():
            for job in jobs:
                own, at = errors[at : at + len(job.changes)], at + len(job.changes)
                if any(own) and self._has_failed(job, own):
                    continue
                if job.call.event == "down":
                    self._ours.discard(job.point)
                else:
                    taken.append(ManagedPoint(job.point, job.assignment, LifetimeTerm(job.ends)))
                    self._keeping.keep(taken[-1])
                job.order.end(job.place, HookResult(now - job.order.began))
        self._announcer.tell(taken)
        self._taken([kept.point for kept in taken])

    def _has_failed(self, job: _Job, errors: Sequence[AddressError | None]) -> bool:
        """End a job if any of these errors counts, and take back what must not stay of it."""
        failed = {
            change.address: error
            for change, error in zip(job.changes, errors, strict=True)
            if error is not None and _counts(job, change, error)
        }
        if not failed:
            return False
        if any(error.errno == ETIME for error in failed.values()):
            self._keeping.forget(job.point)
            self._remove(job.assignment.addresses)
        elif job.call.undo is not None:
            others = failed.keys() | job.before
            self._remove(one for one in job.assignment.addresses if one not in others)
        job.fail("address: " + "; ".join(_told(*one) for one in failed.items()))
        return True

    def _remove(self, addresses: Iterable[Address]) -> None:
        """Take away what must not stay, whatever else there is to do."""
        undone = [RemoveAddress(address) for address in addresses]
        if undone:
            self._kernel.apply(undone).addErrback(
                lambda failure: _log.failure("addresses cannot be taken back", failure)
            )

    def _broken(self, jobs: list[_Job], failure: Failure) -> None:
        self._fail_all(jobs, f"address: {failure.getErrorMessage()}")

    def _fail_all(self, jobs: list[_Job], reason: str) -> None:
        with self._together():
            for job in jobs:
                job.fail(reason)


def _only(results: Results) -> HookResult:
    (result,) = results
    if isinstance(result, HookFailed):
        raise result
    return result


def _unplaced(call: HookCall, error: HookFailed) -> HookResult | HookFailed:
    """How a call ends for what is no address, or has no interface."""
    if call.event != "down":
        return error
    _log.warn(
        "{error} So flip never put this address here, and has nothing to remove.", error=error
    )
    return HookResult(0.0)


def _counts(job: _Job, change: AddAddress | RemoveAddress, error: AddressError) -> bool:
    """Whether an error means that it is not as it was asked to be.

    On no interface there is no address; and what was put serves beside what is left of old.
    """
    if isinstance(change, AddAddress):
        return True
    return job.call.event == "down" and error.errno != ENODEV


def _told(address: Address, error: AddressError) -> str:
    """What went wrong with which address, each said once."""
    details = error.details
    return details if details.startswith(str(address)) else f"{address}: {details}"


class HookDispatcher:
    """A `flip.programs.runner.HookProcesses` with a provider beside the processes.

    :ivar provider: None while this server has nothing that it would be needed for.
    """

    def __init__(self, processes: HookProcesses, provider: Provider | None = None) -> None:
        self.provider = provider
        self._processes = processes

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run one; fails with `HookFailed`."""
        if call.hook.provided and self.provider is not None:
            return self.provider.run(call)
        return self._processes.run(call)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Run several of the provider's."""
        if self.provider is None:
            return succeed([HookFailed(no_executable(call), clean=True) for call in calls])
        return self.provider.run_all(calls)

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Which of the provider's data points may not be here."""
        return list(data) if self.provider is None else self.provider.doubtful(system, data)

    def end_former(self) -> None:
        """Kill what a former process of this node left running."""
        self._processes.end_former()

    def end_all(self) -> Deferred[None]:
        """End what runs; the provider starts nothing that would go on."""
        return self._processes.end_all()
