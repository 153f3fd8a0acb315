"""Runs `alive`, `down` and `check` for VIPs without spawning a process.

All calls made within one event-loop iteration reach the kernel as one batch, so a thousand
addresses fail over at once.

Each call becomes a job, which waits for the next `_flush`. That computes the changes of all jobs
and sends them, and `_applied` handles the results.

`down` removes an address according to the first of these rules that applies (R4)::

    another data point holds it                                  leave it
    this run or the previous one has tried to acquire its data
    point, and has not released it since                         remove it, whoever added it
    it has flip's mark (since Linux 5.18) or label, or this
    run has added it                                             remove it
    otherwise                                                    leave it, and log a warning

The same IP on another interface, or with another prefix length, is a *stale copy*. Both `alive` and
`down` remove it, but only if `_is_recognized` shows that it is flip's.

A *cohost* is another node on the same host.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from errno import ENODEV, ETIME
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.addresses.detection import NOWHERE
from flip.addresses.lifetimes import Lifetimes, Terms
from flip.addresses.maintainer import roll_back
from flip.addresses.managed import (
    Assignment,
    LifetimeTerm,
    ManagedAddresses,
    ManagedPoint,
    assignment,
    default_label,
)
from flip.errors import AddressError, HookFailed
from flip.guard.interface import Point
from flip.kernel.capabilities import marks
from flip.kernel.interface import AddAddress, Address, Kernel, RemoveAddress, is_copy, is_link_local
from flip.log import Logger
from flip.programs.call import HookCall, HookResult
from flip.timers import Timers

Results = list[HookResult | HookFailed]

_log = Logger()


# Test addresses that no neighbour resolves: ARP ignores the loopback network, and 100::/64 is the
# discard prefix (RFC 6666).
TEST_ADDRESSES = {4: Address("", "127.241.102.108", 32), 6: Address("", "100::f11b", 128)}
TEST_MAC = b"\x02flip\x00"  # a locally administered address
VALID = 1  # seconds of valid lifetime, in case this process dies before removing them


class AddressDryRun:
    """Adds and removes a test address, never a VIP, for a data point's interface and IP versions.

    This detects errors that affect all addresses (IPv6 is disabled, a capability is missing), but
    not errors specific to one address.

    :param configured: returns a data point's members and its config as JSON, given the system and
        the data point.
    """

    def __init__(
        self, kernel: Kernel, configured: Callable[[str, str], tuple[tuple[str, ...], str]]
    ) -> None:
        self._kernel = kernel
        self._configured = configured

    def run(self, system: str, datum: str) -> Deferred[None]:
        """Run the test; fail with `HookFailed` if the kernel rejects a test address."""
        return Deferred.fromCoroutine(self._run(system, datum))

    async def _run(self, system: str, datum: str) -> None:
        parsed = assignment(*self._configured(system, datum))
        macvlan = parsed.macvlan and parsed.macvlan._replace(mac=TEST_MAC)
        interface = parsed.interface if macvlan is None else macvlan.name
        places = {
            TEST_ADDRESSES[address.version]._replace(interface=interface)
            for address in parsed.addresses
        }
        additions = [AddAddress(place, VALID, macvlan=macvlan) for place in sorted(places)]
        errors = await self._kernel.apply(
            [*additions, *(RemoveAddress(addition.address) for addition in additions)]
        )
        for error in errors[: len(additions)]:
            if error is not None:
                raise HookFailed(f"address: {error}")


class _Announcer(Protocol):
    def announce(self, points: Sequence[ManagedPoint]) -> None: ...


class _Batch:
    """A batch of calls whose results are delivered together."""

    def __init__(self, count: int, began: float) -> None:
        self.done: Deferred[Results] = Deferred()
        self.began = began
        self._results: Results = [HookResult(duration=0.0)] * count  # placeholders
        self._left = count

    def end(self, place: int, result: HookResult | HookFailed) -> None:
        self._results[place] = result
        self._left -= 1
        if not self._left:
            self.done.callback(self._results)


@dataclass(slots=True, eq=False)
class _Job:
    """A call in progress."""

    call: HookCall
    point: Point
    assignment: Assignment
    batch: _Batch
    place: int  # index within its batch
    ends: float | None = None  # when the requested lifetime ends; None: never
    changes: Sequence[AddAddress | RemoveAddress] = ()
    before: Sequence[Address] = ()  # addresses that were already present, which a rollback leaves

    def fail(self, reason: str) -> None:
        self.batch.end(self.place, HookFailed(reason))


class AddressProvider:
    """A `flip.programs.runner.Provider` that adds and removes the addresses of data points.

    :param recorded: the data points that the previous run held, according to the journal.
    :param batch: returns a context in which the journal writes of many results become one.
    :param acquired: called with newly acquired data points.
    :param config_of: returns the config of a call, with the detected interface if it names none.
    :ivar ready: whether the kernel is available. Calls are queued until the first `open`. After
        that they run if this is true, and otherwise fail with `_refusal`.
    :ivar cohosts: returns the config with which each cohost acquires a data point, by node.
        `flip.addresses.service` sets it.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        managed: ManagedAddresses,
        lifetimes: Lifetimes,
        announcer: _Announcer,
        recorded: Collection[Point],
        *,
        batch: Callable[[], AbstractContextManager[None]],
        acquired: Callable[[Sequence[Point]], None] = lambda points: None,
        config_of: Callable[[HookCall], str] = lambda call: call.config,
    ) -> None:
        self.ready = False
        self.cohosts: Callable[[str, str], Mapping[str, object]] = lambda system, datum: {}
        self._acquired = acquired
        self._config_of = config_of
        self._clock = clock
        self._kernel = kernel
        self._managed = managed
        self._lifetimes = lifetimes
        self._announcer = announcer
        self._touched_points = set(recorded)  # those for which flip may have added addresses
        self._added: set[Address] = set()  # by this run; there is no mark before Linux 5.18
        self._link_local: dict[Address, Point] = {}  # every one that this run has added
        self._journal_batch = batch
        self._refusal: str | None = None  # why all calls fail at present
        self._jobs: list[_Job] = []
        self._timers = Timers(clock)

    def open(self, refusal: str | None = None) -> None:
        """Start processing calls; if `refusal` is given, fail them with that reason."""
        self.ready = refusal is None
        self._refusal = refusal
        self._flush_soon()

    def stop(self) -> None:
        """Stop, and fail the queued calls."""
        self.ready = False
        self._refusal = "address: flip is shutting down"
        self._timers.clear()  # not `stop`: later calls must be refused too
        self._flush()

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run one call; fail with `HookFailed`."""
        if call.event == "check":
            # Use a separate event-loop iteration, because thousands of checks may run in a row.
            return deferLater(self._clock, 0, self._check, call)
        return self.run_all([call]).addCallback(_only_result)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Run several calls; fire with the result or error of each."""
        batch = _Batch(len(calls), self._clock.seconds())
        links = self._kernel.links()
        for place, call in enumerate(calls):
            try:
                parsed = self._assignment(call)
            except HookFailed as error:
                batch.end(place, _invalid_call_result(call, error))
                continue
            job = _Job(call, (call.system, call.datum), parsed, batch, place)
            if parsed.interface not in links and self._waits_for_interface(job):
                batch.end(place, HookResult(duration=0.0))
            else:
                self._jobs.append(job)
        if self.ready or self._refusal is not None:  # otherwise the jobs wait for `open`
            self._flush_soon()
        return batch.done

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Return the data points that are not held, or have a missing or unusable address."""
        unusable = self._managed.unusable(self._kernel.addresses())
        held = self._managed.by_point
        return [
            datum for datum in data if (system, datum) not in held or (system, datum) in unusable
        ]

    def cancel(self, point: Point) -> None:
        """Fail an `alive` that has not been sent to the kernel yet."""
        for job in self._jobs:
            if job.point == point and job.call.event == "alive":
                self._jobs.remove(job)
                job.fail("address: cancelled")
                return

    def _assignment(self, call: HookCall) -> Assignment:
        return assignment(call.members, self._config_of(call))

    def _waits_for_interface(self, job: _Job) -> bool:
        """Return whether a job is an `alive` for a held data point, given a missing interface.

        Such a job succeeds: the addresses are restored when the interface returns, and until then
        there are no neighbours to announce to.
        """
        return self.ready and job.call.event == "alive" and job.point in self._managed

    def _check(self, call: HookCall) -> HookResult:
        """Verify against the address table that all addresses are present and usable."""
        present = self._kernel.addresses()
        for address in self._assignment(call).addresses:
            found = present.get(address)
            if found is None:
                raise HookFailed(f"address: {address} is missing")
            if not found.serving:
                raise HookFailed(f"address: {address} has not passed duplicate address detection")
        return HookResult(duration=0.0)

    def _flush_soon(self) -> None:
        if self._jobs:
            self._timers.ensure(0, self._flush)

    def _flush(self) -> None:
        jobs = self._jobs
        self._jobs = []
        if self._refusal is not None:
            self._refuse(jobs, self._refusal)
            return
        now = self._clock.seconds()
        present = self._kernel.addresses()
        self._lifetimes.update_sharing(now)
        prepared = []
        terms = self._lifetimes.terms(now)
        for job in jobs:
            try:
                self._prepare(job, now, terms, present)
            except HookFailed as error:
                job.batch.end(job.place, error)
            else:
                prepared.append(job)
        changes = [change for job in prepared for change in job.changes]
        if prepared:
            self._kernel.apply(changes).addCallbacks(
                lambda errors: self._applied(prepared, errors),
                lambda failure: self._fail_all(prepared, f"address: {failure.getErrorMessage()}"),
            ).addErrback(
                lambda failure: _log.failure(
                    "addresses: unexpected error while processing results", failure
                )
            )

    def _refuse(self, jobs: list[_Job], reason: str) -> None:
        """Fail jobs, except releases of absent addresses, which need no kernel change."""
        absent = [job for job in jobs if job.call.event == "down" and self._is_gone(job)]
        with self._journal_batch():
            for job in absent:
                self._managed.forget(job.point)
                job.batch.end(job.place, HookResult(duration=0.0))
        self._fail_all([job for job in jobs if job not in absent], reason)

    def _is_gone(self, job: _Job) -> bool:
        """Return whether none of flip's addresses for a job remain on this host."""
        if not self._kernel.links():  # not even the loopback: the dump never succeeded
            return job.point not in self._touched_points
        present = self._kernel.addresses()
        here = [address for address in job.assignment.addresses if address in present]
        return not (
            any(self._may_remove(job, address, present) for address in here)
            or self._stale_copies(job)
        )

    def _prepare(
        self, job: _Job, now: float, terms: Callable[[Point], Terms], present: Collection[Address]
    ) -> None:
        """Compute the address changes for a job: additions for `alive`, and removals for `down`.

        :raises HookFailed: its interface is not detected, or its lease ends too soon.
        """
        job.assignment = self._assignment(job.call)  # its interface may have been detected since
        if job.call.event == "alive":
            self._prepare_alive(job, now, terms(job.point), present)
        else:
            self._prepare_down(job, present)

    def _prepare_alive(
        self, job: _Job, now: float, terms: Terms, present: Collection[Address]
    ) -> None:
        """Compute the additions, and record that the addresses may exist from now on."""
        addresses = job.assignment.addresses
        valid, by, anchor = terms
        job.ends = None if valid is None else now + valid
        if job.call.undo is not None:  # a failure is to be rolled back
            job.before = [address for address in addresses if address in present]
        job.changes = job.assignment.additions(valid, by, anchor)
        self._touched_points.add(job.point)
        for address in addresses:  # not `any`, which is slower for thousands of jobs
            if self._kernel.places(address.ip):  # rare: the IP is already on this host
                job.changes = [*self._wrongly_labelled(job), *job.changes, *self._stale_copies(job)]
                break
        for address in addresses:
            if is_link_local(address.ip):
                self._link_local[address] = job.point

    def _prepare_down(self, job: _Job, present: Collection[Address]) -> None:
        """Stop holding a data point, and compute the removals."""
        addresses = job.assignment.addresses
        # If this run never held the data point, its clients have already moved elsewhere.
        resets = job.assignment.resets and job.point in self._managed
        self._managed.forget(job.point)  # otherwise the removed addresses would be restored
        ours = [
            RemoveAddress(address, resets)
            for address in addresses
            if self._may_remove(job, address, present)
        ]
        job.changes = [*ours, *self._stale_copies(job)]

    def _may_remove(self, job: _Job, address: Address, present: Collection[Address]) -> bool:
        """Return whether `down` may remove an address, by the module's rules; warn if foreign."""
        owner = self._managed.owner(address)
        if owner is not None and owner.point != job.point:
            return False
        if job.point in self._touched_points:
            return True
        if address not in present:
            return False
        ours = self._is_recognized(job, address)
        if not ours:
            _log.warn(
                "{system}: {address} is present, but this node does not hold it and flip did not"
                " add it; leaving it in place",
                system=job.call.system,
                address=address,
            )
        return ours

    def _is_recognized(self, job: _Job, address: Address) -> bool:
        """Return whether a present address has flip's mark or label, or is known to be flip's."""
        assigned = self._kernel.addresses()[address]
        parsed = job.assignment
        label = parsed.label or default_label(address.interface)
        has_flips_label = assigned.label and assigned.label == label
        if assigned.marked or address in self._added or has_flips_label:
            return True
        # The state database has no detected interface, so a previous run may have used any.
        recorded = job.point in self._touched_points and _lacks_only_interface(parsed, address)
        # Where the kernel has marks, their absence shows that the address is not flip's.
        return recorded and address.interface != "lo" and not marks()

    def _wrongly_labelled(self, job: _Job) -> list[RemoveAddress]:
        """Return removals for addresses with an unwanted label, which Linux cannot take off."""
        present = self._kernel.addresses()
        parsed = job.assignment
        if parsed.label is not None:
            return []
        return [
            RemoveAddress(address)
            for address in parsed.addresses
            if address in present and present[address].label
        ]

    def _stale_copies(self, job: _Job) -> list[RemoveAddress]:
        """Return removals for flip's stale copies of a job's addresses that no data point holds.

        These remain when an earlier configuration had a different prefix length or interface, or
        when the interface was renamed while flip was not running. A link-local address on another
        link is a different VIP, unless this data point was last added there.
        """
        links = self._kernel.links()
        interface = job.assignment.interface
        copies = [
            place
            for address in job.assignment.addresses
            for place in self._kernel.places(address.ip)
            if place not in job.assignment.addresses
            and self._managed.owner(place) is None
            and self._is_recognized(job, place)
            and (is_copy(place, interface, links) or self._link_local.get(place) == job.point)
        ]
        theirs = self._of_cohosts(job.call) if copies else ()
        return [RemoveAddress(place) for place in copies if place not in theirs]

    def _of_cohosts(self, call: HookCall) -> set[Address]:
        """Return a call's addresses as the other nodes on this host add them."""
        addresses: set[Address] = set()
        for config in self.cohosts(call.system, call.datum).values():
            with suppress(HookFailed):  # its interface is not detected
                addresses.update(
                    self._assignment(call._replace(config=json.dumps(config))).addresses
                )
        return addresses

    def _applied(self, jobs: list[_Job], errors: list[AddressError | None]) -> None:
        """Record and deliver the results of jobs; `errors` has one entry for each change."""
        now = self._clock.seconds()
        offset = 0
        acquired: list[ManagedPoint] = []
        done: list[_Job] = []
        has_errors = any(errors)
        if not has_errors:  # the common case, which needs no errors by job
            self._note_added([change for job in jobs for change in job.changes], errors)
        with self._journal_batch():
            for job in jobs:
                if has_errors:
                    job_errors = errors[offset : offset + len(job.changes)]
                    offset += len(job.changes)
                    self._note_added(job.changes, job_errors)
                    if self._fail_on_errors(job, job_errors):
                        continue
                if job.call.event == "down":
                    self._touched_points.discard(job.point)
                else:
                    acquired.append(ManagedPoint(job.point, job.assignment, LifetimeTerm(job.ends)))
                    self._managed.add(acquired[-1])
                done.append(job)
            self._announcer.announce(acquired)  # first, because the outage lasts until then
            results = {  # the jobs of a batch share one result
                batch: HookResult(now - batch.began) for batch in {job.batch for job in done}
            }
            for job in done:
                job.batch.end(job.place, results[job.batch])
        self._acquired([held.point for held in acquired])

    def _note_added(
        self, changes: Sequence[AddAddress | RemoveAddress], errors: Sequence[AddressError | None]
    ) -> None:
        """Update `_added` with the changes that have succeeded."""
        for change, error in zip(changes, errors, strict=True):
            if error is not None:
                continue
            if isinstance(change, AddAddress):
                self._added.add(change.address)
            else:
                self._added.discard(change.address)

    def _fail_on_errors(self, job: _Job, errors: Sequence[AddressError | None]) -> bool:
        """Fail and roll back a job if any of its errors matters; return whether it failed."""
        failed = {
            change.address: error
            for change, error in zip(job.changes, errors, strict=True)
            if error is not None and _fails_job(job, change, error)
        }
        if not failed:
            return False
        if any(error.errno == ETIME for error in failed.values()):  # too late for its deadline
            self._managed.forget(job.point)
            self._remove(job.assignment.addresses)
        elif job.call.undo is not None:  # the caller wants a failure rolled back
            not_added = failed.keys() | job.before  # refused, or present before this job
            self._remove(
                address for address in job.assignment.addresses if address not in not_added
            )
        job.fail(
            "address: " + "; ".join(_describe(address, error) for address, error in failed.items())
        )
        return True

    def _remove(self, addresses: Iterable[Address]) -> None:
        """Remove addresses as a rollback, independently of any job."""
        undone = list(addresses)
        self._added.difference_update(undone)
        roll_back(self._kernel, undone)

    def _fail_all(self, jobs: list[_Job], reason: str) -> None:
        with self._journal_batch():
            for job in jobs:
                job.fail(reason)


def _lacks_only_interface(parsed: Assignment, address: Address) -> bool:
    """Return whether a data point has an address's IP and prefix length, but no known interface.

    The config of such a `down` names the placeholder `NOWHERE`.
    """
    return address._replace(interface=NOWHERE) in parsed.probed


def _only_result(results: Results) -> HookResult:
    (result,) = results
    if isinstance(result, HookFailed):
        raise result
    return result


def _invalid_call_result(call: HookCall, error: HookFailed) -> HookResult | HookFailed:
    """Return the result of a call with an invalid address or config; only `down` succeeds."""
    if call.event != "down":
        return error
    _log.warn("{error}; flip never added this address, so there is nothing to remove", error=error)
    return HookResult(duration=0.0)


def _fails_job(job: _Job, change: AddAddress | RemoveAddress, error: AddressError) -> bool:
    """Return whether an error means that the job has failed.

    A missing interface has no address to remove, and a newly added address works even if a stale
    copy could not be removed.
    """
    if isinstance(change, AddAddress):
        return True
    return job.call.event == "down" and error.errno != ENODEV


def _describe(address: Address, error: AddressError) -> str:
    """Return an error's details, prefixed with the address unless they already start with it."""
    details = error.details
    return details if details.startswith(str(address)) else f"{address}: {details}"
