"""The new owner's side: forwards the connections that it does not know to the old owner.

A node that releases a VIP again goes on forwarding while it drains. After moves from a to b to c,
the segments of a's connections therefore pass c and then b.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Container, Mapping, Sequence
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime

from flip.addresses.draining.conditions import DrainingConditions
from flip.addresses.draining.offers import OldOwner, PeerOffers
from flip.addresses.draining.progress import ForwardedVips
from flip.addresses.draining.reports import DrainingReports
from flip.addresses.vips.jobs import AddressJob
from flip.base.points import Point
from flip.errors import AddressError
from flip.kernel.draining.interface import DrainingKernel, Forward

# Seconds after the deadline, at which the kernel stops by itself. That must be before the old
# owner's copy expires, or clients would hang in between.
SPARE_TIME = 2.0


@dataclass
class _Forwarded:
    """One IP that is forwarded.

    :ivar old_owners: those at the acquisition that still count; the first gets the segments. None
        is added later, because it may be forwarding to this node.
    """

    point: Point
    forward: Forward
    old_owners: list[OldOwner]


class SegmentForwarding:
    """Starts, redirects and stops the forwarding of each VIP.

    :param copies: the IPs that drain on this node.
    """

    def __init__(
        self,
        clock: IReactorTime,
        draining: DrainingKernel,
        conditions: DrainingConditions,
        copies: Container[str],
        reports: DrainingReports,
    ) -> None:
        self._clock = clock
        self._draining = draining
        self._conditions = conditions
        self._copies = copies
        self._reports = reports
        self._forwarded: dict[str, _Forwarded] = {}  # by IP

    @property
    def busy(self) -> bool:
        """True while `review` has work to do."""
        return bool(self._forwarded)

    def start(self, jobs: Sequence[AddressJob], offers: PeerOffers) -> None:
        """Forward the VIPs that peers drain, before the provider adds them."""
        new = {}
        for job in jobs:
            for address in job.assignment.addresses:
                if old_owners := offers.old_owners(address.ip):
                    forward = self._forward(job, address.ip, old_owners)
                    new[address.ip] = _Forwarded(job.point, forward, old_owners)
        self._forwarded |= new
        self._send(self._draining.start_forwarding, new)

    def review(self, offers: PeerOffers) -> None:
        """Follow the old owners as they finish or fail."""
        if not self._forwarded:
            return
        self._abandon(self._draining.interrupted())
        ended = []
        redirected = []
        for ip, forwarded in self._forwarded.items():
            forwarded.old_owners = self._remaining_owners(forwarded, offers)
            if not forwarded.old_owners:
                ended.append(ip)
                continue
            target = forwarded.old_owners[0].offer.mac
            if target != forwarded.forward.target:
                forwarded.forward = forwarded.forward._replace(target=target)
                redirected.append(ip)
        self._stop(ended)
        self._send(self._draining.redirect, redirected)

    def relayed(self, offers: PeerOffers) -> set[str]:
        """Return the IPs that go to a peer which has been draining since before the acquisition."""
        return {
            ip
            for ip, forwarded in self._forwarded.items()
            if forwarded.old_owners[0] in offers.old_owners(ip)
        }

    def progress(self) -> tuple[ForwardedVips, ...]:
        """Return what is forwarded, by system and peer."""
        groups: defaultdict[tuple[str, str], list[Forward]] = defaultdict(list)
        for forwarded in self._forwarded.values():
            system, _ = forwarded.point
            groups[system, forwarded.old_owners[0].peer].append(forwarded.forward)
        progress = []
        for (system, peer), forwards in sorted(groups.items()):
            ips = tuple(forward.ip for forward in forwards)
            deadline = max(forward.until for forward in forwards) - SPARE_TIME
            seconds_left = max(0.0, deadline - self._clock.seconds())
            progress.append(ForwardedVips(system, ips, peer, seconds_left))
        return tuple(progress)

    def _forward(self, job: AddressJob, ip: str, old_owners: Sequence[OldOwner]) -> Forward:
        macvlan = job.assignment.macvlan
        return Forward(
            ip,
            job.assignment.interface,
            virtual_mac=None if macvlan is None else macvlan.mac,
            target=old_owners[0].offer.mac,
            old_owners=frozenset(owner.offer.mac for owner in old_owners),
            until=self._clock.seconds() + self._conditions.seconds(job.call.system) + SPARE_TIME,
        )

    def _remaining_owners(self, forwarded: _Forwarded, offers: PeerOffers) -> list[OldOwner]:
        """Return the old owners that may still get the segments of a VIP."""
        ip = forwarded.forward.ip
        system, _ = forwarded.point
        if self._clock.seconds() >= forwarded.forward.until or not self._conditions.seconds(system):
            return []
        serving = {owner.peer for owner in offers.old_owners(ip)}
        if ip in self._copies:
            # After a move back, a late neighbour still sends the owner's segments to this host.
            serving.update(self._conditions.peer_claims(forwarded.point))
        elif not self._conditions.is_claimed_here(forwarded.point):
            return []
        return [owner for owner in forwarded.old_owners if owner.peer in serving]

    def _send(self, request: Callable[[Collection[Forward]], None], ips: Collection[str]) -> None:
        if not ips:
            return
        try:
            request([self._forwarded[ip].forward for ip in ips])
        except AddressError as error:
            self._abandon(dict.fromkeys(ips, error.details))

    def _abandon(self, reasons: Mapping[str, str]) -> None:
        """Give up forwarding some IPs, and warn."""
        ips = [ip for ip in reasons if ip in self._forwarded]
        failures = [(self._forwarded[ip].point, reasons[ip]) for ip in ips]
        self._stop(ips)
        self._reports.failed(failures)

    def _stop(self, ips: Collection[str]) -> None:
        for ip in ips:
            del self._forwarded[ip]
        if ips:
            self._draining.stop_forwarding(ips)
