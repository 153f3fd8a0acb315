"""Pure decoding of the netlink messages that describe interfaces; see <linux/if_link.h>."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from typing import NamedTuple

from flip.kernel.netlink.rtnetlink import (
    CONFIGURATION,
    HARDWARE_ADDRESS,
    HARDWARE_BROADCAST,
    KIND,
    LINK_HEADER,
    LINK_INFO,
    LOWER,
    MASTER_KIND,
    NAME,
    NEW_LINK,
    NUMBER,
    PER_FAMILY,
    PROMOTE_SECONDARIES,
    Message,
    attributes,
    text,
    unpack,
)

MTU, MASTER = 4, 10  # IFLA_MTU, IFLA_MASTER
KIND_DATA, MASTER_DATA = 2, 5  # IFLA_INFO_DATA, IFLA_INFO_SLAVE_DATA
NEW_SETTINGS, DELETE_SETTINGS, SETTINGS_OF = 80, 81, 1  # RTM_*NETCONF, NETCONFA_IFINDEX
MODE, SOURCE_MODE = 1, 16  # IFLA_MACVLAN_MODE, MACVLAN_MODE_SOURCE
VRF_TABLE = 1  # IFLA_VRF_TABLE, and also IFLA_VRF_PORT_TABLE


class LinkMessage(NamedTuple):
    """An interface as reported by a netlink notification or dump; omitted attributes are None.

    :ivar promotes: promote_secondaries: whether secondary IPv4 addresses outlive their primary.
    :ivar broadcast: the link-layer broadcast address.
    :ivar port: see `flip.kernel.interface.Link`, also for the fields after it.
    """

    number: int
    name: str | None
    mac: bytes | None
    flags: int
    hardware: int
    promotes: bool | None
    broadcast: bytes | None = None
    port: str | None = None
    lower: int | None = None
    mtu: int = 0
    vrf: int = 0
    table: int = 0
    selective: bool = False


def read_link(payload: memoryview) -> LinkMessage | None:
    """Parse a NEW_LINK or DELETE_LINK payload; return None for other families, such as AF_BRIDGE.

    :raises MalformedMessage: the payload cannot be parsed.
    """
    family, hardware, number, flags, _ = unpack(LINK_HEADER, payload)
    if family != socket.AF_UNSPEC:
        return None  # an AF_BRIDGE deletion removes a port from its bridge, not from the host
    found = attributes(payload[LINK_HEADER.size :])
    name = text(found[NAME]) if NAME in found else None
    mac = bytes(found[HARDWARE_ADDRESS]) if HARDWARE_ADDRESS in found else None
    broadcast = bytes(found[HARDWARE_BROADCAST]) if HARDWARE_BROADCAST in found else None
    promotes = _promotes(found.get(PER_FAMILY))
    kinds = attributes(found[LINK_INFO]) if LINK_INFO in found else {}
    master, macvlan = kinds.get(MASTER_KIND), KIND in kinds and text(kinds[KIND]) == "macvlan"
    lower = unpack(NUMBER, found[LOWER])[0] if macvlan and LOWER in found else None
    port = text(master) if master and text(master) != "vrf" else None  # a VRF does not take frames
    routing = _number(found, MTU), 0 if port else _number(found, MASTER), _table(kinds)
    data = attributes(kinds[KIND_DATA]) if macvlan and KIND_DATA in kinds else {}
    selective = _number(data, MODE) == SOURCE_MODE
    return LinkMessage(
        number, name, mac, flags, hardware, promotes, broadcast, port, lower, *routing, selective
    )


def read_new_link(message: Message) -> LinkMessage | None:
    """Parse a link dump entry; return None if it is not an interface."""
    return read_link(message.payload) if message.kind == NEW_LINK else None


def read_settings(payload: memoryview) -> int:
    """Return the interface index in a NEW_SETTINGS payload; "all" and "default" are negative.

    :raises MalformedMessage: the payload cannot be parsed.
    """
    number = _number(attributes(payload[4:]), SETTINGS_OF)
    return number - (1 << 32) if number >> 31 else number


def _table(kinds: Mapping[int, memoryview]) -> int:
    """Return the routing table of a VRF or of one of its members, or else 0."""
    for kind, data in ((KIND, KIND_DATA), (MASTER_KIND, MASTER_DATA)):
        if kind in kinds and data in kinds and text(kinds[kind]) == "vrf":
            return _number(attributes(kinds[data]), VRF_TABLE)
    return 0


def _number(found: Mapping[int, memoryview], kind: int) -> int:
    return unpack(NUMBER, found[kind])[0] if kind in found else 0


def _promotes(per_family: memoryview | None) -> bool | None:
    """Return promote_secondaries from an interface's IPv4 settings, or None if absent."""
    if per_family is None:
        return None
    inet = attributes(per_family).get(socket.AF_INET)
    values = attributes(inet).get(CONFIGURATION) if inet is not None else None
    at = (PROMOTE_SECONDARIES - 1) * NUMBER.size
    if values is None or len(values) < at + NUMBER.size:
        return None
    return bool(NUMBER.unpack_from(values, at)[0])
