"""Keeps masqueraded connections while the VIP that they use is deleted from its interface.

Linux then forgets every connection that it has masqueraded to that address, even if the address is
also on a different interface. It does not forget a translation that was entered through netlink, so
the cutover replaces each entry by an equal one before it stops a daemon.

The kernel's conntrack table has an entry for each connection, with two tuples of addresses and
ports, for the original and the reply direction. In a masqueraded entry, the destination of the
reply tuple is the VIP. Entries and their parts are handled as netlink attributes, by type.

An entry is replaced by deleting it and adding it again, so a refused addition would lose the
connection. A dry run therefore first adds a copy to a spare zone (a separate part of the
table), and deletes it again.
"""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Callable, Collection, Hashable
from functools import partial
from typing import NamedTuple

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.netlink.conntrack import (
    ADDRESSES,
    DELETE,
    DESTINATION_IP,
    DESTINATION_PORT,
    ECHO_ID,
    GET,
    HEADER,
    HELPER,
    ID,
    LABELS,
    LIBERAL,
    LOWEST_PORT,
    MARK,
    MASTER,
    NAT_IP,
    NAT_PORTS,
    NEW,
    OFFLOADED,
    ORIGINAL,
    PORTS,
    PROTOCOL,
    PROTOCOL_INFO,
    REPLY,
    SOURCE_IP,
    SOURCE_NAT,
    SOURCE_PORT,
    STATUS,
    TCP,
    TCP_FLAGS,
    TIMEOUT,
    TRANSLATED_DESTINATION,
    TRANSLATED_SOURCE,
    TUPLE_ZONE,
    ZONE,
)
from flip.kernel.netlink.rtnetlink import (
    ACK,
    CREATE,
    DUMP,
    EXCLUSIVE,
    NESTED,
    Message,
    Request,
    RequestResult,
    attribute,
    attributes,
    pack,
)
from flip.kernel.sockets import NETLINK_NETFILTER, HostSockets

ATTENTION = 0.005  # seconds between two calls of `attend`
SPARE_ZONE = b"\xf1\x1b"  # a conntrack zone that no packet is expected to be in


class _NetfilterSockets(HostSockets):
    def netlink(self, groups: int) -> socket.socket:
        return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)


class _Replacement(NamedTuple):
    """The requests that replace an entry.

    :ivar requests: those that delete the entry and add it again.
    :ivar kind: equal for entries that the kernel accepts or refuses alike.
    :ivar dry_run: the requests that add and delete a copy in `SPARE_ZONE`.
    """

    requests: list[Request]
    kind: Hashable
    dry_run: list[Request]


def keep_masqueraded(ips: Collection[str], attend: Callable[[], None], seconds: float) -> None:
    """Make the connections that are masqueraded to these addresses outlast their deletion.

    An entry is deleted only after the kernel has accepted a copy of one of its kind. The entries of
    an `snat` rule look the same and would survive unaided, so a failed attempt must not lose them.

    :param attend: called frequently, because a large table takes seconds.
    :param seconds: the time limit.
    :raises AddressError: some entries were not replaced.
    """
    packed = {pack(ip) for ip in ips}
    due = 0.0  # when to call `attend` next; the first time, at once
    deadline = time.monotonic() + seconds
    dry_runs: dict[Hashable, RequestResult] = {}

    def pace() -> None:
        """Call `attend` if that is due, and fail at the time limit."""
        nonlocal due
        if (now := time.monotonic()) >= deadline:
            raise AddressError(
                f"Cannot replace all conntrack entries within {seconds:g} s.", errno.ETIME
            )
        if now >= due:
            attend()
            due = time.monotonic() + ATTENTION

    def read_key(message: Message) -> bytes | None:
        pace()
        entry = attributes(message.payload[HEADER:])
        return _key(message, entry) if _is_replaceable(packed, message, entry) else None

    # A header of zeros asks for the entries of all address families.
    with BlockingRequests(_NetfilterSockets()) as kernel:
        for key in kernel.listing(Request(GET, DUMP, bytes(HEADER)), read_key):
            pace()
            for replacement in _current(kernel, packed, key):
                _replace(kernel, replacement, dry_runs)
    for result in dry_runs.values():  # only now, so that one refused kind does not stop the others
        _check(result)


def _replace(
    kernel: BlockingRequests, replacement: _Replacement, dry_runs: dict[Hashable, RequestResult]
) -> None:
    """Replace an entry, unless the kernel refuses the dry run for its kind.

    :param dry_runs: the result of each kind's dry run so far; this adds to it.
    """
    if replacement.kind not in dry_runs:
        copy_added, _copy_deleted = kernel.execute(replacement.dry_run)
        dry_runs[replacement.kind] = copy_added
    if dry_runs[replacement.kind].errno:
        return
    # If the deletion fails and the entry remains, the addition reports EEXIST.
    _deleted, added = kernel.execute(replacement.requests)
    if added.errno != errno.EEXIST:  # a packet may have been faster
        _check(added)


def _check(result: RequestResult) -> None:
    if result.errno:
        raise AddressError(f"Cannot replace a conntrack entry: {result}.", result.errno)


def _current(kernel: BlockingRequests, ips: Collection[bytes], key: bytes) -> list[_Replacement]:
    """Read an entry again, because its connection may have progressed or ended since the dump.

    Return its replacement as a list of one, or nothing if the entry is gone or is to stay.
    """
    try:
        return kernel.listing(Request(GET, ACK, key), partial(_replacement, ips))
    except AddressError as error:
        if error.errno != errno.ENOENT:
            raise
        return []


def _is_replaceable(ips: Collection[bytes], message: Message, entry: dict[int, memoryview]) -> bool:
    """Return whether an entry is translated to one of the IPs, and netlink can reproduce it.

    `_replacement` does not reproduce a translated destination, offloading to a flow table, or the
    link to a helper (such as that for FTP) or to the connection that announced this one.
    """
    status = int.from_bytes(entry[STATUS], "big")
    if status & (TRANSLATED_SOURCE | TRANSLATED_DESTINATION | OFFLOADED) != TRANSLATED_SOURCE:
        return False
    family = message.payload[0]
    reply_addresses = attributes(attributes(entry[REPLY])[ADDRESSES])
    translated = bytes(reply_addresses[DESTINATION_IP[family]])
    return translated in ips and HELPER not in entry and MASTER not in entry


def _key(message: Message, entry: dict[int, memoryview]) -> bytes:
    """Return the payload that identifies an entry in a request."""
    original = attribute(ORIGINAL | NESTED, bytes(entry[ORIGINAL]))
    return bytes(message.payload[:HEADER]) + original + _copy(entry, ZONE)


def _replacement(ips: Collection[bytes], message: Message) -> _Replacement | None:
    """Return the requests that replace the entry in a message, or None if it is to stay."""
    family = message.payload[0]
    entry = attributes(message.payload[HEADER:])
    if not _is_replaceable(ips, message, entry):
        return None
    original = attributes(entry[ORIGINAL])
    reply = attributes(entry[REPLY])
    untranslated, translation = _split_translation(family, original, reply)
    state = attribute(SOURCE_NAT | NESTED, translation)
    state += _copy(entry, STATUS, TIMEOUT, MARK, LABELS) + _protocol_state(entry)
    create = partial(Request, NEW, ACK | CREATE | EXCLUSIVE)

    key = _key(message, entry)
    new_reply = attribute(REPLY | NESTED, untranslated + _copy(reply, TUPLE_ZONE))
    # With the ID, the kernel deletes only this entry, and not a newer one with the same tuple.
    requests = [Request(DELETE, ACK, key + _copy(entry, ID)), create(key + new_reply + state)]

    spare_key = _spare_key(message, original)
    spare_reply = attribute(REPLY | NESTED, untranslated)
    dry_run = [create(spare_key + spare_reply + state), Request(DELETE, ACK, spare_key)]

    protocol = bytes(attributes(reply[PORTS])[PROTOCOL])
    # Entries of one kind differ only in values such as addresses, ports and timeouts.
    kind = (family, protocol, bytes(entry[STATUS]), *entry.keys())
    return _Replacement(requests, kind, dry_run)


def _spare_key(message: Message, original: dict[int, memoryview]) -> bytes:
    """Return the `_key` of an entry's copy, which has the spare zone in place of its own."""
    without_zone = {kind: value for kind, value in original.items() if kind != TUPLE_ZONE}
    original_tuple = _nest(ORIGINAL, without_zone, nested=(ADDRESSES, PORTS))
    return bytes(message.payload[:HEADER]) + original_tuple + attribute(ZONE, SPARE_ZONE)


def _split_translation(
    family: int, original: dict[int, memoryview], reply: dict[int, memoryview]
) -> tuple[bytes, bytes]:
    """Return the reply tuple as it would be without the translation, and the translation.

    Linux expects a new entry in that form, and applies the translation itself. For example:

        original       client:4000 -> server:80
        reply          server:80 -> VIP:5000
        result         server:80 -> client:4000, and the translation to VIP:5000
    """
    addresses = attributes(reply[ADDRESSES])
    ports = attributes(reply[PORTS])
    source = SOURCE_IP[family]
    destination = DESTINATION_IP[family]
    translation = attribute(NAT_IP[family], bytes(addresses[destination]))
    addresses[destination] = attributes(original[ADDRESSES])[source]
    # Do the same for the port, or for the ID that a ping has instead.
    echo_id = ECHO_ID[family]
    for in_reply, in_original in ((DESTINATION_PORT, SOURCE_PORT), (echo_id, echo_id)):
        if in_reply in ports:
            lowest_port = attribute(LOWEST_PORT, bytes(ports[in_reply]))
            translation += attribute(NAT_PORTS | NESTED, lowest_port)
            ports[in_reply] = attributes(original[PORTS])[in_original]
    return _nest(ADDRESSES, addresses) + _nest(PORTS, ports), translation


def _protocol_state(entry: dict[int, memoryview]) -> bytes:
    """Encode an entry's protocol state, with TCP's window checks turned off."""
    protocols = attributes(entry[PROTOCOL_INFO]) if PROTOCOL_INFO in entry else {}
    if TCP not in protocols:
        # Copy it unchanged. Each attribute is the state of a protocol, and contains others.
        return _nest(PROTOCOL_INFO, protocols, nested=protocols.keys()) if protocols else b""
    tcp = attributes(protocols[TCP])
    for kind in TCP_FLAGS:
        flags = tcp[kind][0] | LIBERAL
        mask = 0xFF  # the flags to set: all
        tcp[kind] = memoryview(bytes((flags, mask)))
    return attribute(PROTOCOL_INFO | NESTED, _nest(TCP, tcp))


def _copy(values: dict[int, memoryview], *kinds: int) -> bytes:
    """Encode those of the attributes `kinds` that are present."""
    return b"".join(attribute(kind, bytes(values[kind])) for kind in kinds if kind in values)


def _nest(kind: int, values: dict[int, memoryview], nested: Collection[int] = ()) -> bytes:
    """Encode attributes inside one of type `kind`; those of the types `nested` contain others."""
    parts = []
    for inner_kind, value in values.items():
        flag = NESTED if inner_kind in nested else 0
        parts.append(attribute(inner_kind | flag, bytes(value)))
    return attribute(kind | NESTED, b"".join(parts))
