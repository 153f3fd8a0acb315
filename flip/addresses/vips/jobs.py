"""The calls that the address provider has in progress, and the rules for their results.

An `AddressJob` is one `alive` or `down` of one data point. The jobs that a caller submits together
form a `CallBatch`. Each job must be finished exactly once; finishing the last one of a batch runs
the caller's callbacks at once.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from errno import ENODEV

from twisted.internet.defer import Deferred

from flip.addresses.vips.lifetimes import RequestedLifetime
from flip.addresses.vips.managed import Assignment
from flip.base.points import Point
from flip.errors import AddressError, HookFailed
from flip.kernel.interface import AddAddress, Address, RemoveAddress
from flip.process.programs.call import HookCall, HookResult


class CallBatch:
    """Collects the results of `count` calls.

    :ivar done: fires with all results, in the order of the calls.
    :ivar began: when the calls were submitted, in reactor seconds.
    """

    def __init__(self, count: int, began: float) -> None:
        self.done: Deferred[list[HookResult | HookFailed]] = Deferred()
        self.began = began
        placeholder = HookResult(duration=0.0)
        self._results: list[HookResult | HookFailed] = [placeholder] * count
        self._left = count

    def finish(self, place: int, result: HookResult | HookFailed) -> None:
        """Set the result of the call with index `place`; fire `done` if it was the last."""
        self._results[place] = result
        self._left -= 1
        if not self._left:
            self.done.callback(self._results)


@dataclass(slots=True, eq=False)
class AddressJob:
    """A call in progress. The last three fields are set just before it is sent to the kernel.

    :ivar point: the system and the data point.
    :ivar assignment: the data point's addresses, with their interface and label.
    :ivar place: the index within `batch`.
    :ivar lifetime: that of the added addresses; None: infinite.
    :ivar changes: what the kernel is asked to do.
    :ivar already_present: the addresses that a rollback must leave.
    """

    call: HookCall
    point: Point
    assignment: Assignment
    batch: CallBatch
    place: int
    lifetime: RequestedLifetime | None = None
    changes: Sequence[AddAddress | RemoveAddress] = ()
    already_present: Sequence[Address] = ()

    def finish(self, result: HookResult | HookFailed) -> None:
        """Deliver the job's result to its batch."""
        self.batch.finish(self.place, result)

    def fail(self, reason: str) -> None:
        """Finish with a `HookFailed`."""
        self.finish(HookFailed(reason))

    def fatal_errors(self, errors: Sequence[AddressError | None]) -> dict[Address, AddressError]:
        """Return the errors that fail this job, given an error or None for each of its changes."""
        return {
            change.address: error
            for change, error in zip(self.changes, errors, strict=True)
            if error is not None and self._is_fatal(change, error)
        }

    def _is_fatal(self, change: AddAddress | RemoveAddress, error: AddressError) -> bool:
        """Return whether an error means that the job has failed.

        A missing interface has no address to remove, and a newly added address works even if an old
        copy could not be removed.
        """
        if isinstance(change, AddAddress):
            return True
        return self.call.event == "down" and error.errno != ENODEV


def errors_by_job(
    jobs: Sequence[AddressJob], errors: Sequence[AddressError | None]
) -> Iterator[tuple[AddressJob, Sequence[AddressError | None]]]:
    """Yield each job with its part of `errors`, which has an entry for each change of all jobs."""
    start = 0
    for job in jobs:
        end = start + len(job.changes)
        yield job, errors[start:end]
        start = end


def succeed_all(jobs: Sequence[AddressJob], now: float) -> None:
    """Finish jobs successfully; for speed, those of one batch share a result."""
    batches = {job.batch for job in jobs}
    results = {batch: HookResult(duration=now - batch.began) for batch in batches}
    for job in jobs:
        job.batch.finish(job.place, results[job.batch])


def describe_errors(errors: Mapping[Address, AddressError]) -> str:
    """Return the reason for a job's failure, which names each address once."""
    return "address: " + "; ".join(_describe(address, error) for address, error in errors.items())


def _describe(address: Address, error: AddressError) -> str:
    """Return an error's details, prefixed with the address unless they already start with it."""
    details = error.details
    return details if details.startswith(str(address)) else f"{address}: {details}"
