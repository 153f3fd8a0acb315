"""The clients on the new owner's host get their reply or a reset, although it now has the VIP."""

import select
import socket
import struct

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.kernel.interface import Macvlan, RemoveAddress
from tests.real.network.draining.case import (
    LIMIT,
    V4,
    VIPS,
    VIRTUAL_MAC,
    DrainingKernelCase,
    single,
)
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

# Like Docker's: containers are masqueraded, and the LAN cannot open connections to them.
CONTAINER_FIREWALL = """table inet containers {
    chain out { type nat hook postrouting priority 100; iifname docker0 masquerade; }
    chain forward {
        type filter hook forward priority 0; policy drop
        iifname docker0 accept
        ct state established,related accept
    }
}"""
STRANGER = bytes.fromhex("020000000999")
SYN, ACK = 0x02, 0x10


class LocalClientCase(DrainingKernelCase):
    def deliver(self, *senders):
        self.b.call(self.b.draining.deliver_replies, senders)

    def hand_over(self, origin):
        """Move the VIPs to `b`, and return connections that a machine has opened before."""
        self.b.sysctl("ipv4.conf.all.rp_filter", 1)
        pairs = self.connect(self.a, origin=origin)
        self.deliver(*((ip, self.a.mac) for ip in VIPS))
        self.move(self.a, self.b)
        return pairs

    def assert_replies_arrive(self, origin):
        for client, server in self.hand_over(origin):
            server.send(b"x")
            assert_that(client.recv(1), equal_to(b"x"))
        self.connect(self.b, origin=origin)

    def assert_senders_do_not_hang(self, origin):
        """An IPv6 socket may keep its route to the old owner for a while; others are reset."""
        for client, server in self.hand_over(origin):
            client.send(b"x")
            readable, _, _ = select.select([client, server], [], [], LIMIT)
            if server not in readable:
                self.assertRaises(ConnectionResetError, client.recv, 1)

    def assert_final_resets_arrive(self, origin):
        pairs = self.hand_over(origin)
        self.a.apply(RemoveAddress(single(ip, "lo"), resets=True) for ip in VIPS)
        for client, _ in pairs:
            self.assertRaises(ConnectionResetError, client.recv, 1)


class HostClientTests(LocalClientCase):
    def test_waiting_client_gets_its_reply(self):
        self.assert_replies_arrive(self.b)

    def test_idle_client_is_reset_at_the_end(self):
        self.assert_final_resets_arrive(self.b)

    def test_sending_client_does_not_hang(self):
        self.assert_senders_do_not_hang(self.b)


class VirtualMacClientTests(HostClientTests):
    macvlan = Macvlan("eth0", VIRTUAL_MAC)


class ContainerClientTests(LocalClientCase):
    spares = 1

    def setUp(self):
        super().setUp()
        (self.container,) = self.others
        self.put_behind(self.b, self.container, 79)
        self.b.ip(
            "addr flush dev eth1",
            "link add docker0 up type bridge",
            "link set eth1 master docker0",
            "addr add 10.79.0.9/24 dev docker0",
            "addr add fd79::9/64 dev docker0 nodad",
            "link show docker0",
        )
        self.b.nft(CONTAINER_FIREWALL)

    def test_waiting_client_gets_its_reply(self):
        self.assert_replies_arrive(self.container)

    def test_idle_client_is_reset_at_the_end(self):
        self.assert_final_resets_arrive(self.container)

    def test_sending_client_is_reset(self):
        self.assert_reset(self.hand_over(self.container))


class ExposureTests(LocalClientCase):
    def is_delivered(self, *, mac=None, ip=V4, flags=ACK, protocol=socket.IPPROTO_TCP):
        """Return whether `b` accepts a packet from one of its IPs; one from `V4` marks the end."""
        b = self.b

        def frame(mac, ip, flags, protocol, port):
            packet = struct.pack("!BxH4xBB2x", 0x45, 40, 64, protocol)
            packet += socket.inet_aton(ip) + socket.inet_aton(b.host.address)
            checksum = struct.pack("!H", -int.from_bytes(packet, "big") % 0xFFFF)
            tcp = struct.pack("!HH8xBB6x", 80, port, 0x50, flags)
            return b.mac + mac + b"\x08\x00" + packet[:10] + checksum + packet[12:] + tcp

        capture = b.socket(socket.AF_INET, socket.SOCK_RAW, protocol)
        markers = b.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP)
        probe = frame(mac or self.a.mac, ip, flags, protocol, 1)
        marker = frame(self.a.mac, V4, ACK, socket.IPPROTO_TCP, 2)
        sender = self.router.socket(socket.AF_PACKET, socket.SOCK_RAW)
        for sent in (probe, marker):
            sender.sendto(sent, ("eth0", 0))
        while not markers.recv(100).endswith(marker[-20:]):
            pass
        capture.setblocking(False)
        try:
            return capture.recv(100).endswith(probe[-20:])
        except BlockingIOError:
            return False

    def test_only_segments_from_an_old_owner_that_open_no_connection_are_delivered(self):
        self.hand_over(self.b)
        assert self.is_delivered()
        assert not self.is_delivered(mac=STRANGER)
        assert not self.is_delivered(ip=self.b.host.address)
        assert not self.is_delivered(flags=SYN)
        assert not self.is_delivered(protocol=socket.IPPROTO_UDPLITE)

    def test_delivery_ends_for_each_sender_and_leaves_no_table(self):
        self.hand_over(self.b)
        self.deliver((V4, self.a.mac), (V4, STRANGER))
        assert self.is_delivered(mac=STRANGER)
        self.deliver((V4, self.a.mac))
        assert not self.is_delivered(mac=STRANGER)
        assert_that(self.b.nft("list ruleset ip"), contains_string("dup to ip daddr"))
        self.router.run("nft", "--check", self.b.nft("list ruleset"))
        self.deliver()
        assert_that(self.b.nft("list tables ip"), empty())
        self.deliver((V4, self.a.mac))
        self.b.draining.close()
        assert_that(self.b.nft("list tables"), empty())
