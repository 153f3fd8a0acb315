"""Runs `alive`, `down` and `check` for VIPs without spawning a process.

All calls made within one event-loop iteration reach the kernel as one batch, so a thousand
addresses fail over at once. Each `alive` or `down` becomes an `AddressJob`, which passes three
steps:

1. `run_all` queues it.
2. `_flush` computes the address changes of all queued jobs, and sends them.
3. `_applied` records the kernel's results, announces the new addresses, and finishes the jobs.

Finishing a job can run its caller's callbacks, which may call the provider again. That is safe,
because `_flush` first takes its jobs out of the queue, and a new job waits for the next `_flush`.

`flip.addresses.assignment.provenance` decides which addresses may be removed. A `Point` is a pair
of a system and a data point. For cohosts, see `flip.reconciler.cluster.cohosts`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, suppress
from errno import ETIME
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.addresses.assignment.lingering import LingeringVips
from flip.addresses.assignment.maintainer import EARLY, has_run_out, roll_back
from flip.addresses.assignment.provenance import AddressProvenance
from flip.addresses.vips.jobs import (
    AddressJob,
    CallBatch,
    describe_errors,
    errors_by_job,
    succeed_all,
)
from flip.addresses.vips.lifetimes import Lifetimes, RequestedLifetime, Terms
from flip.addresses.vips.managed import (
    Assignment,
    LifetimeTerm,
    ManagedAddresses,
    ManagedPoint,
    assignment,
)
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.timers import Timers
from flip.errors import AddressError, HookFailed
from flip.kernel.interface import AddAddress, Address, Kernel, RemoveAddress
from flip.process.programs.call import CONTINUITY, HookCall, HookResult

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


class _Draining(Protocol):
    def around(
        self, jobs: Sequence[AddressJob], held: Container[Point]
    ) -> AbstractContextManager[None]: ...


class _Successes(NamedTuple):
    """The jobs of one flush that have succeeded, and the data points that they have acquired."""

    jobs: list[AddressJob]
    acquired: list[ManagedPoint]


class AddressProvider:
    """A `flip.process.programs.runner.Provider` that adds and removes the addresses of data points.

    `open` and `stop` set the state:

    | state | `ready` | `_refusal` | queued jobs |
    |---|---|---|---|
    | before the first `open` | False | None | wait |
    | after `open()` | True | None | are sent to the kernel |
    | after `open(refusal)` or `stop` | False | the reason | fail, unless nothing is to be removed |

    :param managed: the data points that this node holds. Other parts renew and restore their
        addresses, so a data point is added after its `alive`, and forgotten before its `down`.
    :param lifetimes: computes the lifetimes of addresses from their leases.
    :param recorded: the data points that the previous run held, according to the journal.
    :param batch: returns a context in which the journal writes of many results become one.
    :param acquired: called with newly acquired data points.
    :param released: called with a held data point when its `down` begins.
    :param config_of: returns the config of a call, with the detected interface if it names none.
    :ivar ready: whether the kernel is available.
    :ivar cohosts: returns the config with which each cohost acquires a data point, by node.
        `flip.addresses.service` sets it.
    :ivar draining: sees the jobs before the kernel does. That module sets it too, if a system has
        `connection_draining`.
    :ivar lingering: the released VIPs that stay for a while.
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
        released: Callable[[Point], None] = lambda point: None,
    ) -> None:
        self.ready = False
        self.cohosts: Callable[[str, str], Mapping[str, object]] = lambda system, datum: {}
        self.draining: _Draining | None = None
        self.lingering = LingeringVips(clock, kernel, managed)
        self._acquired = acquired
        self._released = released
        self._config_of = config_of
        self._clock = clock
        self._kernel = kernel
        self._managed = managed
        self._lifetimes = lifetimes
        self._announcer = announcer
        self._provenance = AddressProvenance(kernel, managed, recorded, self._of_cohosts)
        self._journal_batch = batch
        self._refusal: str | None = None  # why all calls fail at present
        self._jobs: list[AddressJob] = []  # the queue for the next `_flush`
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
        self._timers.clear()  # not `stop`: later calls need a timer, to be refused too
        self._flush()

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run one call; fail with `HookFailed`."""
        if call.event == "check":
            # Use a separate event-loop iteration, because thousands of checks may run in a row.
            return deferLater(self._clock, 0, self._check, call)
        if call.event == CONTINUITY:
            return deferLater(self._clock, 0, self._check_continuity, call)
        return self.run_all([call]).addCallback(_only_result)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Run several calls; fire with the result or error of each."""
        batch = CallBatch(len(calls), self._clock.seconds())
        links = self._kernel.links()
        for place, call in enumerate(calls):
            try:
                parsed = self._assignment(call)
            except HookFailed as error:
                batch.finish(place, _invalid_call_result(call, error))
                continue
            job = AddressJob(call, (call.system, call.datum), parsed, batch, place)
            if parsed.interface not in links and self._waits_for_interface(job):
                batch.finish(place, HookResult(duration=0.0))
            else:
                self._jobs.append(job)
        if self.ready or self._refusal is not None:  # otherwise the jobs wait for `open`
            self._flush_soon()
        return batch.done

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Return the data points that are not held, or have a missing or unusable address."""
        points = [(system, datum) for datum in data]
        held = self._managed.by_point.keys() & points
        usable = held - self._managed.unusable(self._kernel.addresses(), among=held)
        return [point[1] for point in points if point not in usable]

    def has_expired(self, system: str, datum: str) -> bool:
        """Return whether the next renewal will find a data point expired, and give it up."""
        held = self._managed.by_point.get((system, datum))
        if held is None or self._lifetimes.exclusive(system):
            return False
        now = self._clock.seconds()
        # After a stall, the lifetime that a renewal in flight has asked for can be over too.
        return has_run_out(held.term, now) and now >= held.term.asked - EARLY

    def cancel(self, point: Point) -> None:
        """Fail an `alive` that has not been sent to the kernel yet."""
        for job in self._jobs:
            if job.point == point and job.call.event == "alive":
                self._jobs.remove(job)
                job.fail("address: cancelled")
                return

    def _assignment(self, call: HookCall) -> Assignment:
        return assignment(call.members, self._config_of(call))

    def _waits_for_interface(self, job: AddressJob) -> bool:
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

    def _check_continuity(self, call: HookCall) -> HookResult:
        """Verify that no address has been absent since `alive`; an expiry counts as `refused`."""
        held = self._managed.by_point.get((call.system, call.datum))
        # After a stall, the kernel's notification of an expiry may still be unread.
        if held is None or held.term.lapsed or has_run_out(held.term, self._clock.seconds()):
            raise HookFailed(f"address: {call.datum} expired during the start", refused=True)
        if held.was_missing:
            raise HookFailed(f"address: {call.datum} was removed during the start")
        return self._check(call)

    def _flush_soon(self) -> None:
        if self._jobs:
            self._timers.ensure(0, self._flush)

    def _flush(self) -> None:
        """Take all jobs out of the queue, and either refuse them or send them to the kernel."""
        jobs = self._jobs
        self._jobs = []
        if self._refusal is not None:
            self._refuse(jobs, self._refusal)
            return
        if self.draining is None:
            self._send(self._prepare_all(jobs))
            return
        held = {job.point for job in jobs if job.point in self._managed}
        prepared = self._prepare_all(jobs)
        with self.draining.around(prepared, held):
            self._send(prepared)

    def _send(self, jobs: list[AddressJob]) -> None:
        if not jobs:
            return
        applied = self._kernel.apply(_changes_of(jobs))
        applied.addCallbacks(
            lambda errors: self._applied(jobs, errors),
            lambda failure: self._fail_all(jobs, f"address: {failure.getErrorMessage()}"),
        ).addErrback(
            lambda failure: _log.failure(
                "addresses: unexpected error while processing results", failure
            )
        )

    def _refuse(self, jobs: list[AddressJob], reason: str) -> None:
        """Fail jobs, except releases of absent addresses, which need no kernel change."""
        absent = [job for job in jobs if job.call.event == "down" and self._provenance.is_gone(job)]
        with self._journal_batch():
            for job in absent:
                self._managed.forget(job.point)
                job.finish(HookResult(duration=0.0))
        self._fail_all([job for job in jobs if job not in absent], reason)

    def _prepare_all(self, jobs: list[AddressJob]) -> list[AddressJob]:
        """Compute the changes of jobs, and return the jobs that can be sent.

        The others fail here: their interface is not detected, or their lease ends too soon.
        """
        now = self._clock.seconds()
        present = self._kernel.addresses()
        self._lifetimes.update_sharing(now)  # decides which systems share one lifetime
        terms_of = self._lifetimes.terms(now)
        prepared = []
        for job in jobs:
            self.lingering.forget(job.point)
            try:
                job.assignment = self._assignment(job.call)  # the interface may have been detected
                if job.call.event == "alive":
                    self._prepare_alive(job, now, terms_of(job.point), present)
                else:
                    self._prepare_down(job, present)
            except HookFailed as error:
                job.finish(error)
            else:
                prepared.append(job)
        return prepared

    def _prepare_alive(
        self, job: AddressJob, now: float, terms: Terms, present: Collection[Address]
    ) -> None:
        """Compute the additions, and record that the addresses may exist from now on.

        :param terms: the lifetime in seconds, the time by which it must end, and the address whose
            lifetime is shared. Each may be None.
        """
        addresses = job.assignment.addresses
        lifetime, deadline, anchor = terms
        if self._lifetimes.exemptions.covers(job.point, job.assignment):
            lifetime = None
        job.lifetime = None if lifetime is None else RequestedLifetime(now, lifetime, deadline)
        if job.call.undo is not None:  # a failure is to be rolled back
            job.already_present = [address for address in addresses if address in present]
        job.changes = job.assignment.additions(lifetime, deadline, anchor)
        self._provenance.note_attempt(job.point)
        for address in addresses:  # not `any`, which is slower for thousands of jobs
            if self._kernel.places(address.ip):  # rare: the IP is already on this host
                # Stale copies go last, so that they serve until the new address exists.
                job.changes = [
                    *self._wrongly_labelled(job),
                    *job.changes,
                    *self._provenance.stale_copies(job),
                ]
                break
        self._provenance.note_link_local(job)

    def _prepare_down(self, job: AddressJob, present: Collection[Address]) -> None:
        """Stop holding a data point, and compute the removals."""
        addresses = job.assignment.addresses
        was_held = job.point in self._managed
        # If this run never held the data point, its clients have already moved elsewhere.
        resets = job.assignment.resets and was_held
        self._managed.forget(job.point)  # otherwise the removed addresses would be restored
        if was_held:
            self._released(job.point)
            if last_renewal := self.lingering.begin(job, present):
                job.changes = last_renewal
                return
        ours = [
            RemoveAddress(address, resets)
            for address in addresses
            if self._provenance.may_remove(job, address, present)
        ]
        job.changes = [*ours, *self._provenance.stale_copies(job)]

    def _wrongly_labelled(self, job: AddressJob) -> list[RemoveAddress]:
        """Return removals for addresses with a forbidden label, which Linux cannot take off.

        A label that is merely not the default stays, because a removal interrupts the VIP.
        """
        present = self._kernel.addresses()
        parsed = job.assignment
        if not parsed.forbids_label:
            return []
        return [
            RemoveAddress(address)
            for address in parsed.addresses
            if address in present and present[address].label
        ]

    def _of_cohosts(self, call: HookCall) -> set[Address]:
        """Return a call's addresses as the other nodes on this host add them."""
        addresses: set[Address] = set()
        for config in self.cohosts(call.system, call.datum).values():
            with suppress(HookFailed):  # its interface is not detected
                addresses.update(
                    self._assignment(call._replace(config=json.dumps(config))).addresses
                )
        return addresses

    def _applied(self, jobs: list[AddressJob], errors: list[AddressError | None]) -> None:
        """Record and deliver the results of jobs; `errors` has one entry for each change."""
        now = self._clock.seconds()
        successes = _Successes(jobs=[], acquired=[])
        with self._journal_batch():
            if any(errors):
                for job, job_errors in errors_by_job(jobs, errors):
                    self._provenance.note_results(job.changes, job_errors)
                    fatal_errors = job.fatal_errors(job_errors)
                    if fatal_errors:
                        self._roll_back(job, fatal_errors)
                        job.fail(describe_errors(fatal_errors))
                    else:
                        self._record_success(job, successes, now)
            else:  # the common case, which is faster without splitting `errors`
                self._provenance.note_results(_changes_of(jobs), errors)
                for job in jobs:
                    self._record_success(job, successes, now)
            # Announce before the callers' callbacks run, because the outage lasts until then.
            self._announcer.announce(successes.acquired)
            succeed_all(successes.jobs, now)
        self._acquired([held.point for held in successes.acquired])

    def _record_success(self, job: AddressJob, successes: _Successes, now: float) -> None:
        """Record a data point as released or held, and add its job to `successes`."""
        if job.call.event == "down":
            self._provenance.note_release(job.point)
        else:
            ends = None if job.lifetime is None else job.lifetime.end(confirmed_at=now)
            held = ManagedPoint(job.point, job.assignment, LifetimeTerm(ends))
            self._managed.add(held)
            successes.acquired.append(held)
        successes.jobs.append(job)

    def _roll_back(self, job: AddressJob, errors: Mapping[Address, AddressError]) -> None:
        """Remove the addresses that must not remain after a job has failed with `errors`."""
        addresses = job.assignment.addresses
        missed_deadline = any(error.errno == ETIME for error in errors.values())
        if missed_deadline:  # an address may outlive its lease
            self._managed.forget(job.point)
            unwanted = list(addresses)
        elif job.call.undo is not None:  # the caller wants all of a group's addresses or none
            not_added = errors.keys() | job.already_present
            unwanted = [address for address in addresses if address not in not_added]
        else:
            return
        self._provenance.note_rollback(unwanted)
        roll_back(self._kernel, unwanted)

    def _fail_all(self, jobs: list[AddressJob], reason: str) -> None:
        with self._journal_batch():
            for job in jobs:
                job.fail(reason)


def _changes_of(jobs: Iterable[AddressJob]) -> list[AddAddress | RemoveAddress]:
    return [change for job in jobs for change in job.changes]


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
