"""Announcements and probes, on fake sockets."""

from __future__ import annotations

import errno
import socket
import struct

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_length,
    string_contains_in_order,
)
from hypothesis import example, given
from hypothesis import strategies as st
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.base.socket_filters import SO_ATTACH_FILTER
from flip.base.time_slicer import SLICE
from flip.errors import AddressError
from flip.kernel import cooked_socket
from flip.kernel.arp_ndp import announcement, frames, probe, tokens
from flip.kernel.interface import AddAddress, Address, AnnouncementKind, Assigned
from flip.kernel.linux import PROBE_LIMIT
from flip.kernel.sockets import ICMPV6_FILTER
from tests.support.matchers import contains_exactly, not_
from tests.support.samples import examples
from tests.support.sockets import FakeSocket
from tests.unit.kernel.scripted import MACS, NO_ARP, RUNNING, UP, Harness, Interface

ADDRESS = Address("eth0", "192.0.2.7", 32)
ADDRESS6 = Address("eth0", "2001:db8::7", 128)
OWN, OWN6 = (socket.inet_pton(f, ip) for f, ip in ((2, "192.0.2.7"), (10, "2001:db8::7")))
GATEWAY, GATEWAY6 = b"\xc0\0\2\xfe", bytes.fromhex("fe8000000000000000000000000000fe")
MAC, OTHER_MAC = MACS["eth0"], bytes.fromhex("02aabbccddee")
DERIVED = tokens.derived_link_local(MAC)


class NeighboursTestCase(SynchronousTestCase):
    """A started `LinuxKernel`, on a host with a gateway on eth0."""

    def setUp(self) -> None:
        gateways = {"eth0": ([GATEWAY], [GATEWAY6])}
        for at, name in enumerate(("gateways4", "gateways6")):
            self.patch(announcement, name, lambda i, at=at: gateways.get(i, ([], []))[at])
        self.patch(announcement, "forwards", lambda interface: interface == "eth1")
        self.harness = Harness()
        self.host, self.kernel = self.harness.host, self.harness.kernel
        self.successResultOf(self.kernel.start())
        self.packets = self.host.sock("packets")
        self.addCleanup(self.finish)

    def finish(self) -> None:
        """Stop the kernel layer, and check that no timer is left."""
        self.kernel.stop()
        self.harness.advance()
        assert_that(self.harness.reactor.getDelayedCalls(), empty())

    def sent(self) -> list[tuple[str, bytes]]:
        """Return the interface and the bytes of each sent frame."""
        return [(interface, frame) for frame, (interface, _) in self.packets.sent]


class GatewaysTests(SynchronousTestCase):
    """The gateways of interfaces."""

    def test_gateways_are_cached_briefly(self) -> None:
        read: list[str] = []

        def gateways(interface: str) -> list[bytes]:
            read.append(interface)
            return [GATEWAY]

        self.patch(announcement, "gateways4", gateways)
        clock = Clock()
        known = announcement.Gateways(clock.seconds)
        for interface in ("eth0", "eth0", "eth1", "eth0"):
            assert_that(known.of(interface, 4), equal_to(([GATEWAY], False)))
        assert_that(read, equal_to(["eth0", "eth1"]))
        clock.advance(announcement.MOMENT)
        known.of("eth0", 4)
        assert_that(read, equal_to(["eth0", "eth1", "eth0"]))


class AnnounceTests(NeighboursTestCase):
    """Announcements."""

    def announce(self, *addresses: Address) -> list[tuple[str, bytes]]:
        """Announce addresses without waiting, and return the sent frames."""
        self.successResultOf(self.kernel.announce(addresses))
        return self.sent()

    def test_ipv4_sends_gratuitous_arp_and_a_request_to_the_gateway(self) -> None:
        expected = [
            ("eth0", frames.gratuitous_request(MAC, OWN)),
            ("eth0", frames.gratuitous_reply(MAC, OWN)),
            ("eth0", frames.request_to(MAC, OWN, GATEWAY)),
        ]
        assert_that(self.announce(ADDRESS), equal_to(expected))

    def test_ipv6_sends_an_advertisement_and_solicits_the_gateway(self) -> None:
        """A forwarding interface sets the router flag."""
        expected = [
            ("eth0", frames.unsolicited_advertisement(MAC, OWN6, False)),
            ("eth1", frames.unsolicited_advertisement(MACS["eth1"], OWN6, True)),
            ("eth0", frames.solicitation_to(MAC, OWN6, GATEWAY6)),
        ]
        other = ADDRESS6._replace(interface="eth1")
        assert_that(self.announce(ADDRESS6, other), equal_to(expected))

    def test_frames_are_sent_kind_by_kind(self) -> None:
        other = ADDRESS._replace(ip="192.0.2.8")
        self.successResultOf(self.kernel.announce([ADDRESS, other], AnnouncementKind.REPLY))
        own = (OWN, bytes((192, 0, 2, 8)))
        replies = [("eth0", frames.gratuitous_reply(MAC, one)) for one in own]
        assert_that(self.sent(), equal_to(replies))
        self.packets.sent.clear()
        requests = [("eth0", frames.gratuitous_request(MAC, one)) for one in own]
        assert_that(self.announce(ADDRESS, other)[:4], equal_to(requests + replies))

    def test_infiniband_frames_use_the_cooked_socket(self) -> None:
        """The kernel builds the header, because hardware addresses have 20 bytes."""
        sent: list[tuple[str, bytes, int]] = []

        def send(sock: int, name: str, to: bytes, ethertype: int, payload: bytes) -> None:
            sent.append((name, to, ethertype))

        self.patch(cooked_socket, "send", send)
        mac, broadcast = (
            bytes(range(20)),
            bytes.fromhex("00ffffffff12401bffff" + "00" * 6) + b"\xff" * 4,
        )
        self.host.set_link(2, Interface("eth0", hardware=32, mac=mac, broadcast=broadcast))
        self.harness.advance()
        group = bytes.fromhex("00ffffffff12601bffff") + bytes(9) + b"\1"
        assert_that(self.announce(ADDRESS, ADDRESS6), empty())
        assert_that(
            sent[:3],
            equal_to(
                [("eth0", broadcast, 0x0806), ("eth0", group, 0x86DD), ("eth0", broadcast, 0x0806)]
            ),
        )
        assert_that(self.successResultOf(self.kernel.probe(ADDRESS)), equal_to(None))

    def test_nothing_is_announced_on_links_without_neighbours(self) -> None:
        self.host.set_link(2, Interface("eth0", UP | RUNNING | NO_ARP))
        self.host.set_link(3, Interface("eth1", UP))
        self.harness.advance()
        addresses = [ADDRESS._replace(interface=name) for name in ("lo", "eth0", "eth1", "eth7")]
        assert_that(self.announce(*addresses), empty())

    def test_frames_are_retried_in_order_after_a_full_queue(self) -> None:
        full = [OSError(errno.ENOBUFS, "full"), OSError(errno.EAGAIN, "not now")]
        for refused in ([], full[:1], full, full * 3):
            self.packets.sent.clear()
            self.packets.refusals.extend(refused)
            announced = self.kernel.announce([ADDRESS, ADDRESS6])
            self.assertEqual(announced.called, not refused)
            for _ in refused:
                self.harness.advance(0.005)
            self.successResultOf(announced)
            kinds = [frame[12:14].hex() for _, frame in self.sent()]
            assert_that(kinds, equal_to(["0806", "86dd", "0806", "0806", "86dd"]))

    def test_queue_that_stays_full_fails_with_the_interface_name(self) -> None:
        self.packets.refusals.extend(OSError(errno.ENOBUFS, "full") for _ in range(10_000))
        announced = self.kernel.announce([ADDRESS])
        for _ in range(120):
            self.harness.advance(0.01)
        failure = self.failureResultOf(announced, AddressError)
        assert_that(str(failure.value), string_contains_in_order("eth0", "queue", "1.0 s"))

    def test_blocked_interface_does_not_hold_up_others(self) -> None:

        def sent_to(sock: FakeSocket, data: bytes) -> None:
            if sock.sent[-1][1][0] == "eth0":
                sock.sent.pop()
                raise OSError(errno.ENOBUFS, "full")

        self.packets.sent_to = sent_to
        announced = self.kernel.announce([ADDRESS, ADDRESS._replace(interface="eth1"), ADDRESS6])
        for _ in range(120):
            self.harness.advance(0.01)
        failure = self.failureResultOf(announced, AddressError)
        assert_that(str(failure.value), string_contains_in_order("eth0", "queue", "1.0 s"))
        assert_that([name for name, _ in self.sent()], equal_to(["eth1", "eth1"]))

    def test_frame_for_a_vanishing_link_is_skipped(self) -> None:
        for number in (errno.ENETDOWN, errno.ENODEV, errno.ENXIO):
            self.packets.sent.clear()
            self.packets.refusals.append(OSError(number, "gone"))
            assert_that(self.announce(ADDRESS), has_length(2))

    def test_other_errors_fail_the_announcement(self) -> None:
        self.packets.refusals.append(OSError(errno.EPERM, "Operation not permitted"))
        failure = self.failureResultOf(self.kernel.announce([ADDRESS]), AddressError)
        assert_that(failure.value.errno, equal_to(errno.EPERM))
        bad = self.kernel.announce([Address("eth0", "192.0.2", 32)])
        assert_that(
            str(self.failureResultOf(bad, AddressError).value),
            contains_string("not a valid IP address"),
        )

    def test_announcement_fails_after_stop(self) -> None:
        self.kernel.stop()
        self.failureResultOf(self.kernel.announce([ADDRESS]), AddressError)

    def test_many_announcements_do_not_block_the_reactor(self) -> None:
        self.packets.sent_to = lambda sock, data: self.harness.pass_time(0.0001)
        announced, _, longest = self.harness.run_timed(
            lambda: self.kernel.announce([ADDRESS] * 1000)
        )
        self.successResultOf(announced)
        assert_that(self.packets.sent, has_length(3000))
        assert_that(longest < 0.01, f"{longest} s in one turn")

    def test_announcement_does_not_wait_for_the_next_iteration_after_slow_changes(self) -> None:
        """That iteration decides on the next batch first, while these addresses are unreachable."""
        self.harness.advance()
        self.harness.host.working = lambda: self.harness.pass_time(2 * SLICE)
        self.successResultOf(self.kernel.apply([AddAddress(ADDRESS)]))
        self.successResultOf(self.kernel.announce([ADDRESS]))


def arp(mac: bytes, sender: bytes, operation: int = frames.REPLY) -> bytes:
    """Return an ARP frame in which `mac` claims the address `sender`."""
    return frames.arp(operation, mac, sender, MAC, OWN)


def advertisement(mac: bytes, target: bytes, option: int = frames.TARGET_LINK_LAYER) -> bytes:
    """Return a neighbour advertisement as a raw socket delivers it."""
    head = struct.pack("!BBHI", frames.NEIGHBOUR_ADVERTISEMENT, 0, 0, frames.OVERRIDE)
    return head + target + bytes((option, 1)) + mac


def listens(sock: FakeSocket) -> bool:
    """Return whether the socket's filter accepts any packets."""
    program = sock.options.get((socket.SOL_SOCKET, SO_ATTACH_FILTER))
    if program is not None:
        return struct.unpack_from("@H", program)[0] > 1
    # `HostSockets` opens them with a filter that blocks everything.
    nothing = b"\xff" * 32
    return sock.options.get((socket.IPPROTO_ICMPV6, ICMPV6_FILTER), nothing) != nothing


class ProbeTests(NeighboursTestCase):
    """Probes."""

    def setUp(self) -> None:
        super().setUp()
        self.arp, self.nd = self.host.sock("arp"), self.host.sock("advertisements")

    def hear_arp(self, frame: bytes, interface: str = "eth0") -> None:
        """Deliver an ARP frame."""
        self.arp.queue.append((frame, ([], 0, (interface, 0x0806, 0, 1, frame[6:12]))))
        self.harness.advance()

    def hear_nd(
        self, message: bytes, number: int = 2, hops: int = 255, to: bytes = bytes(16)
    ) -> None:
        """Deliver a neighbour discovery message."""
        ancillary = [
            (socket.IPPROTO_IPV6, 50, to + struct.pack("=I", number)),
            (socket.IPPROTO_IPV6, 52, struct.pack("=i", hops)),
        ]
        self.nd.queue.append((message, (ancillary, 0, ("fe80::1", 0, 0, number))))
        self.harness.advance()

    def pending_probe(self, address: Address = ADDRESS) -> Deferred[str | None]:
        """Start a probe, and check that it has no result yet."""
        answered = self.kernel.probe(address)
        self.assertNoResult(answered)
        return answered

    def test_token_is_read_only_from_the_frames_that_carry_one(self) -> None:
        heard = []
        token = bytes(range(18))
        self.kernel.hear_tokens(lambda *found: heard.append(found))
        self.kernel.announce([ADDRESS, ADDRESS6])
        for address in (ADDRESS, ADDRESS6):
            for claim in (False, True):
                self.kernel.send_token(address, token, claim=claim)
        self.harness.advance()
        for _, frame in self.sent():
            if int.from_bytes(frame[12:14], "big") == frames.ETHERTYPE_ARP:
                self.hear_arp(frame + bytes(18))
            else:
                self.assertNotEqual(frame[22:38], bytes(16), "the reply would go to all nodes")
                self.hear_nd(frame[54:])
        ips = [ADDRESS.ip, ADDRESS.ip, ADDRESS6.ip, ADDRESS6.ip]
        assert_that(heard, equal_to([("eth0", ip, token) for ip in ips]))

    def test_ipv4_probe_has_no_sender_address(self) -> None:
        """Such a request does not change any neighbour's cache."""
        self.pending_probe()
        expected = "ffffffffffff" + MAC.hex() + "080600010800060400 01" + MAC.hex() + "00000000"
        expected += "000000000000" + OWN.hex()
        assert_that(self.sent(), equal_to([("eth0", bytes.fromhex(expected.replace(" ", "")))]))
        self.harness.advance(PROBE_LIMIT)

    def test_ipv6_probe_has_a_link_local_source(self) -> None:
        """The reply to the unspecified address would go to all nodes."""
        self.pending_probe(ADDRESS6)
        ((_, frame),) = self.sent()
        assert_that(frame[:14].hex(), equal_to("3333ff000007" + MAC.hex() + "86dd"))
        assert_that(frame[14:22].hex(), equal_to("6c00000000203aff"))
        addresses = DERIVED.hex() + "ff0200000000000000000001ff000007"
        assert_that(frame[22:54].hex(), equal_to(addresses))
        message = "870000000000" + OWN6.hex() + "0101" + MAC.hex()
        assert_that(frame[54:56].hex() + frame[58:].hex(), equal_to(message))
        pseudo = frame[22:54] + struct.pack("!II", 32, 58)
        assert_that(frames.checksum(pseudo + frame[54:]), equal_to(0))
        self.harness.advance(PROBE_LIMIT)

    def test_ipv6_probe_comes_from_the_hosts_own_address_and_never_from_a_vip(self) -> None:
        self.kernel.expect_vips({"fe80::1"})
        for ip in ("fe80::1", "fe80::fe"):
            self.kernel.apply([AddAddress(Address("eth0", ip, 64), marked=False)])
            self.harness.advance()
        self.pending_probe(ADDRESS6)
        ((_, frame),) = self.sent()
        assert_that(frame[22:38], equal_to(GATEWAY6))
        assert_that(self.host.opened.get("advertisement_frames", []), empty())
        self.harness.advance(PROBE_LIMIT)

    def test_ipv6_probe_does_not_come_from_an_address_that_failed_detection(self) -> None:
        failed = {Address("eth0", "fe80::fe", 64): Assigned(None, None, False, False)}
        source = tokens.link_local_source(self.kernel.links()["eth0"], failed)
        assert_that(source, equal_to(DERIVED))

    def test_ipv6_probe_opens_no_socket_after_the_stop(self) -> None:
        self.kernel.stop()
        self.kernel.probe(ADDRESS6).addErrback(lambda failure: failure.trap(AddressError))
        self.harness.advance(PROBE_LIMIT)
        assert_that(self.host.opened.get("advertisement_frames", []), empty())

    def test_frame_counts_only_as_a_neighbours_reply_that_icmpv6_misses(self) -> None:
        def hear(to=DERIVED, hops=255, kind=socket.PACKET_HOST, protocol=frames.ICMPV6):
            frame = bytearray(frames.discovery(OTHER_MAC, OWN6, to, advertisement(OTHER_MAC, OWN6)))
            frame[20:22] = protocol, hops
            sender = ("eth0", frames.ETHERTYPE_IPV6, kind, 1, OTHER_MAC)
            self.host.sock("advertisement_frames").queue.append((bytes(frame), ([], 0, sender)))
            self.harness.advance()

        self.kernel.apply([AddAddress(ADDRESS6)])
        self.harness.advance()
        answered = self.pending_probe(ADDRESS6)
        self.pending_probe(ADDRESS6)
        assert_that(self.host.opened["advertisement_frames"], has_length(1))
        hear(hops=254)
        hear(protocol=socket.IPPROTO_UDP)
        hear(kind=socket.PACKET_OTHERHOST)
        hear(to=OWN6)
        self.assertNoResult(answered)
        hear()
        assert_that(self.successResultOf(answered), equal_to(OTHER_MAC.hex(":")))

    def test_probe_returns_the_mac_of_a_host_that_claims_the_address(self) -> None:
        for operation in (frames.REPLY, frames.REQUEST):
            answered = self.pending_probe()
            self.hear_arp(arp(OTHER_MAC, OWN, operation))
            assert_that(self.successResultOf(answered), equal_to("02:aa:bb:cc:dd:ee"))
        answered = self.pending_probe(ADDRESS6)
        self.hear_nd(advertisement(OTHER_MAC, OWN6))
        assert_that(self.successResultOf(answered), equal_to("02:aa:bb:cc:dd:ee"))

    def test_unread_replies_are_not_taken_for_silence(self) -> None:
        answered = self.pending_probe()
        for ip in (*[GATEWAY] * 3 * probe.READ, OWN):
            self.arp.queue.append((arp(OTHER_MAC, ip), ([], 0, ("eth0",))))
        self.harness.advance(PROBE_LIMIT)
        assert_that(self.successResultOf(answered), equal_to(OTHER_MAC.hex(":")))

    def test_flood_of_frames_does_not_prevent_a_timeout(self) -> None:
        answered = self.pending_probe()
        self.arp.queue += [(b"", ([], 0, ("eth0",)))] * probe.READ * 2 * probe.LONGEST_BACKLOG
        self.harness.reactor.advance(PROBE_LIMIT)
        assert_that((self.successResultOf(answered), bool(self.arp.queue)), equal_to((None, True)))

    def test_timeout_begins_when_the_probe_has_been_sent(self) -> None:
        self.packets.refusals += [OSError(errno.ENOBUFS, "full")] * 2
        answered = self.pending_probe()
        self.harness.advance(PROBE_LIMIT)
        self.harness.advance(PROBE_LIMIT)
        assert_that(self.sent(), has_length(1))
        self.assertNoResult(answered)
        self.harness.advance(PROBE_LIMIT)
        assert_that(self.successResultOf(answered), equal_to(None))

    def test_resolve_accepts_only_a_reply(self) -> None:
        """Only a reply counts, although a conflict probe meanwhile accepts an announcement."""
        probed = self.pending_probe()
        four = self.kernel.resolve(ADDRESS, "192.0.2.9")
        six = self.kernel.resolve(ADDRESS6, "fe80::9")
        self.hear_arp(frames.gratuitous_request(OTHER_MAC, OWN))
        self.hear_arp(frames.gratuitous_reply(OTHER_MAC, OWN))
        self.hear_arp(frames.request_to(OTHER_MAC, OWN, GATEWAY))
        self.hear_nd(advertisement(OTHER_MAC, OWN6))
        self.successResultOf(probed)
        self.assertNoResult(four)
        self.assertNoResult(six)
        self.hear_arp(frames.arp(frames.REPLY, OTHER_MAC, OWN, MAC, GATEWAY))
        solicited = bytearray(advertisement(OTHER_MAC, OWN6))
        solicited[4] |= frames.SOLICITED >> 24
        self.hear_nd(bytes(solicited))
        assert_that(set(map(self.successResultOf, (four, six))), equal_to({OTHER_MAC.hex(":")}))

    def test_broadcast_and_multicast_requests_are_reported(self) -> None:
        heard: list[tuple[str, bytes, bytes]] = []
        self.kernel.hear_requests(lambda *request: heard.append(request))
        assert_that(listens(self.nd))
        request = frames.request_to(OTHER_MAC, bytes(4), OWN)
        solicitation = frames.solicitation_to(OTHER_MAC, GATEWAY6, OWN6)
        for _ in range(2):
            self.hear_arp(request)
            self.hear_arp(MAC + request[6:])
            self.hear_arp(frames.gratuitous_reply(OTHER_MAC, GATEWAY))
            self.hear_nd(solicitation[54:], to=solicitation[38:54])
            self.hear_nd(solicitation[54:], to=OWN6)
            self.kernel.hear_requests(None)
        assert_that(heard, equal_to([("eth0", OTHER_MAC, OWN), ("eth0", OTHER_MAC, OWN6)]))
        assert_that(not listens(self.nd))

    def test_unanswered_probe_returns_none_at_the_time_limit(self) -> None:
        answered = self.pending_probe()
        self.harness.advance(PROBE_LIMIT - 0.001)
        self.assertNoResult(answered)
        self.harness.advance(0.001)
        assert_that(self.successResultOf(answered), equal_to(None))
        self.hear_arp(arp(OTHER_MAC, OWN))  # too late

    def test_own_and_unrelated_packets_do_not_answer_a_probe(self) -> None:
        answered, answered6 = self.pending_probe(), self.pending_probe(ADDRESS6)
        self.hear_arp(arp(MACS["eth1"], OWN))
        self.hear_arp(arp(OTHER_MAC, GATEWAY))
        self.hear_arp(arp(OTHER_MAC, OWN), "eth1")
        self.hear_arp(frames.arp(frames.REQUEST, OTHER_MAC, bytes(4), bytes(6), OWN))
        self.hear_nd(advertisement(MACS["eth1"], OWN6))
        self.hear_nd(advertisement(OTHER_MAC, GATEWAY6))
        self.hear_nd(advertisement(OTHER_MAC, OWN6), number=3)
        self.hear_nd(advertisement(OTHER_MAC, OWN6), number=77)
        self.hear_nd(advertisement(OTHER_MAC, OWN6), hops=254)
        self.hear_nd(advertisement(OTHER_MAC, OWN6, option=1))
        self.assertNoResult(answered)
        self.assertNoResult(answered6)
        self.harness.advance(PROBE_LIMIT)
        assert_that(self.successResultOf(answered), equal_to(None))
        assert_that(self.successResultOf(answered6), equal_to(None))

    def test_concurrent_probes_each_get_their_own_result(self) -> None:
        addresses = [Address("eth0", f"10.0.{n}.1", 32) for n in range(200)]
        probes = [self.kernel.probe(address) for address in addresses]
        again = self.kernel.probe(addresses[3])
        for n in range(0, 200, 2):
            self.hear_arp(arp(OTHER_MAC, bytes((10, 0, n, 1))))
        self.hear_arp(arp(OTHER_MAC, bytes((10, 0, 3, 1))))
        self.harness.advance(PROBE_LIMIT)
        found = [n for n, result in enumerate(map(self.successResultOf, probes)) if result]
        assert_that(found, equal_to(sorted({*range(0, 200, 2), 3})))
        assert_that(self.successResultOf(again), equal_to("02:aa:bb:cc:dd:ee"))

    def test_sockets_accept_packets_only_while_a_probe_is_pending(self) -> None:
        sockets: list[FakeSocket] = [self.arp, self.nd]
        assert_that([listens(sock) for sock in sockets], equal_to([False, False]))
        first, _second = self.pending_probe(), self.pending_probe(ADDRESS6)
        assert_that([listens(sock) for sock in sockets], equal_to([True, True]))
        self.hear_arp(arp(OTHER_MAC, OWN))
        self.successResultOf(first)
        assert_that([listens(sock) for sock in sockets], equal_to([True, True]))
        self.harness.advance(PROBE_LIMIT)
        assert_that([listens(sock) for sock in sockets], equal_to([False, False]))

    def test_probe_returns_none_at_once_on_links_without_neighbours(self) -> None:
        self.host.set_link(3, Interface("eth1", UP))
        self.harness.advance()
        for name in ("lo", "eth1", "eth7"):
            answered = self.kernel.probe(ADDRESS._replace(interface=name))
            assert_that(self.successResultOf(answered), equal_to(None))
        assert_that(self.sent(), empty())

    def test_send_error_fails_the_probe_and_stops_listening(self) -> None:
        self.packets.refusals.append(OSError(errno.EPERM, "Operation not permitted"))
        self.failureResultOf(self.kernel.probe(ADDRESS), AddressError)
        assert_that(listens(self.arp), equal_to(False))
        bad = self.kernel.probe(Address("eth0", "192.0.2", 32))
        self.failureResultOf(bad, AddressError)

    def test_cancelled_probe_stops_listening(self) -> None:
        answered = self.pending_probe()
        answered.cancel()
        self.failureResultOf(answered, CancelledError)
        assert_that(listens(self.arp), equal_to(False))

    def test_probes_work_after_a_failed_start(self) -> None:
        harness = Harness()
        harness.host.unopenable["notifications"] = OSError(errno.ENOMEM, "Cannot allocate memory")
        self.failureResultOf(harness.kernel.start(), AddressError)
        del harness.host.unopenable["notifications"]
        self.successResultOf(harness.kernel.start())
        answered = harness.kernel.probe(ADDRESS)
        self.assertNoResult(answered)
        assert_that(listens(harness.host.sock("arp")), equal_to(True))
        harness.kernel.stop()

    def test_stop_ends_pending_probes_with_none(self) -> None:
        answered = self.pending_probe()
        self.kernel.stop()
        assert_that(self.successResultOf(answered), equal_to(None))


class ParseTests(SynchronousTestCase):
    """Parsing packets from other hosts."""

    def test_only_complete_ethernet_ipv4_arp_is_parsed(self) -> None:
        frame = arp(OTHER_MAC, OWN)
        assert_that(probe.read_arp(frame + bytes(18)), equal_to((OTHER_MAC, OWN)))
        assert_that(probe.read_arp(frame[:-1]), equal_to(None))
        for at in (15, 17, 18, 19):
            damaged = bytearray(frame)
            damaged[at] ^= 1
            assert_that(probe.read_arp(bytes(damaged)), equal_to(None))

    def test_advertisement_yields_target_and_mac_in_any_option_order(self) -> None:
        message = advertisement(OTHER_MAC, OWN6)
        assert_that(probe.read_advertisement(message), equal_to((OTHER_MAC, OWN6)))
        moved = message[:24] + bytes((14, 2)) + bytes(14) + message[24:]
        assert_that(probe.read_advertisement(moved), equal_to((OTHER_MAC, OWN6)))
        for broken in (message[:-1], b"\x87" + message[1:], message[:25] + b"\0" + message[26:]):
            assert_that(probe.read_advertisement(broken), equal_to(None))

    @examples(500)
    @given(st.binary(max_size=120))
    @example(advertisement(OTHER_MAC, OWN6)[:24] + b"\2\0")
    def test_random_bytes_are_parsed_or_ignored(self, data: bytes) -> None:
        for read in (probe.read_arp, probe.read_advertisement):
            for content in (data, b"\x88\0" + data):
                parsed = read(content)
                if parsed is not None:
                    assert_that([*map(len, parsed)], not_(contains_exactly(0, 0)))
                    assert_that(len(parsed[0]), equal_to(6))
