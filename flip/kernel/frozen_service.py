"""Tells from the TCP connections to some local addresses whether their service is frozen.

A service that is merely full keeps serving the connections that it has accepted. A frozen one
leaves their requests unread, or has none and accepts none, and it sends nothing. The formats are
those of <linux/inet_diag.h> and <linux/tcp.h>.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from itertools import islice
from typing import NamedTuple

from flip.errors import MalformedMessage
from flip.kernel.connections import DESCRIBE, socket_dumps
from flip.kernel.netlink.queries import Listing
from flip.kernel.netlink.rtnetlink import Message, attributes, frame, split, unpack
from flip.kernel.sockets import LARGEST, HostSockets

IDLE = 5.0  # seconds without any progress after which an unread request counts
MOST_CONNECTIONS = 20_000  # that one look reads, which limits its CPU time
INFO = 2  # INET_DIAG_INFO: the attribute with struct tcp_info
ESTABLISHED = 1  # TCP_ESTABLISHED
CLOSE_WAIT = 8  # TCP_CLOSE_WAIT
DESCRIPTION = struct.Struct("=xB54xI8xI")  # struct inet_diag_msg: state, rqueue and inode
TCP_INFO = struct.Struct("=44xI4xI100xI")  # last_data_sent, last_data_recv and data_segs_out


class ConnectionActivity(NamedTuple):
    """A TCP connection that this host has not closed.

    :ivar is_accepted: False while it waits in the queue of a listener.
    :ivar unread: the bytes that have arrived, and that the service has not read.
    :ivar was_answered: whether the service has ever sent data.
    :ivar sent_ago: the seconds since data was last sent; `received_ago` is the counterpart.
    :ivar is_abandoned: whether the client has closed its side.
    """

    is_accepted: bool
    unread: int
    was_answered: bool
    sent_ago: float
    received_ago: float
    is_abandoned: bool = False


def is_frozen(ips: Sequence[str]) -> bool:
    """Return whether the services at these local addresses are known to be frozen.

    A host can have many connections, so call this in a thread.
    """
    try:
        return shows_freeze(established(ips))
    except OSError, MalformedMessage:
        return False


def shows_freeze(connections: Iterable[ConnectionActivity]) -> bool:
    """Return whether the service ignores clients, and makes no progress with any.

    A full service also lets new connections wait. These therefore count only if it has no session,
    and then a move breaks none.
    """
    remaining = iter(connections)
    is_ignoring = has_old_queue = has_session = False
    for connection in islice(remaining, MOST_CONNECTIONS):
        has_waited = connection.received_ago >= IDLE
        if not connection.is_accepted:
            has_old_queue |= has_waited
            continue
        has_read = not has_waited and not connection.unread
        if has_read or connection.sent_ago < IDLE:
            return False
        if not connection.is_abandoned:
            has_session = True
            is_ignoring |= connection.was_answered and connection.unread > 0 and has_waited
    has_seen_all = next(remaining, None) is None
    return has_seen_all and (is_ignoring or (has_old_queue and not has_session))


def established(ips: Sequence[str]) -> Iterator[ConnectionActivity]:
    """Yield the TCP connections to these local addresses, also those that clients have closed.

    :raises OSError: the kernel does not list them.
    :raises MalformedMessage: an entry lacks a part.
    """
    states = 1 << ESTABLISHED | 1 << CLOSE_WAIT
    for request in socket_dumps(ips, states, extensions=1 << (INFO - 1)):
        listing = Listing(1, _read)
        with closing(HostSockets().diagnosis()) as sock:
            sock.send(frame(request, listing.sequence))
            while not listing.over:
                for message in split(memoryview(sock.recv(LARGEST))):
                    listing.take(message)
                yield from listing.entries
                listing.entries.clear()
        if listing.refused.errno:
            raise OSError(listing.refused.errno, str(listing.refused))


def _read(message: Message) -> ConnectionActivity | None:
    if message.kind != DESCRIBE:
        return None
    state, unread, inode = unpack(DESCRIPTION, message.payload)
    info = attributes(message.payload[DESCRIPTION.size :]).get(INFO, memoryview(b""))
    sent_ago, received_ago, segments_sent = unpack(TCP_INFO, info)
    return ConnectionActivity(
        is_accepted=inode != 0,
        unread=unread,
        was_answered=segments_sent > 0,
        sent_ago=sent_ago / 1000,
        received_ago=received_ago / 1000,
        is_abandoned=state == CLOSE_WAIT,
    )
