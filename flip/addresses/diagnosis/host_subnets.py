"""Learns in which subnets of VIPs the hosts normally have addresses of their own.

One host cannot tell a late address from an interface that is meant to have none, but its peers can.

`flip.addresses.diagnosis.reply_routes` uses the result to decide whether a missing route is a
fault. A record's `subnets` thus affects eligibility, and lists only those in which a VIP relies on
the host's routes. The rest are in `other_subnets`, which only
`flip.addresses.diagnosis.subnet_mismatch` reads.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from ipaddress import ip_network

from flip.addresses.diagnosis.host_needs import HostNeeds
from flip.addresses.vips.view import ViewHolder
from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.subnets import decode_subnets, encode_other_subnets, encode_subnets
from flip.kernel.interface import Address, Kernel
from flip.kernel.subnets import Network, attachments


class HostSubnets:
    """Gossips this host's subnets, and collects those of all nodes.

    :param publish: sets `subnets` and `other_subnets` in this node's record.
    :ivar known: the subnets in which any node has had an address of its own.
        It only grows, because all hosts may lose their addresses, and because a record's `subnets`
        is empty while that peer restarts.
    """

    def __init__(
        self,
        kernel: Kernel,
        roster: Roster,
        view: ViewHolder,
        publish: Callable[[bytes, bytes], None],
    ) -> None:
        self.known: set[Network] = set()
        self._kernel = kernel
        self._roster = roster
        self._view = view
        self._publish = publish
        self._learned: Callable[[], None] = lambda: None
        # The inputs of the last `update`, which is skipped while they stay the same.
        self._last_inputs: tuple[frozenset[Address], HostNeeds] | None = None

    def start(self, learned: Callable[[], None]) -> None:
        """Read the peers' records, and call `learned` whenever a later one adds a subnet."""
        self._learned = learned
        for encoded in {member.record.subnets for member in self._roster if member.record}:
            self.known |= decode_subnets(encoded)
        self._roster.subscribe(self._changed)

    def stop(self) -> None:
        """Stop calling back."""
        self._learned = lambda: None

    def restore(self, subnets: Iterable[str]) -> None:
        """Add the subnets that the previous run knew."""
        self.known.update(map(ip_network, subnets))

    def update(self, needs: HostNeeds) -> None:
        """Publish the subnets of this host's addresses that contain a VIP of the same interface."""
        vips = self._view.current.cluster_vips
        host_addresses = attachments(self._kernel.addresses(), self._kernel.links(), vips)
        if (host_addresses, needs) == self._last_inputs:
            return
        self._last_inputs = host_addresses, needs
        relied_on = set()
        with_vips = set()
        for address in host_addresses:
            subnet = ip_network((address.ip, address.prefix), strict=False)
            routes = (need for need in needs.merged_routes if need.interface == address.interface)
            if any(need.is_in(subnet) for need in routes):
                relied_on.add(subnet)
            if not subnet.is_link_local and needs.has_vip_in(address.interface, subnet):
                with_vips.add(subnet)
        self.known |= relied_on
        self._publish(encode_subnets(relied_on), encode_other_subnets(with_vips, relied_on))

    def _changed(self, change: Change) -> None:
        before = change.record_before.subnets if change.record_before else b""
        if change.record is None or change.record.subnets == before:
            return
        if added := decode_subnets(change.record.subnets) - self.known:
            self.known |= added
            self._learned()
