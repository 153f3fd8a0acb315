"""Answers ARP and neighbour solicitations for VIPs that are on no Ethernet interface.

The kernel answers for an address on another interface only with `arp_ignore` 0, never for IPv6, and
never with a virtual MAC.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Mapping
from contextlib import ExitStack, suppress

from flip.kernel.arp_ndp import frames
from flip.kernel.arp_ndp.announcement import forwards
from flip.kernel.arp_ndp.probe import ADVERTISEMENT, ARP, LINK_LOCAL_HOPS, READ, SIZE, read_arp
from flip.kernel.sockets import HostSockets, listen_to_arp

SOL_PACKET = 263
ADD_MEMBERSHIP = 1  # PACKET_ADD_MEMBERSHIP
UNICAST = 3  # PACKET_MR_UNICAST
MEMBERSHIP = struct.Struct("=iHH8s")  # packet_mreq: interface, type, length, MAC address
PLACE = struct.Struct("=16sI")  # in6_pktinfo and ipv6_mreq: an address and an interface index
_MOST_READS = READ  # frames per socket in one call
_FRAME_SIZE = SIZE  # bytes to read of a frame; enough for all the fields that matter
_ANCILLARY_SIZE = SIZE  # bytes for the `PLACE` that comes with a solicitation
_IPV4_SIZE = 4  # bytes of a packed address
_IPV6_SIZE = 16


class NeighbourResponder:
    """Replies to the neighbours whenever `answer` is called.

    :param macs: the MAC address to reply with, by interface name and packed IP address.
    :param cleanup: closes the sockets.
    :ivar socks: the sockets that become readable when there may be a question.
    :raises OSError: a socket cannot be opened.
    """

    def __init__(self, macs: Mapping[tuple[str, bytes], bytes], cleanup: ExitStack) -> None:
        self._macs = macs
        interfaces = {name for name, _ in macs}
        numbers = {name: socket.if_nametoindex(name) for name in interfaces}
        self._names = {number: name for name, number in numbers.items()}
        self._arp = cleanup.enter_context(HostSockets().arp())
        listen_to_arp(self._arp, listening=True)
        self.socks = [self._arp]
        # Without this, a network card would drop the frames for a virtual MAC with its macvlan.
        for name, mac in {(name, mac) for (name, _), mac in macs.items()}:
            membership = MEMBERSHIP.pack(numbers[name], UNICAST, len(mac), mac)
            self._arp.setsockopt(SOL_PACKET, ADD_MEMBERSHIP, membership)
        # The multicast groups to which the solicitations for the IPv6 addresses are sent.
        groups = {
            PLACE.pack(frames.SOLICITED_NODE + ip[-3:], numbers[name])
            for name, ip in macs
            if len(ip) == _IPV6_SIZE
        }
        if groups:
            sock = socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6)
            self.socks.append(cleanup.enter_context(sock))
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS, LINK_LOCAL_HOPS)
            for group in groups:
                sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group)

    def answer(self) -> None:
        """Reply to the queued questions."""
        for sock in self.socks:
            with suppress(OSError):  # nothing is queued, or a reply is lost and asked for again
                for _ in range(_MOST_READS):  # limited, so that a flood cannot stall the command
                    if sock is self._arp:
                        self._answer_arp()
                    else:
                        self._answer_solicitation(sock)

    def announce(self) -> None:
        """Announce every address once."""
        for (name, ip), mac in self._macs.items():
            if len(ip) == _IPV4_SIZE:
                frame = frames.gratuitous_request(mac, ip)
            else:
                is_router = forwards(name)
                frame = frames.unsolicited_advertisement(mac, ip, is_router)
            with suppress(OSError):  # the next daemon announces it too
                self._arp.sendto(frame, (name, 0))

    def _answer_arp(self) -> None:
        frame, (name, *_) = self._arp.recvfrom(_FRAME_SIZE)
        if read_arp(frame) is None:  # it is malformed
            return
        # An ARP packet ends with its operation, the sender's MAC and IP, and the target's.
        *_formats, operation, asker_mac, asker_ip, _target_mac, ip = ARP.unpack_from(frame)
        mac = self._macs.get((name, ip))
        is_question = operation == frames.REQUEST and asker_ip != ip  # not an announcement
        if mac is not None and is_question:
            reply = frames.arp(
                frames.REPLY,
                mac=mac,
                sender=ip,
                target_mac=asker_mac,
                target=asker_ip,
                broadcast=asker_mac,  # the frame's destination: only the host that has asked
            )
            self._arp.sendto(reply, (name, 0))

    def _answer_solicitation(self, sock: socket.socket) -> None:
        message, ancillary, _, (asker, *_) = sock.recvmsg(_FRAME_SIZE, _ANCILLARY_SIZE)
        # The source :: marks duplicate address detection, which gets no reply.
        if len(message) < ADVERTISEMENT.size or not ancillary or asker == "::":
            return
        kind, _, _, _, ip = ADVERTISEMENT.unpack_from(message)  # a solicitation has the same layout
        _, _, packet_info = ancillary[0]
        _, number = PLACE.unpack(packet_info)
        name = self._names.get(number, "")
        mac = self._macs.get((name, ip))
        if mac is not None and kind == frames.NEIGHBOUR_SOLICITATION:
            flags = frames.SOLICITED | frames.OVERRIDE | (frames.ROUTER if forwards(name) else 0)
            code = checksum = 0  # the kernel fills in the checksum
            reply = ADVERTISEMENT.pack(frames.NEIGHBOUR_ADVERTISEMENT, code, checksum, flags, ip)
            # Send on the same interface, from an address that the kernel chooses.
            place = socket.IPPROTO_IPV6, socket.IPV6_PKTINFO, PLACE.pack(bytes(_IPV6_SIZE), number)
            option = bytes((frames.TARGET_LINK_LAYER, 1)) + mac  # its length is 1 unit of 8 bytes
            destination = (asker, 0, 0, number)  # address, port, flow label and scope
            sock.sendmsg([reply + option], [place], 0, destination)
