"""Whatever flip does with VIPs, a host ends up like a twin that never had any."""

from __future__ import annotations

import json
import random
from functools import partial
from ipaddress import ip_interface

from hamcrest import assert_that, empty, equal_to, has_entries, has_key

from flip.kernel.addressing.subnet_routes import ADVERTISED
from tests.real.network.kernel_case import KernelTestCase
from tests.real.network.namespaces import Lan
from tests.support.matchers import not_
from tests.support.waiting import wait_until

SEQUENCES = 4  # for each kind of host
LONG, LEASE = 36000, 600  # seconds: the lifetimes of the host and of VIPs
ON_LINK, AUTONOMOUS = 0x80, 0x40  # flags of an advertised prefix
LIFETIME = f"valid_lft {LONG} preferred_lft {LONG}"
SIX = ("2001:db8::10/64", "2001:db8::11/64", "2001:db8::12/128", "2001:db8::13/112")
FOUR = ("198.51.100.10/24", "198.51.100.11/24", "198.51.100.12/32", "198.51.100.13/28")
LINK_LOCAL = ("fe80::10/64", "fe80::11/64", "fe80::12/128")
OWN6, OWN4 = "2001:db8::1/64 dev up0", "198.51.100.1/24 dev up0"
BEHIND4 = "route add 203.0.113.0/24 via 198.51.100.254 dev up0"


class HostRouteTests(KernelTestCase):
    """Each test configures both hosts alike, and runs generated operations on the first."""

    def setUp(self):
        self.lan = Lan(2, alone=False)
        self.addCleanup(self.lan.close)
        self.one, self.two = self.lan.__enter__().hosts
        self.owner, self.twin = self.agent(self.one), self.agent(self.two)

    def test_static_ipv6_host_is_unchanged(self):
        self.check(SIX, [f"addr add {OWN6}", "route add default via 2001:db8::fe dev up0"])

    def test_static_ipv6_host_with_a_metric_is_unchanged(self):
        self.check(SIX, [f"addr add {OWN6} metric 100"])

    def test_host_that_toggles_its_ipv6_address_is_unchanged(self):
        self.check(SIX, [f"addr add {OWN6}"], own=OWN6)

    def test_host_with_an_expiring_ipv6_address_is_unchanged(self):
        self.check(SIX, [f"addr add {OWN6} {LIFETIME}"])

    def test_slaac_host_is_unchanged(self):
        self.check(SIX, advertised=ON_LINK | AUTONOMOUS)

    def test_dhcpv6_host_is_unchanged(self):
        self.check(SIX, [f"addr add 2001:db8::1/128 dev up0 noprefixroute {LIFETIME}"], ON_LINK)

    def test_ipv6_network_manager_host_is_unchanged(self):
        route = "route add 2001:db8::/64 dev up0 proto kernel metric 100"
        self.check(SIX, [f"addr add {OWN6} noprefixroute", route])

    def test_host_with_a_subnet_route_but_no_address_is_unchanged(self):
        self.check(SIX, ["route add 2001:db8::/64 dev up0 proto static metric 100"])

    def test_host_without_the_subnet_is_unchanged(self):
        self.check(SIX)

    def test_host_with_a_link_local_address_is_unchanged(self):
        self.check(LINK_LOCAL, ["addr add fe80::1/64 dev up0"])

    def test_host_whose_only_link_local_addresses_are_vips_is_unchanged(self):
        self.check(LINK_LOCAL)

    def test_static_ipv4_host_is_unchanged(self):
        self.check(FOUR, [f"addr add {OWN4}", f"{BEHIND4} src 198.51.100.1"])

    def test_host_that_toggles_its_ipv4_address_is_unchanged(self):
        self.check(FOUR, [f"addr add {OWN4}"], own=OWN4)

    def test_ipv4_network_manager_host_is_unchanged(self):
        route = "route add 198.51.100.0/24 dev up0 proto kernel src 198.51.100.1 metric 100"
        self.check(FOUR, [f"addr add {OWN4} noprefixroute", route, BEHIND4])

    def test_unnumbered_ipv4_host_is_unchanged(self):
        """Linux deletes these routes if the last VIP expires, so none does."""
        routes = ["route add 10.8.0.1 dev up0", "route add 10.7.0.0/16 via 10.8.0.1 table 7"]
        self.check(FOUR, [*routes, f"{BEHIND4} onlink mtu 1400"], expires=False)

    def check(self, vips, commands=(), advertised=0, own=None, expires=True):
        """Run sequences on a host that `commands` configure, and that may lose `own`."""
        self.vips = [["up0", one.partition("/")[0], int(one.partition("/")[2])] for one in vips]
        self.advertised, self.own = advertised, own
        for seed in range(SEQUENCES):
            self.rng, self.done = random.Random(f"{self.id()} {seed}"), [seed]
            self.held, self.has_own, self.outlived = {}, True, False
            self.build(commands)
            inherits = seed % 2
            if inherits:
                self.inherit(leased=seed % 4 == 3)
            steps = [self.add, self.add, self.renew, self.remove, self.hand_over]
            steps += [self.toggle_own] * 2 if own else [self.restart, self.hook]
            for step in self.rng.choices(steps, k=8):
                self.run_step(step)
            if expires and seed % 4 == 0:
                self.run_step(self.expire)
            while self.held:
                self.run_step(self.rng.choice([self.remove, self.hand_over]))
            if inherits:  # only the router knows what the earlier program has overwritten
                self.advertise()
            assert_that(self.state(self.one), equal_to(self.state(self.two)), str(self.done))
            self.both("link del up0")

    def build(self, commands):
        self.both(
            "link add up0 address 02:00:00:00:00:01 type veth peer name router",
            "link set up0 addrgenmode none",
            "link set router addrgenmode none up",
            "link set up0 up",
            "addr add fe80::fe/64 dev router nodad",
            *commands,
        )
        wait_until(lambda: self.owner.ask("links").get("up0", [False])[0], "the link is up")
        wait_until(lambda: self.twin.ask("links").get("up0", [False])[0], "the link is up")
        self.advertise()
        self.owner.ask("supervise")

    def advertise(self):
        for agent, host in (
            ((self.owner, self.one), (self.twin, self.two)) if self.advertised else ()
        ):

            def received(agent=agent, host=host):
                agent.ask("advertise", "router", "2001:db8::", self.advertised, LONG)
                return any("2001:db8::/64" in one and "expires" in one for one in self.state(host))

            wait_until(received, "the advertisement is received")

    def both(self, *commands):
        for host in (self.one, self.two):
            self.ip(host, *commands)

    def ip(self, host, *commands):
        script = "".join(f"{command}\n" for command in commands)
        shown = host.run("sh", "-c", 'printf %s "$0" | ip -j -batch -', script).stdout
        return [json.loads(line) for line in shown.splitlines()]

    def state(self, host):
        """Return the addresses and routes of up0, without those that end with a lease."""
        (link,), routes = self.ip(host, "addr show dev up0", "route show table all dev up0")
        found = {
            f"{one['local']}/{one['prefixlen']} {one['valid_life_time'] > LONG}"
            for one in link["addr_info"]
        }
        for route in routes:
            route.pop("flags")
            if route.get("expires", LONG) > LEASE:
                route |= {"expires": True} if "expires" in route else {}
                found.add(json.dumps(route, sort_keys=True))
        return found

    def run_step(self, step):
        self.done.append((step.__name__, step()))
        for address in self.owner.ask("misplaced"):
            self.ask("add", [address], self.held[tuple(address)])
        if ":" in self.vips[0][1] and not (self.own or self.outlived):
            assert_that(self.state(self.two) - self.state(self.one), empty(), str(self.done))
        for _, ip, prefix in self.held:
            if (subnet := ip_interface((ip, prefix)).network).num_addresses > 1:
                oif = "oif up0" if subnet.is_link_local else ""
                ((route,),) = self.ip(self.one, f"route get {subnet[9]} {oif}")
                assert_that(route, has_entries(dev="up0"), str(self.done))
                assert_that(route, not_(has_key("gateway")), str(self.done))

    def ask(self, verb, *arguments):
        assert_that(
            [one for one in self.owner.ask(verb, *arguments) if one], empty(), str(self.done)
        )

    def some(self, among):
        return self.rng.sample(list(among), self.rng.randint(min(1, len(among)), len(among)))

    def inherit(self, leased):
        """Take over VIPs that keepalived or an earlier flip has added with a prefix route."""
        lifetime = f"valid_lft {LEASE} preferred_lft {LEASE}" if leased else ""
        vips = [one for one in self.vips if one[2] not in (32, 128)]
        self.ip(self.one, *(f"addr add {ip}/{length} dev up0 {lifetime}" for _, ip, length in vips))
        self.outlived = bool(self.advertised)  # that has changed the advertised route's expiry
        # Recent kernels then forget that a router has advertised it.
        routes = map(str.split, self.one.run("cat", "/proc/net/ipv6_route").stdout.splitlines())
        advertised = any(one[-1] == "up0" and int(one[8], 16) & ADVERTISED for one in routes)
        self.owner.ask("supervise")
        kept = self.some(vips)
        self.done.append(("inherit", leased, kept))
        first, *others = [one for one in vips if one not in kept] or [None]
        if first:
            assert_that(self.owner.ask("hook", False, first), equal_to(0))
        valid = self.rng.choice([None, LEASE])
        self.ask("add", kept, valid)
        self.ask("remove", others)
        self.held = dict.fromkeys(map(tuple, kept), valid)
        if advertised and not leased:
            assert any("2001:db8::/64" in one and ": 256" in one for one in self.state(self.one))

    def add(self):
        vips, valid = self.some(self.vips), self.rng.choice([None, LEASE])
        self.ask("add", vips, valid)
        self.held |= dict.fromkeys(map(tuple, vips), valid)
        return vips, valid

    def renew(self):
        if vips := self.some(self.held):
            self.ask("renew_twice", vips, LEASE)
            self.held |= dict.fromkeys(vips, LEASE)
        return vips

    def remove(self):
        self.ask("remove", vips := self.some(self.vips))
        self.held = {one: valid for one, valid in self.held.items() if list(one) not in vips}
        return vips

    def hand_over(self):
        for vip in self.some(self.held)[:1]:
            # Linux adds the local route of a new IPv6 address a moment later.
            version = "-6" if ":" in vip[1] else "-4"
            local_route = partial(
                self.one.run, "ip", version, "route", "show", "table", "local", vip[1]
            )
            wait_until(lambda show=local_route: show().stdout, "the VIP receives packets")
            self.ask("hand_over", vip)
            del self.held[vip]
            return vip
        return None

    def expire(self):
        """All VIPs expire, as after kill -9."""
        self.ask("add", self.vips, 1)
        self.one.run("sysctl", "-w", "net.ipv4.conf.up0.promote_secondaries=0")
        self.ask("add", self.vips, 2)
        ips = [f"{ip}/" for _, ip, _ in self.vips]
        wait_until(
            lambda: not any(one.startswith(tuple(ips)) for one in self.owner.ask("addresses")),
            "the VIPs have expired",
        )
        self.held = {}
        if self.own:  # the daemon was only stalled
            self.ask("remove", self.vips)

    def restart(self):
        self.owner.ask("supervise")
        for vip, valid in self.held.items():
            self.ask("add", [vip], valid)

    def hook(self):
        """ip_up or ip_down replaces the provider, which then takes over again."""
        vip, up = self.rng.choice(self.vips), self.rng.random() < 0.5
        self.owner.ask("hook", up, vip)
        self.held.pop(tuple(vip), None)
        self.held |= {tuple(vip): None} if up else {}
        self.restart()
        return vip, up

    def toggle_own(self):
        self.has_own = not self.has_own
        self.both(f"addr {'add' if self.has_own else 'del'} {self.own}")
        for host in (self.one, self.two) if self.has_own else ():
            host.run("sysctl", "-w", "net.ipv4.conf.up0.promote_secondaries=0")
        self.ask("add", [one for one in self.held if self.held[one] is None])
        if leased := [one for one in self.held if self.held[one]]:
            self.ask("renew_twice", leased, LEASE)
