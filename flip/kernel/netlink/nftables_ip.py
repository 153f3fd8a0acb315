"""Adds to `flip.kernel.netlink.nftables` what the tables on the hooks of IPv4 and IPv6 need.

It is a separate module because it is imported late, possibly by a daemon that has loaded an earlier
version of that one.
"""

from __future__ import annotations

import sys

from flip.kernel.netlink.nftables import (
    _NFTA_CHAIN_HOOK,
    _NFTA_CHAIN_NAME,
    _NFTA_CHAIN_TYPE,
    _NFTA_DATA_VALUE,
    _NFTA_DYNSET_OP,
    _NFTA_DYNSET_SET_NAME,
    _NFTA_DYNSET_SREG_KEY,
    _NFTA_HOOK_HOOKNUM,
    _NFTA_HOOK_PRIORITY,
    _NFTA_SET_ELEM_KEY,
    _NFTA_SET_ELEM_LIST_ELEMENTS,
    FIRST,
    HEADER,
    NEW_CHAIN,
    TableChanges,
    _expression,
    _nested,
    _number,
    _text,
)
from flip.kernel.netlink.rtnetlink import Message, attribute, attributes

IP = 2  # NFPROTO_IPV4, the family of a table for IPv4 only
PREROUTING = 0  # NF_INET_PRE_ROUTING
POSTROUTING = 4  # NF_INET_POST_ROUTING
# Priorities of chains, before and after conntrack and NAT.
BEFORE_NAT = -350
AFTER_NAT = 400
OUTPUT_HARDWARE = 9  # NFT_META_OIFTYPE
FAMILY = 15  # NFT_META_NFPROTO

_NFTA_SET_ELEM_EXPIRATION = 5
_NFTA_DUP_SREG_ADDR = 1
_NFT_DYNSET_OP_DELETE = 2


class IpTableChanges(TableChanges):
    """Collects the requests about a table of the family `IP` or `INET`."""

    def add_ip_chain(self, name: str, hook: int, priority: int) -> None:
        """Create a chain that gets the packets of a hook; the lowest priority comes first."""
        place = _number(_NFTA_HOOK_HOOKNUM, hook)
        place += attribute(_NFTA_HOOK_PRIORITY, priority.to_bytes(4, "big", signed=True))
        chain = _text(_NFTA_CHAIN_NAME, name) + _nested(_NFTA_CHAIN_HOOK, place)
        self._add(NEW_CHAIN, chain + _text(_NFTA_CHAIN_TYPE, "filter"))


def read_expiring(message: Message) -> list[tuple[bytes, float]]:
    """Parse a reply to `all_elements` of an `EXPIRING` set into keys and their seconds left."""
    found = []
    rest = attributes(message.payload[HEADER.size :]).get(_NFTA_SET_ELEM_LIST_ELEMENTS)
    while rest:  # all elements have the same attribute type
        size = max(int.from_bytes(rest[:2], sys.byteorder), 4)
        fields = attributes(rest[4:size])
        key = attributes(fields[_NFTA_SET_ELEM_KEY])[_NFTA_DATA_VALUE]
        found.append((bytes(key), int.from_bytes(fields[_NFTA_SET_ELEM_EXPIRATION], "big") / 1000))
        rest = rest[size:]
    return found


def remove(set_name: str) -> bytes:
    """Return an expression that deletes a key from a `DYNAMIC` set, if it has it."""
    return _expression(
        "dynset",
        _text(_NFTA_DYNSET_SET_NAME, set_name)
        + _number(_NFTA_DYNSET_OP, _NFT_DYNSET_OP_DELETE)
        + _number(_NFTA_DYNSET_SREG_KEY, FIRST),
    )


def route_duplicate() -> bytes:
    """Return an expression that sends a copy of an `IP` packet to the address in `FIRST`."""
    return _expression("dup", _number(_NFTA_DUP_SREG_ADDR, FIRST))
