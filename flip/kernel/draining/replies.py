"""Delivers an old owner's segments to the clients on the new owner's host, and in its containers.

The segments come from the VIP, and Linux drops IPv4 packets from an address that it has itself. A
duplicate is routed like a packet of this host, whose source is not checked. Unlike the sysctl
`accept_local`, the rule admits nothing else, and ends with the process. In the notation of `nft`::

    chain prerouting   ip saddr . ether saddr @senders tcp flags & syn == 0 dup to ip daddr

Such a client's next segment goes to this host's VIP, and is answered with a reset.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from flip.kernel.draining.owned_table import OwnedTable
from flip.kernel.draining.ruleset import (
    IS_ETHERNET,
    PADDING,
    SOURCE_MAC,
    SYN,
    VERSIONS,
    has_tcp_flags,
)
from flip.kernel.netlink import nftables, nftables_ip
from flip.kernel.netlink.nftables import DataType, load, load_all, lookup
from flip.kernel.netlink.nftables_ip import IpTableChanges
from flip.kernel.netlink.rtnetlink import pack
from flip.kernel.sockets import Sock


class ReplyDelivery:
    """Implements `deliver_replies` of `DrainingKernel`.

    :param opened: opens a NETLINK_NETFILTER socket.
    """

    def __init__(self, opened: Callable[[], Sock]) -> None:
        self._table = OwnedTable(opened, nftables_ip.IP, "replies", _define)

    def deliver(self, senders: Collection[tuple[str, bytes]]) -> None:
        """Replace the senders; IPv6 needs no rule."""
        keys = (pack(ip) + mac + PADDING for ip, mac in senders if ":" not in ip)
        self._table.update({("senders", key) for key in keys})

    def close(self) -> None:
        """Stop delivering, and close the socket."""
        self._table.close()


def _define(table: IpTableChanges) -> None:
    ip = VERSIONS[4]
    sender = DataType(nftables.concatenation(ip.address.code, nftables.MAC), ip.address.size + 8)
    table.add_set("senders", sender)
    # After NAT, the segments for a masqueraded container have its address again.
    table.add_ip_chain("prerouting", nftables_ip.PREROUTING, nftables_ip.AFTER_NAT)
    is_from_old_owner = IS_ETHERNET + load_all(ip.source, SOURCE_MAC) + lookup("senders")
    opens_nothing = has_tcp_flags(0, among=SYN)
    deliver = load(ip.destination) + nftables_ip.route_duplicate()
    table.add_rule("prerouting", is_from_old_owner + opens_nothing + deliver)
