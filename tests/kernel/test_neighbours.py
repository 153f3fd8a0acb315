"""Announcements and probes, on the fake sockets of a kernel that was started."""

from __future__ import annotations

import errno
import socket
import struct

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from hypothesis import example, given, settings
from hypothesis import strategies as st
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError
from flip.kernel import cooked_socket
from flip.kernel.arp_ndp import announcement, frames, probe
from flip.kernel.interface import Address, AnnouncementKind
from flip.kernel.linux import PROBE_LIMIT
from flip.kernel.sockets import ICMPV6_FILTER, SO_ATTACH_FILTER
from tests.kernel.scripted import MACS, NO_ARP, RUNNING, UP, Bench, Interface
from tests.matchers import contains_exactly, not_
from tests.samples import examples
from tests.sockets import FakeSocket

ADDRESS = Address("eth0", "192.0.2.7", 32)
ADDRESS6 = Address("eth0", "2001:db8::7", 128)
OWN, OWN6 = (socket.inet_pton(f, ip) for f, ip in ((2, "192.0.2.7"), (10, "2001:db8::7")))
GATEWAY, GATEWAY6 = b"\xc0\0\2\xfe", bytes.fromhex("fe8000000000000000000000000000fe")
MAC, STRANGER = MACS["eth0"], bytes.fromhex("02aabbccddee")


class NeighboursTestCase(SynchronousTestCase):
    """A kernel that was started, on a host with a gateway on eth0."""

    def setUp(self) -> None:
        gateways = {"eth0": ([GATEWAY], [GATEWAY6])}
        for at, name in enumerate(("gateways4", "gateways6")):
            self.patch(announcement, name, lambda i, at=at: gateways.get(i, ([], []))[at])
        self.patch(announcement, "forwards", lambda interface: interface == "eth1")
        self.bench = Bench()
        self.host, self.kernel = self.bench.host, self.bench.kernel
        self.successResultOf(self.kernel.start())
        self.packets = self.host.sock("packets")
        self.addCleanup(self.finish)

    def finish(self) -> None:
        """Nothing is left behind."""
        self.kernel.stop()
        self.bench.turn()
        assert_that(self.bench.reactor.getDelayedCalls(), empty())

    def sent(self) -> list[tuple[str, bytes]]:
        """The frames that were sent, and where."""
        return [(interface, frame) for frame, (interface, _) in self.packets.sent]


class GatewaysTests(SynchronousTestCase):
    """The gateways of interfaces."""

    def test_remembered(self) -> None:
        """They are read again after a moment only."""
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
        """Announce, without waiting; what was sent."""
        self.successResultOf(self.kernel.announce(addresses))
        return self.sent()

    def test_ipv4(self) -> None:
        """A gratuitous request and reply, and a question to the gateway."""
        expected = [
            ("eth0", frames.gratuitous_request(MAC, OWN)),
            ("eth0", frames.gratuitous_reply(MAC, OWN)),
            ("eth0", frames.request_to(MAC, OWN, GATEWAY)),
        ]
        assert_that(self.announce(ADDRESS), equal_to(expected))

    def test_ipv6(self) -> None:
        """An advertisement, and a question to the gateway; a router says that it is one."""
        expected = [
            ("eth0", frames.unsolicited_advertisement(MAC, OWN6, False)),
            ("eth1", frames.unsolicited_advertisement(MACS["eth1"], OWN6, True)),
            ("eth0", frames.solicitation_to(MAC, OWN6, GATEWAY6)),
        ]
        other = ADDRESS6._replace(interface="eth1")
        assert_that(self.announce(ADDRESS6, other), equal_to(expected))

    def test_one_kind(self) -> None:
        """One kind for all, or all kinds: the first for each before the second for any."""
        other = ADDRESS._replace(ip="192.0.2.8")
        self.successResultOf(self.kernel.announce([ADDRESS, other], AnnouncementKind.REPLY))
        own = (OWN, bytes((192, 0, 2, 8)))
        replies = [("eth0", frames.gratuitous_reply(MAC, one)) for one in own]
        assert_that(self.sent(), equal_to(replies))
        self.packets.sent.clear()
        requests = [("eth0", frames.gratuitous_request(MAC, one)) for one in own]
        assert_that(self.announce(ADDRESS, other)[:4], equal_to(requests + replies))

    def test_infiniband(self) -> None:
        """The kernel makes the header; the hardware addresses have 20 bytes."""
        sent: list[tuple[str, bytes, int]] = []

        def send(sock: int, name: str, to: bytes, ethertype: int, payload: bytes) -> None:
            sent.append((name, to, ethertype))

        self.patch(cooked_socket, "send", send)
        mac, everybody = (
            bytes(range(20)),
            bytes.fromhex("00ffffffff12401bffff" + "00" * 6) + b"\xff" * 4,
        )
        self.host.set_link(2, Interface("eth0", hardware=32, mac=mac, broadcast=everybody))
        self.bench.turn()
        group = bytes.fromhex("00ffffffff12601bffff") + bytes(9) + b"\1"
        assert_that(self.announce(ADDRESS, ADDRESS6), empty())
        assert_that(
            sent[:3],
            equal_to(
                [("eth0", everybody, 0x0806), ("eth0", group, 0x86DD), ("eth0", everybody, 0x0806)]
            ),
        )
        assert_that(self.successResultOf(self.kernel.probe(ADDRESS)), equal_to(None))

    def test_nobody_to_tell(self) -> None:
        """Not where nobody listens: lo, NOARP, no carrier, no such interface."""
        self.host.set_link(2, Interface("eth0", UP | RUNNING | NO_ARP))
        self.host.set_link(3, Interface("eth1", UP))
        self.bench.turn()
        addresses = [ADDRESS._replace(interface=name) for name in ("lo", "eth0", "eth1", "eth7")]
        assert_that(self.announce(*addresses), empty())

    def test_full_queue(self) -> None:
        """What does not fit into a queue is sent later, nothing twice and in order."""
        full = [OSError(errno.ENOBUFS, "full"), OSError(errno.EAGAIN, "not now")]
        for refused in ([], full[:1], full, full * 3):
            self.packets.sent.clear()
            self.packets.refusals.extend(refused)
            announced = self.kernel.announce([ADDRESS, ADDRESS6])
            self.assertEqual(announced.called, not refused)
            for _ in refused:
                self.bench.turn(0.005)
            self.successResultOf(announced)
            kinds = [frame[12:14].hex() for _, frame in self.sent()]
            assert_that(kinds, equal_to(["0806", "86dd", "0806", "0806", "86dd"]))

    def test_queue_stays_full(self) -> None:
        """After a second it is an error, and the interface is named."""
        self.packets.refusals.extend(OSError(errno.ENOBUFS, "full") for _ in range(10_000))
        announced = self.kernel.announce([ADDRESS])
        for _ in range(120):
            self.bench.turn(0.01)
        failure = self.failureResultOf(announced, AddressError)
        assert_that(
            str(failure.value), contains_string("eth0: its transmit queue stayed full for 1.0 s")
        )

    def test_one_interface_hangs(self) -> None:
        """One that takes nothing keeps nobody from being told on the others."""

        def sent_to(sock: FakeSocket, data: bytes) -> None:
            if sock.sent[-1][1][0] == "eth0":
                sock.sent.pop()
                raise OSError(errno.ENOBUFS, "full")

        self.packets.sent_to = sent_to
        announced = self.kernel.announce([ADDRESS, ADDRESS._replace(interface="eth1"), ADDRESS6])
        for _ in range(120):
            self.bench.turn(0.01)
        failure = self.failureResultOf(announced, AddressError)
        assert_that(
            str(failure.value), contains_string("eth0: its transmit queue stayed full for 1.0 s")
        )
        assert_that([name for name, _ in self.sent()], equal_to(["eth1", "eth1"]))

    def test_gone_meanwhile(self) -> None:
        """A link that goes down, or away, while it is announced on is left out."""
        for number in (errno.ENETDOWN, errno.ENODEV, errno.ENXIO):
            self.packets.sent.clear()
            self.packets.refusals.append(OSError(number, "gone"))
            assert_that(self.announce(ADDRESS), has_length(2))

    def test_refused(self) -> None:
        """Other errors are the caller's."""
        self.packets.refusals.append(OSError(errno.EPERM, "Operation not permitted"))
        failure = self.failureResultOf(self.kernel.announce([ADDRESS]), AddressError)
        assert_that(failure.value.errno, equal_to(errno.EPERM))
        bad = self.kernel.announce([Address("eth0", "192.0.2", 32)])
        assert_that(
            str(self.failureResultOf(bad, AddressError).value),
            contains_string("not a valid IP address"),
        )

    def test_stopped(self) -> None:
        """A stopped kernel announces nothing."""
        self.kernel.stop()
        self.failureResultOf(self.kernel.announce([ADDRESS]), AddressError)

    def test_reactor(self) -> None:
        """A thousand announcements on a slow interface leave the reactor its turns."""
        self.packets.sent_to = lambda sock, data: self.bench.pass_time(0.0001)
        announced, _, longest = self.bench.turns(lambda: self.kernel.announce([ADDRESS] * 1000))
        self.successResultOf(announced)
        assert_that(self.packets.sent, has_length(3000))
        assert_that(longest < 0.01, f"{longest} s in one turn")


def arp(mac: bytes, sender: bytes, operation: int = frames.REPLY) -> bytes:
    """What somebody says about himself."""
    return frames.arp(operation, mac, sender, MAC, OWN)


def advertisement(mac: bytes, target: bytes, option: int = frames.TARGET_LINK_LAYER) -> bytes:
    """An ICMPv6 message as a raw socket gives it."""
    head = struct.pack("!BBHI", frames.NEIGHBOUR_ADVERTISEMENT, 0, 0, frames.OVERRIDE)
    return head + target + bytes((option, 1)) + mac


def listens(sock: FakeSocket) -> bool:
    """Whether its filter lets something through."""
    program = sock.options.get((socket.SOL_SOCKET, SO_ATTACH_FILTER))
    if program is not None:
        return struct.unpack_from("@H", program)[0] > 1
    # `HostSockets` opens them with one that lets nothing through.
    nothing = b"\xff" * 32
    return sock.options.get((socket.IPPROTO_ICMPV6, ICMPV6_FILTER), nothing) != nothing


class ProbeTests(NeighboursTestCase):
    """Probes."""

    def setUp(self) -> None:
        super().setUp()
        self.arp, self.nd = self.host.sock("arp"), self.host.sock("advertisements")

    def hear_arp(self, frame: bytes, interface: str = "eth0") -> None:
        """A frame comes in."""
        self.arp.queue.append((frame, ([], 0, (interface, 0x0806, 0, 1, frame[6:12]))))
        self.bench.turn()

    def hear_nd(
        self, message: bytes, number: int = 2, hops: int = 255, to: bytes = bytes(16)
    ) -> None:
        """A message comes in."""
        ancillary = [
            (socket.IPPROTO_IPV6, 50, to + struct.pack("=I", number)),
            (socket.IPPROTO_IPV6, 52, struct.pack("=i", hops)),
        ]
        self.nd.queue.append((message, (ancillary, 0, ("fe80::1", 0, 0, number))))
        self.bench.turn()

    def asked(self, address: Address = ADDRESS) -> Deferred[str | None]:
        """A probe that nobody has answered yet."""
        answered = self.kernel.probe(address)
        self.assertNoResult(answered)
        return answered

    def test_question4(self) -> None:
        """An ARP request of nobody: it changes no neighbour's table."""
        self.asked()
        expected = "ffffffffffff" + MAC.hex() + "080600010800060400 01" + MAC.hex() + "00000000"
        expected += "000000000000" + OWN.hex()
        assert_that(self.sent(), equal_to([("eth0", bytes.fromhex(expected.replace(" ", "")))]))
        self.bench.turn(PROBE_LIMIT)

    def test_question6(self) -> None:
        """A solicitation of nobody, to those that may have such an address, without options."""
        self.asked(ADDRESS6)
        ((_, frame),) = self.sent()
        assert_that(frame[:14].hex(), equal_to("3333ff000007" + MAC.hex() + "86dd"))
        assert_that(frame[14:22].hex(), equal_to("6c00000000183aff"))
        addresses = bytes(16).hex() + "ff0200000000000000000001ff000007"
        assert_that(frame[22:54].hex(), equal_to(addresses))
        assert_that(frame[54:56].hex() + frame[58:].hex(), equal_to("870000000000" + OWN6.hex()))
        pseudo = frame[22:54] + struct.pack("!II", 24, 58)
        assert_that(frames.checksum(pseudo + frame[54:]), equal_to(0))
        self.bench.turn(PROBE_LIMIT)

    def test_answered(self) -> None:
        """The first stranger who says that he has it; replies and requests count alike."""
        for operation in (frames.REPLY, frames.REQUEST):
            answered = self.asked()
            self.hear_arp(arp(STRANGER, OWN, operation))
            assert_that(self.successResultOf(answered), equal_to("02:aa:bb:cc:dd:ee"))
        answered = self.asked(ADDRESS6)
        self.hear_nd(advertisement(STRANGER, OWN6))
        assert_that(self.successResultOf(answered), equal_to("02:aa:bb:cc:dd:ee"))

    def test_resolve(self) -> None:
        """Only a reply counts, although a conflict probe meanwhile accepts an announcement."""
        probed = self.asked()
        four = self.kernel.resolve(ADDRESS, "192.0.2.9")
        six = self.kernel.resolve(ADDRESS6, "fe80::9")
        self.hear_arp(frames.gratuitous_request(STRANGER, OWN))
        self.hear_arp(frames.gratuitous_reply(STRANGER, OWN))
        self.hear_arp(frames.request_to(STRANGER, OWN, GATEWAY))
        self.hear_nd(advertisement(STRANGER, OWN6))
        self.successResultOf(probed)
        self.assertNoResult(four)
        self.assertNoResult(six)
        self.hear_arp(frames.arp(frames.REPLY, STRANGER, OWN, MAC, GATEWAY))
        solicited = bytearray(advertisement(STRANGER, OWN6))
        solicited[4] |= frames.SOLICITED >> 24
        self.hear_nd(bytes(solicited))
        assert_that(set(map(self.successResultOf, (four, six))), equal_to({STRANGER.hex(":")}))

    def test_hear_requests(self) -> None:
        """Broadcast and multicast requests are reported, also without a sender address."""
        heard: list[tuple[str, bytes, bytes]] = []
        self.kernel.hear_requests(lambda *request: heard.append(request))
        assert_that(listens(self.nd))
        request = frames.request_to(STRANGER, bytes(4), OWN)
        solicitation = frames.solicitation_to(STRANGER, GATEWAY6, OWN6)
        for _ in range(2):
            self.hear_arp(request)
            self.hear_arp(MAC + request[6:])
            self.hear_arp(frames.gratuitous_reply(STRANGER, GATEWAY))
            self.hear_nd(solicitation[54:], to=solicitation[38:54])
            self.hear_nd(solicitation[54:], to=OWN6)
            self.kernel.hear_requests(None)
        assert_that(heard, equal_to([("eth0", STRANGER, OWN), ("eth0", STRANGER, OWN6)]))
        assert_that(not listens(self.nd))

    def test_nobody(self) -> None:
        """None, at the limit."""
        answered = self.asked()
        self.bench.turn(PROBE_LIMIT - 0.001)
        self.assertNoResult(answered)
        self.bench.turn(0.001)
        assert_that(self.successResultOf(answered), equal_to(None))
        self.hear_arp(arp(STRANGER, OWN))  # too late

    def test_no_answers(self) -> None:
        """This host's own interfaces, other addresses, other interfaces, other probes."""
        answered, answered6 = self.asked(), self.asked(ADDRESS6)
        self.hear_arp(arp(MACS["eth1"], OWN))
        self.hear_arp(arp(STRANGER, GATEWAY))
        self.hear_arp(arp(STRANGER, OWN), "eth1")
        self.hear_arp(frames.arp(frames.REQUEST, STRANGER, bytes(4), bytes(6), OWN))
        self.hear_nd(advertisement(MACS["eth1"], OWN6))
        self.hear_nd(advertisement(STRANGER, GATEWAY6))
        self.hear_nd(advertisement(STRANGER, OWN6), number=3)
        self.hear_nd(advertisement(STRANGER, OWN6), number=77)
        self.hear_nd(advertisement(STRANGER, OWN6), hops=254)
        self.hear_nd(advertisement(STRANGER, OWN6, option=1))
        self.assertNoResult(answered)
        self.assertNoResult(answered6)
        self.bench.turn(PROBE_LIMIT)
        assert_that(self.successResultOf(answered), equal_to(None))
        assert_that(self.successResultOf(answered6), equal_to(None))

    def test_many(self) -> None:
        """Many at once, each with its own answer; two may ask for one address."""
        addresses = [Address("eth0", f"10.0.{n}.1", 32) for n in range(200)]
        probes = [self.kernel.probe(address) for address in addresses]
        again = self.kernel.probe(addresses[3])
        for n in range(0, 200, 2):
            self.hear_arp(arp(STRANGER, bytes((10, 0, n, 1))))
        self.hear_arp(arp(STRANGER, bytes((10, 0, 3, 1))))
        self.bench.turn(PROBE_LIMIT)
        found = [n for n, result in enumerate(map(self.successResultOf, probes)) if result]
        assert_that(found, equal_to(sorted({*range(0, 200, 2), 3})))
        assert_that(self.successResultOf(again), equal_to("02:aa:bb:cc:dd:ee"))

    def test_listening(self) -> None:
        """The kernel passes nothing on while nobody waits."""
        sockets: list[FakeSocket] = [self.arp, self.nd]
        assert_that([listens(sock) for sock in sockets], equal_to([False, False]))
        first, _second = self.asked(), self.asked(ADDRESS6)
        assert_that([listens(sock) for sock in sockets], equal_to([True, True]))
        self.hear_arp(arp(STRANGER, OWN))
        self.successResultOf(first)
        assert_that([listens(sock) for sock in sockets], equal_to([True, True]))
        self.bench.turn(PROBE_LIMIT)
        assert_that([listens(sock) for sock in sockets], equal_to([False, False]))

    def test_nobody_to_ask(self) -> None:
        """None at once: lo, no carrier, no such interface."""
        self.host.set_link(3, Interface("eth1", UP))
        self.bench.turn()
        for name in ("lo", "eth1", "eth7"):
            answered = self.kernel.probe(ADDRESS._replace(interface=name))
            assert_that(self.successResultOf(answered), equal_to(None))
        assert_that(self.sent(), empty())

    def test_refused(self) -> None:
        """A kernel that does not send fails the probe, and nobody waits."""
        self.packets.refusals.append(OSError(errno.EPERM, "Operation not permitted"))
        self.failureResultOf(self.kernel.probe(ADDRESS), AddressError)
        assert_that(listens(self.arp), equal_to(False))
        bad = self.kernel.probe(Address("eth0", "192.0.2", 32))
        self.failureResultOf(bad, AddressError)

    def test_cancelled(self) -> None:
        """A probe that nobody wants any more waits no more."""
        answered = self.asked()
        answered.cancel()
        self.failureResultOf(answered, CancelledError)
        assert_that(listens(self.arp), equal_to(False))

    def test_started_again(self) -> None:
        """A start that failed half-way leaves nothing behind: the next one's probes are heard."""
        bench = Bench()
        bench.host.unopenable["news"] = OSError(errno.ENOMEM, "Cannot allocate memory")
        self.failureResultOf(bench.kernel.start(), AddressError)
        del bench.host.unopenable["news"]
        self.successResultOf(bench.kernel.start())
        answered = bench.kernel.probe(ADDRESS)
        self.assertNoResult(answered)
        assert_that(listens(bench.host.sock("arp")), equal_to(True))
        bench.kernel.stop()

    def test_stopped(self) -> None:
        """Nobody answers any more."""
        answered = self.asked()
        self.kernel.stop()
        assert_that(self.successResultOf(answered), equal_to(None))


class ParseTests(SynchronousTestCase):
    """What neighbours, or strangers, send."""

    def test_arp(self) -> None:
        """Ethernet and IPv4 only, of any length that holds it."""
        frame = arp(STRANGER, OWN)
        assert_that(probe.read_arp(frame + bytes(18)), equal_to((STRANGER, OWN)))
        assert_that(probe.read_arp(frame[:-1]), equal_to(None))
        for at in (15, 17, 18, 19):
            damaged = bytearray(frame)
            damaged[at] ^= 1
            assert_that(probe.read_arp(bytes(damaged)), equal_to(None))

    def test_advertisement(self) -> None:
        """The target and its MAC, wherever that option stands."""
        message = advertisement(STRANGER, OWN6)
        assert_that(probe.read_advertisement(message), equal_to((STRANGER, OWN6)))
        moved = message[:24] + bytes((14, 2)) + bytes(14) + message[24:]
        assert_that(probe.read_advertisement(moved), equal_to((STRANGER, OWN6)))
        for broken in (message[:-1], b"\x87" + message[1:], message[:25] + b"\0" + message[26:]):
            assert_that(probe.read_advertisement(broken), equal_to(None))

    @settings(max_examples=examples(500), deadline=None)
    @given(st.binary(max_size=120))
    @example(advertisement(STRANGER, OWN6)[:24] + b"\2\0")
    def test_rubbish(self, data: bytes) -> None:
        """Any bytes are read, or are nothing."""
        for read in (probe.read_arp, probe.read_advertisement):
            for content in (data, b"\x88\0" + data):
                said = read(content)
                if said is not None:
                    assert_that([*map(len, said)], not_(contains_exactly(0, 0)))
                    assert_that(len(said[0]), equal_to(6))
