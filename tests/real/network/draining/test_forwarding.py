"""The new owner keeps its own connections, and forwards all others."""

import os
import socket
import struct
import subprocess
import sys

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_length, not_

from flip.errors import AddressError
from flip.kernel.draining import flows, forwarding
from flip.kernel.draining.ruleset import ForwardingChanges
from flip.kernel.interface import Macvlan
from tests.real.network.draining.case import (
    CLIENT,
    LIMIT,
    V4,
    V6,
    VIPS,
    VIRTUAL_MAC,
    DrainingKernelCase,
    Pair,
    abort,
)
from tests.support.checkout import ROOT
from tests.support.waiting import wait_until

FIREWALL = """table inet firewall {
    chain input {
        type filter hook input priority 0; policy drop
        meta l4proto icmpv6 accept
        ct state established,related accept
        tcp dport 80 tcp flags syn / syn,ack accept
    }
    chain forward { type filter hook forward priority 0; policy drop; }
    chain output {
        type filter hook output priority 0; policy drop
        meta l4proto icmpv6 accept
        ct state established,related accept
    }
}"""
STRANGER = bytes.fromhex("020000000999")
OTHER_VIP = "10.77.0.101"


def is_forwarded(case, *, to=None, source=STRANGER, tag=None, ip=V4):
    """Return whether `b` passes a stray segment to `a`; `V4` must be forwarded, as a marker."""

    def segment(header, ip, port):
        addresses = socket.inet_aton(CLIENT[0]) + socket.inet_aton(ip)
        packet = struct.pack("!BxH4xBB2x", 0x45, 40, 64, socket.IPPROTO_TCP) + addresses
        checksum = struct.pack("!H", -int.from_bytes(packet, "big") % 0xFFFF)
        tcp = struct.pack("!HH8xBB6x", port, 80, 0x50, 0x10)
        return header + b"\x08\x00" + packet[:10] + checksum + packet[12:] + tcp

    tagged = b"" if tag is None else struct.pack("!HH", 0x8100, tag)
    stray = segment((to or case.b.mac) + source + tagged, ip, 1)
    marker = segment(case.b.mac + STRANGER, V4, 2)
    capture = case.a.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))  # ETH_P_ALL
    sender = case.router.socket(socket.AF_PACKET, socket.SOCK_RAW)
    for frame in (stray, marker):
        sender.sendto(frame, ("eth0", 0))
    header = case.a.mac + case.b.mac
    return header + stray[-42:] in iter(lambda: capture.recv(100), header + marker[-42:])


class MoveTests(DrainingKernelCase):
    def test_firewalls_syn_cookies_and_a_smaller_path_mtu(self):
        for machine in (self.a, self.b):
            machine.sysctl("ipv4.conf.all.rp_filter", 1)
            machine.sysctl("ipv4.tcp_syncookies", 2)
            machine.nft(FIREWALL)
        self.assert_move_keeps_downloads()

    def test_half_open_connection_completes_on_the_old_owner(self):
        self.a.sysctl("ipv4.tcp_syncookies", 2)
        self.router.nft(
            "table ip t { chain c { type filter hook forward priority 0;"
            " tcp flags == ack drop; }; }"
        )
        client = self.client.socket()
        client.connect((V4, 80))
        self.move(self.a, self.b)
        client.send(b"x")
        assert_that(self.accept(self.a).recv(1), equal_to(b"x"))

    def test_connections_survive_moves_back_and_forth(self):
        self.listen(self.a, V4, 81)  # not a dual-stack socket
        pairs = self.connect(self.a) + self.connect(self.a, [V4], 81, origin=self.router)
        for old, new in [(self.a, self.b), (self.b, self.a)] * 2:
            self.move(old, new)
            pairs += self.connect(new)
            self.assert_working(pairs)
            assert_that(new.tables(), has_length(2))

    def test_connection_from_the_vip_stays_on_the_new_owner(self):
        self.move(self.a, self.b)
        self.listen(self.client)
        outgoing = self.b.socket()
        outgoing.bind((V4, 0))
        outgoing.connect((CLIENT[0], 80))
        self.assert_working([Pair(outgoing, self.accept(self.client))])

    def test_connection_that_begins_just_after_the_listing_stays(self):
        self.move(self.a, self.b)
        self.point_at(self.a.mac)
        snapshot = flows.OpenFlows.snapshot
        late = []

        def list_then_connect(*arguments):
            listed = snapshot(*arguments)
            late.extend(self.connect(self.a))
            return listed

        self.patch(flows.OpenFlows, "snapshot", list_then_connect)
        self.move(self.b, self.a)
        assert_that(late, has_length(2))
        self.assert_working(late)

    def test_fresh_start_forgets_a_port_that_the_client_has_reused(self):
        b = self.b
        b.call(b.draining.start_forwarding, self.forwards(self.a, [OTHER_VIP]))
        self.move(self.a, b)
        for stops in (True, False):
            port = 4000 + stops
            for client, server in self.connect(b, source_port=port):
                server.close()  # which leaves it in TIME_WAIT
                client.recv(1)
                client.close()
            self.move(b, self.a)
            if stops:
                b.call(b.draining.stop_forwarding, VIPS)
            reused = self.connect(self.a, source_port=port)
            self.move(self.a, b)
            self.assert_working(reused)

    def test_only_frames_for_this_host_and_not_from_an_old_owner_are_forwarded(self):
        self.move(self.a, self.b)
        peer = bytes.fromhex("020000000777")
        (other,) = self.forwards(self.a, [OTHER_VIP])
        self.b.call(
            self.b.draining.start_forwarding, [other._replace(old_owners=other.old_owners | {peer})]
        )
        assert is_forwarded(self, ip=OTHER_VIP)
        assert not is_forwarded(self, ip=OTHER_VIP, source=peer)
        assert is_forwarded(self, source=peer)
        assert not is_forwarded(self, to=VIRTUAL_MAC)
        assert not is_forwarded(self, tag=7)
        assert is_forwarded(self, tag=0xA000)  # only a priority

    def test_segment_that_neither_host_knows_does_not_circle(self):
        pairs = self.connect(self.a)
        for _, server in pairs:
            server.setsockopt(socket.IPPROTO_TCP, 19, 1)  # TCP_REPAIR closes it silently
            server.close()
        self.move(self.a, self.b)
        self.move(self.b, self.a)
        self.assert_reset(pairs)

    def test_ruleset_can_be_listed_saved_and_flushed(self):
        pairs = self.connect(self.a)
        self.move(self.a, self.b)
        pairs += self.connect(self.b)
        listed = self.b.nft("list ruleset")
        assert_that(listed, contains_string(f": {self.a.mac.hex(':')}"))
        assert_that(listed, contains_string("ether daddr set ip6 daddr map @targets"))
        self.router.run("nft", "--check", listed)
        self.b.run("nft", "--json", "list ruleset")
        self.b.nft("flush ruleset")
        self.assert_working(pairs)


class EndTests(DrainingKernelCase):
    def test_thousands_of_vips_share_tables_and_stop_separately(self):
        b = self.b
        ipv4, ipv6 = self.connect(self.a)
        self.move(self.a, b)
        many = [f"10.80.{n // 250}.{n % 250}" for n in range(2000)]
        for ips in (many[:1], many[1:250], many[250:]):
            b.call(b.draining.start_forwarding, self.forwards(self.a, ips))
        assert_that(b.tables(), has_length(2))
        assert is_forwarded(self, ip=many[-1])
        b.call(b.draining.stop_forwarding, [V4])
        self.assert_reset([ipv4])
        self.assert_working([ipv6])
        b.call(b.draining.stop_forwarding, [*many, *VIPS])
        assert_that(b.tables(), empty())

    def test_full_set_ends_forwarding_without_the_daemon(self):
        b = self.b
        self.patch(forwarding, "CAPACITY", 2)
        old = self.connect(self.a)
        self.move(self.a, b)
        new = self.connect(b, VIPS * 2)
        self.assert_working(old)
        assert_that(b.call(b.draining.interrupted), empty())
        self.assert_working(new + self.connect(b, VIPS * 2))
        self.assert_reset(old)

        self.patch(forwarding, "CAPACITY", 100)
        b.call(b.draining.start_forwarding, self.forwards(self.a, [OTHER_VIP]))
        assert_that(b.call(b.draining.interrupted), has_entries({V4: contains_string("remember")}))
        assert_that(b.tables(), has_length(1))
        b.call(b.draining.stop_forwarding, [V4])
        assert_that(list(b.call(b.draining.interrupted)), equal_to([V6]))
        b.call(b.draining.start_forwarding, self.forwards(self.a))
        assert_that(b.call(b.draining.interrupted), empty())

    def test_forwarding_expires_without_the_daemon(self):
        b = self.b
        old = self.connect(self.a)
        self.move(self.a, b, until=0.001)
        new = self.connect(b)
        wait_until(lambda: "expires" not in b.nft("list maps"), "the expiry", LIMIT)
        self.assert_reset(old)
        self.assert_working(new)
        b.call(b.draining.redirect, self.forwards(self.a, until=0.001))
        b.reactor.advance(0.001)
        assert_that(b.call(b.draining.interrupted), empty())
        assert_that(b.tables(), empty())

    def test_too_many_existing_connections_fail_only_their_start(self):
        a = self.a
        pairs = self.connect(a)
        a.call(a.draining.start_forwarding, self.forwards(self.b, [OTHER_VIP]))
        self.patch(flows, "MOST_LISTED", 1)
        self.assertRaises(AddressError, a.call, a.draining.start_forwarding, self.forwards(self.b))
        self.assert_working(pairs)
        assert_that(a.tables(), has_length(1))
        assert_that(a.nft("list ruleset"), not_(contains_string(V4)))

    def test_refused_stop_ends_all_forwarding(self):
        b = self.b
        self.move(self.a, b)
        self.patch(
            ForwardingChanges, "delete_table", lambda changes: changes.ignore_vips([OTHER_VIP])
        )
        b.call(b.draining.stop_forwarding, [V4])
        assert_that(b.tables(), empty())
        assert_that(list(b.call(b.draining.interrupted)), equal_to([V6]))

    def test_changed_or_deleted_interface_interrupts(self):
        b = self.b
        forwards = self.forwards(self.a)
        for change in (f"link set eth0 address {STRANGER.hex(':')}", "link del eth0"):
            b.call(b.draining.start_forwarding, forwards)
            b.ip(change)
            assert_that(b.call(b.draining.interrupted), has_length(2))
            assert_that(b.tables(), empty())
        self.assertRaises(AddressError, b.call, b.draining.start_forwarding, forwards)

    def test_unprivileged_process_forwards_until_it_dies(self):
        b = self.b
        b.nft("table inet t { chain c { type filter hook input priority 0; ct state new; }; }")
        old = self.connect(self.a)
        self.release(self.a)
        self.acquire(b)
        new = self.connect(b)
        command = sys.executable, "-m", "tests.real.network.draining.unprivileged", self.a.mac.hex()
        process = b.host.popen(
            *command, *VIPS, stdout=subprocess.PIPE, env={**os.environ, "PYTHONPATH": str(ROOT)}
        )
        with process.stdout:
            assert_that(process.stdout.readline(), equal_to(b"2 {}\n"))
        self.assert_working(old + new)
        process.kill()
        process.wait()
        assert_that(b.tables(), empty())
        self.assert_reset(old)
        self.assert_working(new)
        assert_that(b.sysctl("ipv4.conf.eth0.arp_ignore"), equal_to(3))


class ThirdNodeTests(DrainingKernelCase):
    spares = 1

    def test_segments_pass_the_middle_node_until_they_are_redirected(self):
        (c,) = self.others
        self.serve(c)
        pairs = self.connect(self.a)
        self.move(self.a, self.b)
        middle = self.connect(self.b)
        self.move(self.b, c)
        pairs += self.connect(c)
        self.assert_working(pairs + middle)
        c.call(c.draining.redirect, self.forwards(self.a))
        self.b.draining.close()
        assert_that(self.b.tables(), empty())
        self.assert_working(pairs)


class VirtualMacTests(ThirdNodeTests):
    macvlan = Macvlan("eth0", VIRTUAL_MAC)

    def test_both_hosts_learn_the_path_mtu(self):
        self.assert_move_keeps_downloads()

    def test_virtual_mac_is_ignored_once_it_has_moved_on(self):
        self.move(self.a, self.b)
        self.b.call(self.b.draining.interrupted)
        assert is_forwarded(self, to=VIRTUAL_MAC)
        self.release(self.b)
        self.b.call(self.b.draining.interrupted)
        assert not is_forwarded(self, to=VIRTUAL_MAC)


class BridgeTests(DrainingKernelCase):
    def prepare_links(self):
        for machine in (self.a, self.b):
            self.stack(machine, "link add eth0 promisc on type bridge", "link set low0 master eth0")

    def test_move(self):
        self.assert_move_keeps_downloads()
        assert not is_forwarded(self, to=VIRTUAL_MAC)


class TranslationTests(DrainingKernelCase):
    spares = 1

    def test_translated_connections_are_counted_once_and_survive_a_move_back(self):
        (container,) = self.others
        self.put_behind(self.a, container, 79)
        self.listen(container, port=82)
        self.listeners[self.a, 83] = self.listeners[self.a, 80]
        self.a.nft("""table inet nat { chain published {
            type nat hook prerouting priority -100
            meta l4proto { tcp, udp } th dport 82 dnat ip to 10.79.0.1
            tcp dport 82 dnat ip6 to fd79::1
            tcp dport 83 dnat ip to 10.77.0.100:80
        }; }""")
        pairs = self.connect(container, port=82) + self.connect(self.a)
        pairs += self.connect(self.a, [V4], port=83)
        self.connect(container, [self.a.host.address], port=82)
        self.client.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(b"x", (V4, 82))
        for old, new in ((self.a, self.b), (self.b, self.a)):
            self.move(old, new)
            self.assert_working(pairs)
            assert_that(self.a.count(), equal_to({V4: 3, V6: 2}))
        abort(pairs[0].client)
        for client, server in pairs:
            server.close()
            client.close()
        wait_until(lambda: not self.a.count(), "no connections", LIMIT)
