"""Decides which addresses on this host are flip's, so that the address provider may remove them.

For each configured address of a data point, `down` follows the first rule that applies:

| the address | action |
|---|---|
| is held by a different data point | leave it |
| belongs to a touched data point | remove it, even if flip did not add it |
| is absent | do nothing |
| is recognized | remove it |
| is none of these | leave it, and log a warning |

A data point is *touched* from the moment that this run of flip or the previous one tries to acquire
it, until a `down` succeeds. An address is *recognized* if it has flip's mark (since Linux 5.18) or
label, or if this run has added it.

Both `alive` and `down` also remove a stale copy of the IP, on another interface or with another
prefix length, but only if it is recognized. For cohosts, see `flip.reconciler.cluster.cohosts`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from flip.addresses.vips.detection import NOWHERE
from flip.addresses.vips.jobs import AddressJob
from flip.addresses.vips.managed import Assignment, ManagedAddresses, default_label
from flip.base.log import Logger
from flip.base.points import Point
from flip.errors import AddressError
from flip.kernel.capabilities import marks
from flip.kernel.interface import (
    AddAddress,
    Address,
    Kernel,
    Link,
    RemoveAddress,
    is_copy,
    is_link_local,
)
from flip.process.programs.call import HookCall

_log = Logger(namespace="flip.addresses.assignment.provider")  # on whose behalf this module warns


class AddressProvenance:
    """Remembers what flip has added, and applies the module's rules. It changes no address.

    :param managed: the data points that this node holds.
    :param recorded: the data points that the previous run held.
    :param cohost_addresses: returns a call's addresses as the cohosts add them.
    """

    def __init__(
        self,
        kernel: Kernel,
        managed: ManagedAddresses,
        recorded: Collection[Point],
        cohost_addresses: Callable[[HookCall], Collection[Address]],
    ) -> None:
        self._kernel = kernel
        self._managed = managed
        self._cohost_addresses = cohost_addresses
        self._touched_points = set(recorded)
        self._added: set[Address] = set()  # by this run, and not removed since
        # The data point for which this run last tried to add each link-local address.
        self._link_local: dict[Address, Point] = {}

    def note_attempt(self, point: Point) -> None:
        """Record that a data point's addresses may exist from now on."""
        self._touched_points.add(point)

    def note_link_local(self, job: AddressJob) -> None:
        """Record the links on which an `alive` adds link-local addresses, for `stale_copies`."""
        for address in job.assignment.addresses:
            if is_link_local(address.ip):
                self._link_local[address] = job.point

    def note_release(self, point: Point) -> None:
        """Record that a `down` has succeeded."""
        self._touched_points.discard(point)

    def note_results(
        self, changes: Sequence[AddAddress | RemoveAddress], errors: Sequence[AddressError | None]
    ) -> None:
        """Record the changes that have succeeded, given an error or None for each."""
        for change, error in zip(changes, errors, strict=True):
            if error is not None:
                continue
            if isinstance(change, AddAddress):
                self._added.add(change.address)
            else:
                self._added.discard(change.address)

    def note_rollback(self, addresses: Iterable[Address]) -> None:
        """Record that addresses are being removed after a failed `alive`."""
        self._added.difference_update(addresses)

    def is_gone(self, job: AddressJob) -> bool:
        """Return whether none of flip's addresses for a job remain on this host."""
        if not self._kernel.links():  # not even the loopback: the dump never succeeded
            return job.point not in self._touched_points
        present = self._kernel.addresses()
        here = [address for address in job.assignment.addresses if address in present]
        return not (
            any(self.may_remove(job, address, present) for address in here)
            or self.stale_copies(job)
        )

    def may_remove(self, job: AddressJob, address: Address, present: Collection[Address]) -> bool:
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

    def stale_copies(self, job: AddressJob) -> list[RemoveAddress]:
        """Return removals for flip's stale copies of a job's addresses, except those of cohosts.

        These remain when an earlier configuration had a different prefix length or interface, or
        when the interface was renamed while flip was not running.
        """
        links = self._kernel.links()
        copies = [
            place
            for address in job.assignment.addresses
            for place in self._kernel.places(address.ip)  # wherever this host has that IP
            if self._is_stale_copy(job, place, links)
        ]
        of_cohosts = self._cohost_addresses(job.call) if copies else ()
        return [RemoveAddress(place) for place in copies if place not in of_cohosts]

    def _is_stale_copy(self, job: AddressJob, place: Address, links: Mapping[str, Link]) -> bool:
        """Return whether a present address with one of a job's IPs is flip's, and unwanted."""
        if place in job.assignment.addresses or self._managed.owner(place) is not None:
            return False
        if not self._is_recognized(job, place):
            return False
        if is_copy(place, job.assignment.interface, links):
            return True
        # This is a link-local address on another link. It is a different VIP, unless it was added
        # there for this data point.
        return self._link_local.get(place) == job.point

    def _is_recognized(self, job: AddressJob, address: Address) -> bool:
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


def _lacks_only_interface(parsed: Assignment, address: Address) -> bool:
    """Return whether a data point has an address's IP and prefix length, but no known interface.

    The config of such a `down` names the placeholder `NOWHERE`.
    """
    return address._replace(interface=NOWHERE) in parsed.probed
