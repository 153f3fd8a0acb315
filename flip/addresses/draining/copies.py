"""The old owner's side: keeps a copy of each released VIP on the loopback interface.

Connections live as long as their IP is anywhere on the host. A copy also serves whatever reaches
this host until the neighbours have learnt of the new owner. The node offers each copy to its peers,
in its gossiped record: from before it drops its claim, until after it has reset the remaining
connections.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Container, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime

from flip.addresses.draining.conditions import DrainingConditions
from flip.addresses.draining.interfaces import DrainingInterfaces, copy_of
from flip.addresses.draining.offers import PeerOffers
from flip.addresses.draining.progress import DrainingVips
from flip.addresses.draining.reports import DrainingReports
from flip.addresses.vips.jobs import AddressJob
from flip.base.log import Logger
from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.draining import MOST_IPS, DrainingOffer, encode_draining
from flip.config.packet_size import DRAINING_SIZE
from flip.errors import AddressError
from flip.kernel.draining.interface import DrainingKernel
from flip.kernel.interface import (
    COPY_LABEL,
    AddAddress,
    Address,
    Kernel,
    RemoveAddress,
)

# Seconds that a copy stays after the new owner's start, even without connections: a handshake with
# a SYN cookie has no socket, and a neighbour may miss the first announcement.
SETTLING = 3.0
SPARE_LIFETIME = 3  # seconds after the deadline, at which the kernel removes a copy by itself

_log = Logger()


@dataclass(eq=False)
class _Copy:
    """One IP that drains here; times are in reactor seconds.

    :ivar seconds: the setting at the release. It fixes the lifetime, so it can only be lowered.
    :ivar ownerless: the last time at which no peer held the VIP.
    :ivar connections: at the last count; None if there was none, or it failed.
    :ivar in_place: whether the kernel has added it, and has not been asked to remove it.
    """

    point: Point
    address: Address
    offer: DrainingOffer
    released: float
    seconds: float
    ownerless: float
    connections: int | None = None
    in_place: bool = False

    @property
    def system(self) -> str:
        return self.point[0]

    @property
    def lifetime(self) -> int:
        return math.ceil(self.seconds) + SPARE_LIFETIME

    @property
    def addition(self) -> AddAddress:
        label = COPY_LABEL if self.address.version == 4 else None
        return AddAddress(self.address, self.lifetime, label)

    def removal(self, now: float) -> RemoveAddress:
        # Resetting sets a last lifetime, which would revive a copy that expired during a stall.
        return RemoveAddress(self.address, resets=now < self.released + self.lifetime)


class LoopbackCopies:
    """Adds, offers and removes the copies.

    :param publish: sets `draining` in this node's record.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        draining: DrainingKernel,
        conditions: DrainingConditions,
        interfaces: DrainingInterfaces,
        *,
        reports: DrainingReports,
        publish: Callable[[bytes], None],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._draining = draining
        self._conditions = conditions
        self._interfaces = interfaces
        self._reports = reports
        self._publish = publish
        self._copies: dict[str, _Copy] = {}  # by IP

    def __contains__(self, ip: object) -> bool:
        return ip in self._copies

    @property
    def busy(self) -> bool:
        """True while `review` has work to do."""
        return bool(self._copies) or self._interfaces.changed

    def keep(self, jobs: Sequence[AddressJob], offers: PeerOffers) -> None:
        """Add copies for planned releases, before the provider asks to remove their VIPs.

        The kernel works in order, and spares the connections of an IP only if the host still has
        it. A copy that fails therefore leaves an ordinary release.
        """
        now = self._clock.seconds()
        new: dict[str, _Copy] = {}
        failures = []
        for job, ip, problem in self._interfaces.prepare(jobs):
            if problem is not None:
                failures.append((job.point, problem))
                continue
            mac = self._kernel.links()[job.assignment.interface].mac
            offer = DrainingOffer(offers.next_turn(ip), mac)
            seconds = self._conditions.seconds(job.call.system)
            new[ip] = _Copy(job.point, copy_of(ip), offer, now, seconds, ownerless=now)
        self._reports.failed(failures)
        if not new:
            return
        added = list(new.values())
        combined = self._copies | new
        if len(combined) > MOST_IPS or len(_encode(combined.values())) > DRAINING_SIZE:
            reason = "too many VIPs, or too scattered ones, would drain on this node at once"
            self._reports.failed((copy.point, reason) for copy in added)
            return
        try:
            self._draining.watch_handshakes(combined)
        except AddressError as error:
            self._reports.failed((copy.point, error.details) for copy in added)
            return
        self._copies = combined
        self._publish_offers()
        applied = self._kernel.apply([copy.addition for copy in added])
        applied.addCallback(self._record_additions, added)

    def protect(self, jobs: Sequence[AddressJob]) -> None:
        """Keep jobs from removing copies, which the provider takes for stale addresses."""
        removals = {RemoveAddress(copy.address) for copy in self._copies.values()}
        for job in jobs:
            job.changes = [change for change in job.changes if change not in removals]

    async def take_back(self, jobs: Sequence[AddressJob]) -> None:
        """Remove the copies of VIPs that the provider has just asked to add.

        Their connections go on, unless that addition fails.
        """
        ips = (address.ip for job in jobs for address in job.assignment.addresses)
        await self._remove([self._copies[ip] for ip in ips if ip in self._copies])

    def remove_leftovers(self, ips: Iterable[str]) -> None:
        """Reset the connections to a previous run's copies, because no peer forwards them now."""
        removals = []
        for copy in map(copy_of, ips):
            assigned = self._kernel.addresses().get(copy)
            if assigned is None or copy.ip in self._copies:
                continue
            if assigned.marked or assigned.label == COPY_LABEL:
                removals.append(RemoveAddress(copy, resets=True))
        if removals:
            self._kernel.apply(removals)  # they expire if this fails

    async def review(self, relayed: Container[str], objection: str | None) -> None:
        """Count the connections, and remove the copies whose draining is over.

        :param relayed: the IPs for which this node is on the way to an earlier owner.
        :param objection: a reason to remove all copies.
        """
        await self._count(list(self._copies.values()))
        await self._abandon_unanswered()
        endings: defaultdict[tuple[str, str], list[_Copy]] = defaultdict(list)
        for system, copies in self._by_system().items():
            # Idle VIPs wait for the others, so that a move has one event and one new record.
            in_use = [copy for copy in copies if self._is_in_use(copy, relayed)]
            finished = None if in_use else "all connections have finished"
            for copy in copies:
                reason = objection or self._reason_to_end(copy) or finished
                if reason and copy.in_place:
                    endings[system, reason].append(copy)
        await self._remove([copy for copies in endings.values() for copy in copies])
        for (system, reason), copies in endings.items():
            data = list(dict.fromkeys(copy.point[1] for copy in copies))
            self._reports.ended(system, data, reason, _connections(copies))
        if not self._copies:
            self._interfaces.restore()

    def progress(self) -> tuple[DrainingVips, ...]:
        """Return what drains here, by system."""
        return tuple(
            DrainingVips(
                system,
                tuple(copy.address.ip for copy in copies),
                _connections(copies),
                max(map(self._seconds_left, copies)),
            )
            for system, copies in sorted(self._by_system().items())
        )

    def _record_additions(
        self, errors: Sequence[AddressError | None], copies: Sequence[_Copy]
    ) -> None:
        failed = []
        for copy, error in zip(copies, errors, strict=True):
            copy.in_place = error is None
            if error is not None:
                failed.append(copy)
        self._withdraw(failed)
        if first := next(filter(None, errors), None):
            self._reports.failed((copy.point, first.details) for copy in failed)

    async def _count(self, copies: Collection[_Copy]) -> None:
        if not copies:
            return
        try:
            counts = await self._draining.count_connections([copy.address.ip for copy in copies])
        except AddressError:  # draining then lasts until the deadline
            counts = None
        for copy in copies:
            copy.connections = None if counts is None else counts.get(copy.address.ip, 0)

    async def _abandon_unanswered(self) -> None:
        """Reset the clients of VIPs from which connections cannot open while two hosts have them.

        A proxy would otherwise answer each of their requests with an error, after its timeout.
        """
        try:
            reasons = {
                ip: f"a connection from {ip} to {remote_ip} got no answer, which it cannot while"
                " two hosts have the VIP. Connect from the hosts' own addresses instead"
                for ip, remote_ip in self._draining.unanswered_handshakes().items()
            }
        except AddressError as error:
            reasons = dict.fromkeys(self._copies, error.details)
        failed = [copy for ip, copy in self._copies.items() if ip in reasons and copy.in_place]
        await self._remove(failed)
        self._reports.failed((copy.point, reasons[copy.address.ip]) for copy in failed)

    def _is_in_use(self, copy: _Copy, relayed: Container[str]) -> bool:
        """Return whether a client may still need a copy, and note if its VIP has no owner."""
        now = self._clock.seconds()
        if Phase.HELD not in self._conditions.peer_claims(copy.point).values():
            copy.ownerless = now
        is_settling = now < copy.ownerless + SETTLING
        return is_settling or copy.connections != 0 or copy.address.ip in relayed

    def _reason_to_end(self, copy: _Copy) -> str | None:
        """Return why a copy must go, even if it is in use."""
        if objection := self._conditions.objection(copy.point):
            return objection
        if not self._seconds_left(copy):
            return "the time is up"
        if copy.address not in self._kernel.addresses():
            return "its copy on lo was removed"
        return None

    def _seconds_left(self, copy: _Copy) -> float:
        seconds = min(copy.seconds, self._conditions.seconds(copy.system))
        return max(0.0, copy.released + seconds - self._clock.seconds())

    async def _remove(self, copies: Sequence[_Copy]) -> None:
        if not copies:
            return
        for copy in copies:
            copy.in_place = False
        now = self._clock.seconds()
        errors = await self._kernel.apply([copy.removal(now) for copy in copies])
        self._withdraw(copies)
        if error := next(filter(None, errors), None):
            _log.warn("a VIP's copy stays until it expires: {error}", error=error.details)

    def _withdraw(self, copies: Sequence[_Copy]) -> None:
        for copy in copies:
            if self._copies.get(copy.address.ip) is copy:  # and not that of a later release
                del self._copies[copy.address.ip]
        if copies:
            self._publish_offers()
            with suppress(AddressError):  # the next change tries again
                self._draining.watch_handshakes(self._copies)

    def _publish_offers(self) -> None:
        self._publish(_encode(self._copies.values()))

    def _by_system(self) -> dict[str, list[_Copy]]:
        by_system = defaultdict(list)
        for copy in self._copies.values():
            by_system[copy.system].append(copy)
        return by_system


def _encode(copies: Iterable[_Copy]) -> bytes:
    return encode_draining({copy.address.ip: copy.offer for copy in copies})


def _connections(copies: Iterable[_Copy]) -> int | None:
    """Return the sum of the last counts, or None if one is unknown."""
    total = 0
    for copy in copies:
        if copy.connections is None:
            return None
        total += copy.connections
    return total
