"""The old owner keeps its connections through a copy of the VIP that no neighbour sees."""

import socket
from itertools import count

from hamcrest import assert_that, calling, contains_string, empty, equal_to, none, not_, raises

from flip.errors import AddressError
from flip.kernel.arp_ndp.probe import question
from flip.kernel.draining.flows import TRACKED
from flip.kernel.interface import AddAddress, InterfaceVips, Macvlan, RemoveAddress
from tests.real.network.draining.case import (
    CLIENT,
    LIMIT,
    V4,
    V6,
    VIPS,
    VIRTUAL_MAC,
    DrainingKernelCase,
    family,
    single,
)
from tests.support.waiting import wait_until

ANCHOR = "127.128.0.1"
OTHER = "10.77.0.50"


class CopyTests(DrainingKernelCase):
    def test_copy_spares_connections_until_its_removal_resets_them(self):
        pairs = self.connect(self.a)
        self.move(self.a, self.b)
        new = self.connect(self.b)
        self.router.sysctl("ipv4.neigh.eth0.locktime", 0)
        for machine in (self.a, self.router):
            machine.ip("neigh flush dev eth0")
            self.assert_working(pairs + new)
        assert_that(self.a.count(), equal_to({V4: 1, V6: 1}))
        self.a.apply(RemoveAddress(single(ip, "lo"), resets=True) for ip in VIPS)
        for client, _ in pairs:
            self.assertRaises(ConnectionResetError, client.recv, 1)
        assert_that(self.a.count(), empty())

    def test_copies_are_no_source_and_not_misplaced_beside_an_address_on_lo(self):
        a = self.a
        a.ip("addr add 10.99.0.1/32 dev lo")
        self.release(a)
        a.keep_copies([f"10.80.0.{n}" for n in range(100)])  # in bulk
        assert_that(a.ip("addr show dev lo scope global"), not_(contains_string("drain")))
        assert_that(a.ip("addr show dev lo deprecated"), contains_string(V6))
        assert_that(a.call(a.kernel.misplaced), empty())
        for ip, own in zip(CLIENT, (a.host.address, a.host.address6), strict=True):
            sock = a.socket(family(ip), socket.SOCK_DGRAM)
            sock.connect((ip, 9))
            assert_that(sock.getsockname()[0], equal_to(own))

    def test_closed_socket_counts_until_its_data_is_delivered(self):
        ((client, server),) = self.connect(self.a, [V4])
        client.shutdown(socket.SHUT_WR)
        server.recv(1)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1_000_000)
        server.send(bytes(10_000_000))
        server.close()
        assert_that(self.a.run("ss", "-tn"), contains_string("LAST-ACK"))
        assert_that(self.a.count(), equal_to({V4: 1}))
        while client.recv(1_000_000):
            pass
        wait_until(lambda: not self.a.count(), "no connections", LIMIT)
        self.connect(self.a)
        assert_that(self.a.run("sh", "-c", f"! grep -sv '^0$' {TRACKED}"), empty())

    def test_count_selects_among_many_ips_and_lets_the_event_loop_run(self):
        a = self.a
        ips = [f"10.77.0.{n}" for n in range(10, 130)] + [f"fd77::1:{n}" for n in range(60)]
        a.add([AddAddress(single(ip)) for ip in ips])
        self.connect(a, ips, origin=a)
        unused = [f"10.80.{n // 250}.{n % 250}" for n in range(450)]
        found = a.count(unused + ips[::2])
        assert_that(set(found), equal_to(set(ips[::2])))

        patch = self.patch(a.reactor, "seconds", count().__next__)
        with a.entered():
            counted = a.draining.count_connections(ips * 3 + unused)
        self.assertNoResult(counted)
        patch.restore()
        a.call(a.reactor.advance, 100)
        assert_that(set(self.successResultOf(counted)), equal_to(set(ips)))

    def test_obstacles(self):
        a = self.a

        def obstacle(interface, version):
            return a.call(a.draining.obstacle, interface, version)

        assert_that([obstacle("eth0", 4), obstacle("eth0", 6)], equal_to([None, None]))
        assert_that(obstacle("lo", 4), contains_string("Ethernet"))
        assert_that(obstacle("gone", 4), contains_string("missing"))
        a.sysctl("ipv6.conf.lo.disable_ipv6", 1)
        assert_that(obstacle("eth0", 6), contains_string("lo.disable_ipv6"))
        a.ip("link set lo down")
        assert_that(obstacle("eth0", 4), equal_to("lo is down"))
        a.ip(f"addr del {a.host.address}/24 dev eth0")
        assert_that(obstacle("eth0", 4), contains_string("no IPv4 address of its own"))


class ArpTests(DrainingKernelCase):
    def settings(self, interface="eth0"):
        return [
            self.a.sysctl(f"ipv4.conf.{interface}.arp_{name}") for name in ("ignore", "announce")
        ]

    def hide(self):
        self.a.call(self.a.draining.hide_copies, "eth0")

    def restore(self):
        self.a.call(self.a.draining.restore_arp)

    def answered(self, *ips):
        """Return the IPs that get an ARP reply; those for the address of `a` mark the end."""
        sock = self.b.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x806))
        for ip in (*ips, self.a.host.address):
            _, frame = question(single(ip), self.b.mac, self.b.host.address)
            sock.sendto(frame, ("eth0", 0))
        senders = iter(lambda: socket.inet_ntoa(sock.recv(100)[28:32]), self.a.host.address)
        return set(senders) & set(ips)

    def test_only_the_copy_is_silent_on_all_interfaces_of_the_lan(self):
        a = self.a
        a.ip(
            f"addr add {OTHER}/32 dev lo",
            "link add link eth0 name same up type macvlan",
            "addr add 10.77.0.51/24 dev same metric 9",
            "link add link eth0 name bare up type macvlan",
        )
        self.release(a)
        self.hide()
        self.restore()  # too early
        names = ("eth0", "same", "bare")
        assert_that(self.answered(V4, OTHER), equal_to({OTHER}))
        assert_that([*map(self.settings, names)], equal_to([[3, 2], [3, 2], [3, 0]]))
        a.apply([RemoveAddress(single(V4, "lo"))])
        self.restore()
        assert_that([*map(self.settings, names)], equal_to([[0, 0]] * 3))

    def test_vip_of_a_hook_keeps_answering(self):
        self.a.ip(f"addr add {OTHER}/32 dev eth0 scope host")
        self.release(self.a)
        assert_that(self.answered(V4, OTHER), equal_to({OTHER}))

    def test_copy_is_silent_with_route_localnet(self):
        self.a.sysctl("ipv4.conf.all.route_localnet", 1)
        self.release(self.a)
        assert_that(self.answered(V4), empty())

    def test_shared_lease_is_not_disturbed(self):
        a = self.a
        for name in ("all", "eth0"):
            a.sysctl(f"ipv4.conf.{name}.promote_secondaries", 0)
        vips = InterfaceVips("eth0", None, [single(OTHER)])
        for ignore in (3, 1):
            self.hide()
            assert_that(self.settings(), equal_to([ignore, 2]))
            assert_that(a.call(a.kernel.anchor_obstacle, "eth0", ANCHOR), none())
            for check in (
                a.kernel.sharing_obstacle,
                a.kernel.setting_obstacle,
                a.kernel.setting_warning,
            ):
                assert_that(a.call(check, vips), none())
            self.restore()
            a.apply([AddAddress(single(OTHER), 600, anchor=ANCHOR)])
        a.apply([AddAddress(single("10.99.0.1"), 600, anchor=ANCHOR)])
        assert_that(calling(self.hide), raises(AddressError, "answering for 10.99.0.1"))

    def test_nothing_changes_if_no_value_is_harmless_and_effective(self):
        for name in ("arp_ignore", "arp_announce"):
            self.a.sysctl(f"ipv4.conf.all.{name}", 4)
            assert_that(calling(self.hide), raises(AddressError, f"all.{name} is 4"))
            self.a.sysctl(f"ipv4.conf.all.{name}", 0)
        self.a.ip(f"addr add {OTHER}/32 dev lo scope host")
        assert_that(calling(self.hide), raises(AddressError, f"answering for {OTHER}"))
        assert_that(self.settings(), equal_to([0, 0]))

    def test_settings_of_the_operator_and_of_a_macvlan_stay(self):
        a = self.a
        a.sysctl("ipv4.conf.all.arp_ignore", 2)
        self.hide()
        assert_that(self.settings(), equal_to([0, 2]))
        a.sysctl("ipv4.conf.eth0.arp_announce", 1)
        self.restore()
        assert_that(self.settings(), equal_to([0, 1]))

        a.sysctl("ipv4.conf.all.arp_ignore", 0)
        self.hide()
        macvlan = Macvlan("eth0", VIRTUAL_MAC)
        a.apply([AddAddress(single(OTHER, macvlan.name), macvlan=macvlan)])
        self.restore()
        assert_that(self.settings(), equal_to([1, 2]))
