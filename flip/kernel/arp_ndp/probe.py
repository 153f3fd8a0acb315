"""Probes for another host that has an address, without claiming the address.

IPv4 uses an ARP probe with an all-zero sender address (RFC 5227, 2.1.1). IPv6 uses a neighbour
solicitation from a link-local address. Any host that has the address replies, and only to this one.
A solicitation from the unspecified address would be answered to all nodes (RFC 4861, 7.2.4), which
draws the clients to the responder. Given a source, a probe is an ordinary request from that.

Any ARP frame from an address, or an advertisement for it, counts as a neighbour's claim to it. The
readers at the end pass what they receive to `PendingProbes`, which matches it with the probes.
"""

from __future__ import annotations

import socket
import struct
from collections import deque
from collections.abc import Callable, Collection, Mapping
from functools import lru_cache
from itertools import pairwise
from typing import Any

from twisted.internet.defer import Deferred, succeed

from flip.base.timers import Timers
from flip.kernel.arp_ndp import frames, tokens
from flip.kernel.arp_ndp.announcement import Frame
from flip.kernel.interface import Address, Link, Neighbour, is_macvlan, parent_of
from flip.kernel.netlink.rtnetlink import format_ip, pack
from flip.kernel.readers import Reader
from flip.kernel.sockets import Sock, listen_to_advertisements, listen_to_arp

RANGES = 16  # of IPv4 addresses in the socket filter, which runs for every ARP frame
READ = 256  # frames read per event-loop iteration
LONGEST_BACKLOG = 100  # iterations for which unread frames can postpone a timeout, as in a flood
SIZE = 256  # bytes read per frame or message; all relevant fields are in the first 100
# An Ethernet header (skipped), then an ARP packet (RFC 826): the four fields of `ARP_START`, the
# operation, the sender's MAC and IP, and the target's MAC and IP.
ARP = struct.Struct("!14x HHBBH 6s4s6s4s")
ARP_START = (1, 0x0800, 6, 4)  # Ethernet, IPv4, and their address lengths
ADVERTISEMENT = struct.Struct("!BBH I 16s")  # kind, code, checksum, flags, target
# An Ethernet and an IPv6 header, of which the next header, hop limit and destination are read.
IPV6 = struct.Struct("!14x 6xBB 16x16s")
HOP_LIMIT = 52  # IPV6_HOPLIMIT
PACKET_INFO = 50  # IPV6_PKTINFO
PLACE = struct.Struct("=16xI")  # in6_pktinfo: an address (skipped), then the interface index
LINK_LOCAL_HOPS = 255  # a routed packet has a lower hop limit (RFC 4861, 7.1.2)

# What a probe waits for: a claim on the named interface, of the packed IP, and whether it must be a
# reply to this host. For example, ("eth0", IP, False) also ends with an announcement of the IP.
_Query = tuple[str, bytes, bool]


def question(address: Address, mac: bytes, source: str | None = None) -> Frame:
    """Return the probe frame for an address, or an ordinary request if there is a `source` IP.

    :raises AddressError: the address is invalid.
    """
    target = pack(address.ip)
    if source is not None:
        request = frames.request_to if address.version == 4 else frames.solicitation_to
        return address.interface, request(mac, pack(source), target)
    if address.version == 4:
        return address.interface, frames.arp(frames.REQUEST, mac, bytes(4), bytes(6), target)
    return address.interface, frames.solicitation_to(mac, tokens.derived_link_local(mac), target)


@lru_cache(maxsize=256)  # the link watch repeats its requests
def unicast_question(neighbour: Neighbour, mac: bytes, source: str | None) -> Frame:
    """Return a request that only a neighbour with a known MAC receives; IPv6 needs a `source`."""
    target = pack(neighbour.ip)
    sender = pack(source) if source else bytes(4)
    if len(target) == 4:
        return neighbour.interface, frames.request_to(mac, sender, target, neighbour.mac)
    return neighbour.interface, frames.unicast_solicitation(mac, sender, target, neighbour.mac)


def read_arp(frame: bytes) -> tuple[bytes, bytes] | None:
    """Return the sender's MAC and IPv4 address from any ARP frame, or None if it has none."""
    if len(frame) < ARP.size:
        return None
    *start, _operation, mac, sender, _target_mac, _target = ARP.unpack_from(frame)
    return (mac, sender) if tuple(start) == ARP_START and sender != bytes(4) else None


def read_advertisement(message: bytes) -> tuple[bytes, bytes] | None:
    """Return the MAC and target address from a neighbour advertisement, or None."""
    return _read_discovery(message, frames.NEIGHBOUR_ADVERTISEMENT, frames.TARGET_LINK_LAYER)


def read_solicitation(message: bytes) -> tuple[bytes, bytes] | None:
    """Return the sender's MAC and the target address from a neighbour solicitation, or None."""
    return _read_discovery(message, frames.NEIGHBOUR_SOLICITATION, frames.SOURCE_LINK_LAYER)


def _read_discovery(message: bytes, wanted: int, option: int) -> tuple[bytes, bytes] | None:
    """Return the MAC in an option, and the target, if a message has the wanted ICMPv6 type."""
    if len(message) < ADVERTISEMENT.size:
        return None
    kind, code, _, _, target = ADVERTISEMENT.unpack_from(message)
    if kind != wanted or code != 0:
        return None
    # Each option has a type, a length in units of 8 bytes, and here a MAC. Length 0 is invalid.
    offset = ADVERTISEMENT.size
    while offset + 8 <= len(message) and message[offset + 1]:
        if message[offset] == option:
            return message[offset + 2 : offset + 8], target
        offset += 8 * message[offset + 1]
    return None  # a reply to a multicast solicitation has the option (RFC 4861, 7.2.4)


def covering(ips: Collection[str]) -> list[tuple[int, int]]:
    """Return at most `RANGES` inclusive ranges that cover the IPv4 addresses most tightly."""
    numbers = sorted(int.from_bytes(pack(ip), "big") for ip in ips if ":" not in ip)
    if not numbers:
        return []
    gaps = [(low, high) for low, high in pairwise(numbers) if high - low > 1]
    widest = sorted(gaps, key=lambda gap: gap[1] - gap[0], reverse=True)[: RANGES - 1]
    # The ranges lie between the widest gaps, so the edges alternate between first and last IP.
    edges = [numbers[0], *(edge for gap in sorted(widest) for edge in gap), numbers[-1]]
    return list(zip(edges[::2], edges[1::2], strict=True))


class PendingProbes:
    """The probes that are waiting for a reply, and the addresses that are watched meanwhile.

    A timeout means that no host has the address. It therefore begins when the probe has been sent,
    and ends only when the frames that arrived meanwhile have been read.

    :param links: the interfaces by name.
    :param limit: the probe timeout in seconds.
    :ivar ranges: the watched IPv4 addresses; see `covering`.
    :ivar watches_ipv6: whether any IPv6 address is watched.
    :ivar requested: called with the interface, MAC and packed target of each neighbour's request.
    :ivar token_heard: called with the interface, IP and token of each frame that has a token.
    :ivar listen: one function per reader, which sets its socket filter from the fields above. Its
        argument says whether any probe is pending.
    :ivar catch_up: one function per reader, which reads frames and returns whether none is left.
    """

    def __init__(self, reactor: Any, links: Mapping[str, Link], limit: float) -> None:
        self._reactor = reactor
        self._links = links
        self._limit = limit
        self._waiting: dict[_Query, list[Deferred[str | None]]] = {}  # the unanswered probes
        # The probes that have been sent, earliest deadline first. Answered ones stay until then.
        self._deadlines: deque[tuple[float, _Query, Deferred[str | None]]] = deque()
        self._timers = Timers(reactor)
        self.listen: list[Callable[[bool], None]] = []
        self.catch_up: list[Callable[[], bool]] = []
        self._postponed = 0  # iterations for which unread frames have delayed the timeouts
        self.ranges: list[tuple[int, int]] = []
        self.watches_ipv6 = False
        self.requested: Callable[[str, bytes, bytes], None] | None = None
        self.token_heard: Callable[[str, str, bytes], None] | None = None
        self._heard: Callable[[str, str, bool], None] = lambda interface, ip, claimed: None

    def watch(self, ips: Collection[str], heard: Callable[[str, str, bool], None]) -> None:
        """Watch these IPs, and pass to `heard` what the readers `overhear`.

        This implements `flip.kernel.interface.Kernel.overhear`.
        """
        self.ranges = covering(ips)
        self.watches_ipv6 = any(":" in ip for ip in ips)
        self._heard = heard
        self._listen(bool(self._waiting))

    def hear_requests(self, heard: Callable[[str, bytes, bytes], None] | None) -> None:
        """Implement `flip.kernel.interface.Kernel.hear_requests`."""
        self.requested = heard
        self._listen(bool(self._waiting))

    def hear_tokens(self, heard: Callable[[str, str, bytes], None] | None) -> None:
        """Implement `flip.kernel.interface.Kernel.hear_tokens`."""
        self.token_heard = heard
        self._listen(bool(self._waiting))

    def overhear(self, interface: str, ip: bytes, *, claimed: bool) -> None:
        """Report an address that a neighbour has claimed or asked for."""
        family = socket.AF_INET if len(ip) == 4 else socket.AF_INET6
        self._heard(interface, format_ip(family, ip), claimed)

    def wait(
        self, address: Address, *, replies: bool = False, sent: Deferred[None] | None = None
    ) -> Deferred[str | None]:
        """Return a Deferred that fires with the responder's MAC, or with None on timeout.

        :param replies: ignore announcements and requests from the address.
        :param sent: fires when the probe has been sent; by default, that is now.
        """
        key = (address.interface, pack(address.ip), replies)
        answered: Deferred[str | None] = Deferred(lambda _: self._forget(key, answered))
        if not self._waiting:
            self._listen(listening=True)
        self._waiting.setdefault(key, []).append(answered)
        if sent is None:
            sent = succeed(None)
        sent.addCallback(self._start_timeout, key, answered)
        return answered

    def _start_timeout(self, _: None, key: _Query, answered: Deferred[str | None]) -> None:
        self._deadlines.append((self._reactor.seconds() + self._limit, key, answered))
        self._timers.ensure(self._limit, self._expire)

    def hear(self, interface: str, mac: bytes, ip: bytes, *, reply: bool = False) -> None:
        """Complete the probes for an address that a neighbour claims; ignore this host's MACs.

        A virtual MAC is not ignored, because a second owner has it too. Linux delivers that owner's
        multicast frames to the macvlan instead of its parent.

        :param reply: whether the claim is a reply to this host.
        """
        own_links = [link.name for link in self._links.values() if link.mac == mac]
        if own_links and not all(map(is_macvlan, own_links)):  # it is a real MAC of this host
            return
        if interface in own_links:  # a second owner of the virtual MAC; probes use the parent
            interface = parent_of(interface, self._links)
        any_claim = (interface, ip, False)
        if any_claim not in self._waiting:
            self.overhear(interface, ip, claimed=True)
        self._end(any_claim, self._waiting.get(any_claim, []), mac.hex(":"))
        if reply:
            only_replies = (interface, ip, True)
            self._end(only_replies, self._waiting.get(only_replies, []), mac.hex(":"))

    def close(self) -> None:
        """Complete all probes with None; the caller closes the readers next."""
        for key, waiting in list(self._waiting.items()):
            self._end(key, waiting, None)
        self._deadlines.clear()
        self._timers.clear()
        self.listen.clear()
        self.catch_up.clear()

    def _expire(self) -> None:
        """Complete the probes that have timed out, after reading the frames that are queued.

        Unread frames postpone that at most `LONGEST_BACKLOG` times. The count starts again only
        once the queues are empty, so a lasting flood does not delay each later timeout too.
        """
        now = self._reactor.seconds()
        emptied = [read() for read in self.catch_up]
        if not all(emptied) and self._postponed < LONGEST_BACKLOG:
            self._postponed += 1
            self._timers.start(0, self._expire)
            return
        if all(emptied):
            self._postponed = 0
        while self._deadlines:
            deadline, key, answered = self._deadlines[0]
            if deadline > now:
                self._timers.by(deadline, self._expire)
                return
            self._deadlines.popleft()
            if not answered.called:
                self._forget(key, answered)
                answered.callback(None)

    def _end(self, key: _Query, waiting: list[Deferred[str | None]], mac: str | None) -> None:
        for answered in list(waiting):
            self._forget(key, answered)
            answered.callback(mac)

    def _forget(self, key: _Query, answered: Deferred[str | None]) -> None:
        waiting = self._waiting[key]
        waiting.remove(answered)
        if not waiting:
            del self._waiting[key]
            if not self._waiting:
                self._listen(listening=False)

    def _listen(self, listening: bool) -> None:
        for listen in self.listen:
            listen(listening)


class _ReplyReader(Reader):
    """A socket that can carry replies to probes.

    :param asked: the probes, to which it passes what it receives.
    """

    def __init__(self, reactor: Any, sock: Sock, asked: PendingProbes) -> None:
        self._probes = asked
        self._emptied = True
        asked.catch_up.append(self._catch_up)
        super().__init__(reactor, sock)

    def read(self) -> None:
        """Read up to `READ` queued frames."""
        self._emptied = False
        for _ in range(READ):
            try:
                data, ancillary, _, sender = self.sock.recvmsg(SIZE, SIZE)
            except BlockingIOError:
                self._emptied = True
                return
            self._received(data, ancillary, sender)

    def _catch_up(self) -> bool:
        """Read the queued frames before a probe times out; return whether none is left."""
        self.doRead()
        return self._emptied

    def _received(self, data: bytes, ancillary: list[Any], sender: Any) -> None:
        raise NotImplementedError


class ArpReader(_ReplyReader):
    """Reads all ARP frames while a probe is pending, and otherwise those of watched addresses."""

    def __init__(self, reactor: Any, sock: Sock, asked: PendingProbes) -> None:
        def listen(listening: bool) -> None:
            probes = asked.requested is not None
            with_tokens = asked.token_heard is not None
            listen_to_arp(sock, listening, asked.ranges, probes=probes, tokens=with_tokens)

        asked.listen.append(listen)
        listen(listening=False)
        super().__init__(reactor, sock, asked)

    def _received(self, data: bytes, ancillary: list[Any], sender: Any) -> None:
        if len(data) < ARP.size:
            return
        interface = sender[0]  # the address of a packet socket begins with the interface name
        *_, operation, mac, _sender_ip, _target_mac, target = ARP.unpack_from(data)
        broadcast = data.startswith(frames.BROADCAST)
        claim = read_arp(data)
        if claim is not None:
            _, sender_ip = claim
            # A gratuitous reply names its sender as the target too.
            reply = operation == frames.REPLY and target != sender_ip
            self._probes.hear(interface, mac, sender_ip, reply=reply)
            if broadcast:
                self._probes.overhear(interface, target, claimed=False)
        if self._probes.requested and broadcast and operation == frames.REQUEST:
            self._probes.requested(interface, mac, target)
        if self._probes.token_heard and (token := tokens.in_arp(data)):
            self._probes.token_heard(interface, format_ip(socket.AF_INET, target), token)


class AdvertisementReader(_ReplyReader):
    """Reads neighbour advertisements while a probe is pending or an IPv6 address is watched."""

    def __init__(
        self, reactor: Any, sock: Sock, asked: PendingProbes, names: Callable[[int], str | None]
    ) -> None:
        self._names = names

        def listen(listening: bool) -> None:
            with_tokens = asked.watches_ipv6 and asked.token_heard is not None
            requests = with_tokens or asked.requested is not None
            listen_to_advertisements(sock, listening or asked.watches_ipv6, solicitations=requests)

        asked.listen.append(listen)
        listen(listening=False)
        super().__init__(reactor, sock, asked)

    def _received(self, data: bytes, ancillary: list[Any], sender: Any) -> None:
        control_messages = {kind: value for _, kind, value in ancillary}
        packet_info = control_messages.get(PACKET_INFO, b"")
        if len(packet_info) != PLACE.size:
            return
        (number,) = PLACE.unpack(packet_info)
        interface = self._names(number)
        is_from_neighbour = control_messages.get(HOP_LIMIT) == struct.pack("=i", LINK_LOCAL_HOPS)
        if interface is None or not is_from_neighbour:
            return
        if claim := read_advertisement(data):
            _, _, _, flags, _ = ADVERTISEMENT.unpack_from(data)
            self._probes.hear(interface, *claim, reply=bool(flags & frames.SOLICITED))
        request = read_solicitation(data)
        # The packet info begins with the destination, which tells multicast from unicast.
        if request and self._probes.requested and packet_info.startswith(frames.SOLICITED_NODE):
            self._probes.requested(interface, *request)
        if self._probes.token_heard and (token := tokens.in_discovery(data)):
            _, _, _, _, target = ADVERTISEMENT.unpack_from(data)
            self._probes.token_heard(interface, format_ip(socket.AF_INET6, target), token)


class AdvertisementFrameReader(_ReplyReader):
    """Reads the replies to probes from an interface that has no usable link-local address.

    Their destination is not an address of this host, so they never reach the ICMPv6 socket.

    :param receives: returns whether an interface has an IP, so that the ICMPv6 socket gets a reply.
    """

    def __init__(
        self, reactor: Any, sock: Sock, asked: PendingProbes, receives: Callable[[str, str], bool]
    ) -> None:
        self._receives = receives
        super().__init__(reactor, sock, asked)

    def _received(self, data: bytes, ancillary: list[Any], sender: Any) -> None:
        interface, _protocol, packet_type, *_ = sender
        claim = read_advertisement(data[IPV6.size :])
        if claim is None or packet_type != socket.PACKET_HOST:
            return
        next_header, hops, destination = IPV6.unpack_from(data)
        is_heard_anyway = self._receives(interface, format_ip(socket.AF_INET6, destination))
        if (next_header, hops) == (frames.ICMPV6, LINK_LOCAL_HOPS) and not is_heard_anyway:
            _, _, _, flags, _ = ADVERTISEMENT.unpack_from(data, IPV6.size)
            self._probes.hear(interface, *claim, reply=bool(flags & frames.SOLICITED))
