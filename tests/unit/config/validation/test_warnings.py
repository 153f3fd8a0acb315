"""Tests for `flip.config.validation.warnings`: problems that still let a node start."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from pathlib import Path

from hamcrest import (
    assert_that,
    contains_inanyorder,
    contains_string,
    empty,
    equal_to,
    has_length,
    starts_with,
)

import flip
from flip.config import loading
from tests.unit.config.case import ConfigurationCase


class MemoryTests(ConfigurationCase):
    """A state directory that does not survive a reboot."""

    def test_state_dir_on_tmpfs_warns(self) -> None:
        """The innermost mount counts."""
        mounts = Path(self.mktemp())
        mounts.write_text("/dev/vda / ext4 rw 0 0\ntmpfs /run/here tmpfs rw 0 0\n")
        self.patch(loading, "MOUNTS", str(mounts))
        self.description["state_dir"] = "/run/here/flip"
        (warning,) = self.warnings()
        assert_that(
            warning, starts_with("state_dir: /run/here/flip is on an in-memory file system")
        )
        self.description["state_dir"] = "/run/hereafter"
        assert_that(self.warnings(), empty())


class ExclusiveCountTests(ConfigurationCase):
    """More exclusive systems than flip is tested with."""

    def declare(self, count: int, *, exclusive: bool = True) -> list[str]:
        """Return the warnings about the number of systems, if two servers list half each."""
        names = [f"s{n}" for n in range(count)]
        for name in names:
            self.systems[name] = self.systems["ip"] | {"data": [name], "exclusive": exclusive}
        self.servers["flip"]["systems"] = ["ip", *names[::2]]
        self.servers["flip1"]["systems"] = ["ip", *names[1::2]]
        return [warning for warning in self.warnings() if "tested" in warning]

    def test_tested_number_and_ordinary_systems_do_not_warn(self) -> None:
        assert_that(self.declare(100), empty())
        assert_that(self.declare(101, exclusive=False), empty())

    def test_one_more_in_the_cluster_warns_once(self) -> None:
        (warning,) = self.declare(101)
        expected = "cluster.system: 101 systems are exclusive, but flip is tested with at most 100."
        assert_that(warning, starts_with(expected))


class LeaseTests(ConfigurationCase):
    """Leases that expire before the kernel has renewed all addresses."""

    def provide(self, count: int, lease: int) -> list[str]:
        """Return the renewal warnings for `count` addresses with a `kernel_lease`."""
        system = self.systems["ip"]
        system |= {"provider": "address", "config": {"interface": "lo", "kernel_lease": lease}}
        system["data"] = [f"10.0.{n // 256}.{n % 256}" for n in range(count)]
        for hook in ("alive", "down"):
            system.pop(hook, None)
        return [one for one in self.warnings() if "renew" in one]

    def test_short_lease_with_1000_addresses_does_not_warn(self) -> None:
        assert_that(self.provide(1000, 3000), empty())

    def test_short_lease_with_10000_addresses_warns(self) -> None:
        """The last addresses would expire repeatedly."""
        (warning,) = self.provide(10_000, 3000)
        assert_that(
            warning,
            starts_with(
                "cluster.system.ip.config.kernel_lease: the kernel needs 0.5 s for each renewal of"
                " 10000"
            ),
        )
        assert_that(warning, contains_string("use at least 15000"))
        assert_that(self.provide(10_000, 15_000), empty())

    def test_1000_ipv6_addresses_warn_also_in_a_group_and_cannot_share(self) -> None:
        self.provide(1, 3000)
        vips = [f"2001:db8::1:{n:x}" for n in range(1000)]
        groups = [{"id": f"g{n}", "members": vips[n::100]} for n in range(100)]
        for data in (vips, groups):
            self.systems["ip"]["data"] = data
            (warning,) = (one for one in self.warnings() if "renew" in one)
            assert_that(warning.partition("use at least ")[2], equal_to("14000"))

    def share(self, promotes: int, **settings: object) -> str:
        """Return the lease warnings for 10,000 addresses with a shared lease."""
        self.provide(10_000, 3000)
        system = self.systems["ip"]
        system.update(settings)
        system["config"].update(shared_lease=True, kernel_lease=not settings and 3000)
        everywhere = Path(self.mktemp(), "all")
        everywhere.mkdir(parents=True)
        (everywhere / "promote_secondaries").write_text(f"{promotes}\n")
        self.patch(loading, "INTERFACES", everywhere.parent)
        return " ".join(one for one in self.warnings() if "lease: " in one)

    def test_shared_lease_warns_only_if_the_host_promotes_secondaries(self) -> None:
        assert_that(self.share(0), equal_to(""))
        assert_that(self.share(1), contains_string("net.ipv4.conf.all.promote_secondaries=0"))

    def test_exclusive_lease_too_short_to_remove_all_addresses_warns(self) -> None:
        assert_that(self.share(0, exclusive=True), contains_string("use at least 10000"))

    def test_systems_with_the_same_lease_count_together_and_warn_once(self) -> None:
        self.provide(10_000, 3000)
        whole = self.systems["ip"]
        names = ["ip", "second", "third", "fourth"]
        for number, name in enumerate(names):
            self.systems[name] = whole | {"data": whole["data"][number::4]}
        self.servers["flip"]["systems"] = names
        (warning,) = (one for one in self.warnings() if "renew" in one)
        assert_that(warning, contains_string("renewal of 10000 addresses"))
        assert_that(warning, contains_string("4 systems have this lease"))


class QuorumTests(ConfigurationCase):
    """Quorums that prevent failover or allow split brain."""

    def test_majority_of_three_does_not_warn(self) -> None:
        assert_that(self.warnings(), empty())

    def test_two_servers_without_a_witness_warn(self) -> None:
        del self.servers["flip2"]
        expected = (
            "quorum: 2 of 2 cannot be reached when one node is down, so no failover is possible;"
            " add an arbiter (a third server without systems) or a witness that both can ping"
        )
        assert_that(self.warnings(), equal_to([expected]))
        self.description["witness"] = {"ping": ["10.0.0.254"]}
        assert_that(self.warnings(), empty())

    def test_pair_with_an_exclusive_system_is_not_advised_to_add_a_witness(self) -> None:
        del self.servers["flip2"]
        self.description["cluster"]["system"]["ip"]["exclusive"] = True
        remedy = self.warnings()[0].rpartition("; ")[2]
        assert_that(remedy, equal_to("add an arbiter (a third server without systems)"))

    def test_witness_without_a_tie_to_break_warns(self) -> None:
        self.description["witness"] = {"ping": ["10.0.0.254"]}
        idle = "witness: a witness only breaks a tie, and {} cannot have one; remove it"
        assert_that(self.warnings(), equal_to([idle.format("3 servers with a quorum of 2")]))
        self.servers["flip3"] = {"ip": "127.0.0.1", "port": 2203}
        self.description["quorum"] = 4
        unreachable, witness = self.warnings()
        assert_that(unreachable, starts_with("quorum: 4 of 4 "))
        assert_that(witness, equal_to(idle.format("4 servers with a quorum of 4")))

    def test_witness_with_a_single_server_warns(self) -> None:
        self.description |= {"servers": {"flip": self.servers["flip"]}, "quorum": 1}
        self.description["witness"] = {"ping": ["10.0.0.254"]}
        expected = "witness: a single-node cluster needs no witness; remove it"
        assert_that(expected in self.warnings(), equal_to(True))

    def test_quorum_of_all_servers_warns(self) -> None:
        self.description["quorum"] = 3
        expected = (
            "quorum: 3 of 3 cannot be reached when one node is down, so no failover is possible;"
            " lower the quorum to 2, a majority"
        )
        assert_that(self.warnings(), equal_to([expected]))

    def test_quorum_of_one_in_a_pair_warns_of_split_brain(self) -> None:
        del self.servers["flip2"]
        self.description["quorum"] = 1
        expected = (
            "quorum: 1 of 2 is not a majority, so both sides of a partition could take over all"
            " resources (split brain); use 2"
        )
        assert_that(self.warnings(), equal_to([expected]))

    def test_single_server_warns_only_that_it_cannot_fail_over(self) -> None:
        self.description["servers"] = {"flip": self.servers["flip"]}
        self.description["quorum"] = 1
        expected = "servers: there is only one server, so no failover is possible"
        assert_that(self.warnings(), equal_to([expected]))


class InterfaceTests(ConfigurationCase):
    """`config.interface` of the systems that this server lists."""

    def setUp(self) -> None:
        super().setUp()
        self.patch(socket, "if_nameindex", lambda: [(1, "lo"), (2, "eth0")])

    def test_missing_interface_warns_even_if_inherited(self) -> None:
        expected = 'this host has no interface "lo0"; available: lo, eth0'
        place = "cluster.system.ip.config.interface"
        self.description["cluster"]["config"]["interface"] = "lo0"
        assert_that(self.warnings(), equal_to([f"{place}: {expected}"]))
        self.systems["ip"]["config"]["interface"] = "eth0"
        assert_that(self.warnings(), empty())

    def test_missing_route_interface_warns(self) -> None:
        del self.systems["ip"]["alive"], self.systems["ip"]["down"]
        routes = ["default", "10.0.0.0/8 dev eth1", "10.0.0.0/8 dev lo"]
        self.systems["ip"] |= {
            "provider": "address",
            "config": {"interface": "eth0", "routes": routes},
        }
        expected = 'this host has no interface "eth1"; available: lo, eth0'
        assert_that(self.warnings(), equal_to([f"cluster.system.ip.config.routes[1]: {expected}"]))

    def test_interfaces_of_unlisted_systems_are_not_checked(self) -> None:
        self.systems["ip"]["config"]["interface"] = "lo0"
        self.description["id"] = "flip2"
        assert_that(self.warnings(), empty())

    def test_non_string_interface_is_not_checked(self) -> None:
        """Custom hooks may give the key a different meaning."""
        self.systems["ip"]["config"]["interface"] = {"name": "lo0"}
        assert_that(self.warnings(), empty())


class ReachTests(ConfigurationCase):
    """Servers that are unreachable, or have no peer to fail over to."""

    def test_loopback_address_among_remote_servers_warns(self) -> None:
        self.servers["flip1"]["ip"] = self.servers["flip2"]["ip"] = "10.0.0.1"
        expected = (
            "servers.flip.ip: 127.0.0.1 is a loopback address, which nodes on other hosts cannot"
            " reach"
        )
        assert_that(self.warnings(), equal_to([expected]))

    def test_system_on_one_server_warns_unless_replicated(self) -> None:
        del self.servers["flip1"]["priority"]
        del self.servers["flip1"]["systems"]
        expected = (
            "cluster.system.ip: only server flip lists this system, so no failover is possible"
        )
        assert_that(self.warnings(), equal_to([expected]))
        self.systems["ip"]["type"] = "replicate"
        assert_that(self.warnings(), empty())

    def test_cluster_without_systems_warns(self) -> None:
        del self.servers["flip1"]["priority"]
        self.systems.clear()
        self.servers["flip"]["systems"] = self.servers["flip1"]["systems"] = []
        expected = "cluster.system: no systems are defined, so this cluster manages no resources"
        assert_that(self.warnings(), equal_to([expected]))


class DataTests(ConfigurationCase):
    """Data points that are probably mistakes."""

    place = "cluster.system.ip.data"

    def test_empty_or_padded_data_point_warns(self) -> None:
        self.systems["ip"]["data"] = ["", " a", "b\n", "c d"]
        reason = "is empty or has leading or trailing whitespace"
        expected = [
            f"{self.place}[{at}]: {text} {reason}"
            for at, text in enumerate(('""', '" a"', '"b\\n"'))
        ]
        assert_that(self.warnings(), equal_to(expected))

    def test_server_address_warns_in_a_system_with_custom_hooks(self) -> None:
        self.servers["flip1"]["ip"] = "127.0.0.9"
        self.systems["ip"]["alive"] = "add_address"
        self.systems["ip"]["data"] = ["127.0.0.9/8", "127.0.0.90", "::ffff:127.0.0.9"]
        expected = (
            f"{self.place}[0]: 127.0.0.9/8 is also servers.flip1.ip: a peer that acquires it can"
            " no longer reach that node, which partitions the cluster; use a different address"
        )
        assert_that(self.warnings()[0], equal_to(expected))
        assert_that(
            self.warnings()[1], starts_with(f"{self.place}[2]: ::ffff:127.0.0.9 is also servers")
        )

    def test_same_address_in_two_spellings_warns(self) -> None:
        for first, second in (
            ("192.0.2.10", "192.0.2.10/24"),
            ("192.0.2.10/25", "192.0.2.10/255.255.255.0"),
            ("2001:db8::10", "2001:DB8:0::10"),
            ("2001:db8::c000:20a", "2001:db8::192.0.2.10"),
            ("192.0.2.10", "::ffff:192.0.2.10"),
        ):
            expected = (
                f"{self.place}[1]: {second} is the same address as {first} at {self.place}[0], so"
                " two nodes could hold it; remove one entry"
            )
            self.systems["ip"]["data"] = [first, second]
            assert_that(self.warnings(), equal_to([expected]))
            self.systems["ip"]["data"] = [["a", first], {"id": "b", "members": [second]}]
            assert_that(self.warnings(), equal_to([expected]))

    def test_link_local_address_may_repeat_on_different_interfaces(self) -> None:
        other = {"id": "b", "members": ["fe80::1/64"], "config": {"interface": "lo"}}
        self.systems["ip"]["data"] = ["fe80::1", other]
        assert_that(self.warnings(), empty())
        del other["config"]
        assert_that(self.warnings(), has_length(1))

    def test_non_host_addresses_and_placeholders_warn(self) -> None:
        self.servers["flip1"]["ip"] = self.servers["flip2"]["ip"] = "10.0.0.1"
        for text, reason in (
            ("192.0.2.0/24", "is the network address of a /24 subnet, not a host address"),
            ("2001:db8::/64", "is the network address of a /64 subnet, not a host address"),
            ("192.0.2.255/24", "is the broadcast address of a /24 subnet, not a host address"),
            ("255.255.255.255", "is the broadcast address, which cannot be assigned to a host"),
            ("224.0.0.18", "is a multicast address, which cannot be assigned to a host"),
            ("ff02::1", "is a multicast address, which cannot be assigned to a host"),
            ("0.0.0.0", "is the wildcard address, which cannot be assigned to a host"),
            ("::", "is the wildcard address, which cannot be assigned to a host"),
            ("127.0.0.5", "is a loopback address, which other hosts cannot reach"),
            ("::1", "is a loopback address, which other hosts cannot reach"),
            ("192.0.2.300", "looks like an IP address but is not a valid one"),
            ("192.0.2.1-192.0.2.9", "looks like an IP address but is not a valid one"),
            ("${VIP}", '"${VIP}" is an unexpanded placeholder'),
            ("XXX.XXX.XXX.XXX", '"XXX.XXX.XXX.XXX" is an unexpanded placeholder'),
        ):
            self.systems["ip"]["data"] = [text]
            reported = [warning for warning in self.warnings() if warning.startswith(self.place)]
            assert_that(len(reported), equal_to(1), text)
            assert_that(reported[0], contains_string(reason))

    def test_unusual_but_valid_data_points_do_not_warn(self) -> None:
        data = ["192.0.2.0", "192.0.2.4/31", "192.0.2.1/24", "2001:db8::/127", "1.2.3", "job-17"]
        self.systems["ip"]["data"] = [*data, "größe", "C:\\{x}", "a b"]
        assert_that(self.warnings(), empty())

    def test_network_address_under_the_provider_prefix_warns(self) -> None:
        self.systems["ip"] |= {"provider": "address", "data": ["192.0.2.0", "192.0.2.1"]}
        self.systems["ip"]["config"] = {"interface": "lo", "prefix": 24}
        del self.systems["ip"]["alive"], self.systems["ip"]["down"]
        assert_that(self.warnings(), has_length(1))

    def test_look_alike_data_points_and_system_names_warn(self) -> None:
        composed, apart = "gr\u00f6\u00dfe", "gro\u0308\u00dfe"
        self.systems["ip"]["data"] = [composed, apart]
        expected = "looks identical to {} but uses different Unicode code points: "
        expected += '"gro\\u0308\\u00dfe", not "gr\\u00f6\\u00dfe"'
        reported = f"{self.place}[1]: {expected.format(self.place + '[0]')}"
        assert_that(self.warnings(), equal_to([reported]))
        self.systems["ip"]["data"] = []
        for name in (composed, apart):
            self.systems[name] = self.systems["ip"]
            self.servers["flip"]["systems"].append(name)
            self.servers["flip1"]["systems"].append(name)
        assert_that(self.warnings(), has_length(1))

    def test_check_or_witness_that_targets_a_vip_warns(self) -> None:
        self.systems["ip"]["data"] = ["192.0.2.10/24", "192.0.2.11"]
        self.systems["ip"]["check"] = {"http": "http://192.0.2.10:80/", "penalty": 1}
        self.description["witness"] = {"ping": ["192.0.2.11"]}
        del self.servers["flip2"]
        expected = [
            "cluster.system.ip.check.http: 192.0.2.10 is a VIP of system ip, so the check tests"
            " its current owner instead of this node; use an address that does not move",
            "witness.ping: 192.0.2.11 is a VIP of system ip, so its owner always reaches it; use"
            " a host outside the cluster",
        ]
        assert_that(self.warnings(), equal_to(expected))


class IneffectiveSettingTests(ConfigurationCase):
    """Settings that cannot work as intended."""

    def test_http_status_that_a_plain_get_never_has_warns(self) -> None:
        self.systems["ip"]["check"] = {"http": "http://127.0.0.1/", "expect": 101}
        expected = (
            "cluster.system.ip.check.expect: a plain GET never has the final status 101, so this"
            " check always fails; the usual status is 200"
        )
        assert_that(self.warnings(), equal_to([expected]))
        self.systems["ip"]["check"]["expect"] = 304
        assert_that(self.warnings(), has_length(1))

    def test_tcp_check_that_only_connects_warns(self) -> None:
        self.systems["ip"]["check"] = {"tcp": "127.0.0.1:5432"}
        assert_that(self.warnings(), empty())
        self.systems["ip"]["type"] = "failover"
        self.systems["ip"]["check"]["role"] = True
        expected = (
            "cluster.system.ip.check.tcp: a hung service passes this role check, because the kernel"
            ' still accepts connections; set "expect" to part of the response ("" accepts any),'
            " or use an http check"
        )
        assert_that(self.warnings(), equal_to([expected]))
        for settings in ({"expect": ""}, {"expect": "220"}, {"send": "PING\r\n"}, {"send": "\0"}):
            self.systems["ip"]["check"] = {"tcp": "127.0.0.1:5432"} | settings
            assert_that(self.warnings(), empty())

    def test_tcp_send_without_a_line_ending_warns(self) -> None:
        self.systems["ip"]["check"] = {"tcp": "127.0.0.1:6379", "send": "PING"}
        expected = r"most services respond only to a complete line; is \r\n missing?"
        assert_that(self.warnings(), equal_to([f"cluster.system.ip.check.send: {expected}"]))

    def test_shell_and_systemd_variables_in_paths_warn(self) -> None:
        self.description["control"] = "/run/flip.sock"  # by default it may be in state_dir
        for path, what in (
            ("$HOME/flip", "$HOME"),
            ("/srv/a$NAME/x", "a$NAME"),
            ("~op/flip", "~op"),
            ("/run/flip/%i", "%i"),
        ):
            self.description["state_dir"] = path
            (warning,) = self.warnings()
            expected = f'state_dir: "{what}" is not expanded; write the full path'
            assert_that(warning, starts_with(expected))
        for path in ("~/flip", "/srv/{id}/a$", "100%/~a~/b~"):
            self.description["state_dir"] = path
            reported = [warning for warning in self.warnings() if "~a~" not in warning]
            assert_that(reported, empty())
        self.systems["ip"] |= {"alive": "~/up", "down": "$HOME/down", "check": {"run": "a/b"}}
        places = [warning.partition(":")[0] for warning in self.warnings() if "expanded" in warning]
        expected = ["state_dir", "cluster.system.ip.alive", "cluster.system.ip.down"]
        assert_that(places, equal_to(expected))


class LocaleTests(ConfigurationCase):
    """A process whose locale is not UTF-8."""

    def setUp(self) -> None:
        super().setUp()
        self.systems["ip"]["data"] = ["a", "größe"]

    def test_non_ascii_data_point_warns_in_a_latin1_locale(self) -> None:
        assert_that(self.warnings(), empty())
        self.patch(sys, "getfilesystemencoding", lambda: "iso8859-1")
        expected = (
            'cluster.system.ip.data[1]: hooks receive "größe" in iso8859-1 on this node, but in'
            " UTF-8 on others; set LC_ALL=C.UTF-8 or PYTHONUTF8=1"
        )
        assert_that(self.warnings(), equal_to([expected]))

    def test_non_ascii_state_dir_is_reported_in_an_ascii_locale(self) -> None:
        self.description["id"] = "köln"
        self.servers["köln"] = self.servers.pop("flip")
        self.path.write_text(json.dumps(self.description))
        environ = {"LC_ALL": "C", "PYTHONCOERCECLOCALE": "0", "PYTHONUTF8": "0"}
        environ |= {"PYTHONPATH": str(Path(flip.__file__).parent.parent), "HOME": "/home/op"}
        code = "import sys; from flip.config import load; load(sys.argv[1])"
        command = [sys.executable, "-c", code, str(self.path)]
        reported = subprocess.run(command, env=environ, capture_output=True, text=True).stderr
        assert_that(reported, contains_string("state_dir: "))
        assert_that(reported, contains_string("cannot be encoded in ascii"))


class SizeTests(ConfigurationCase):
    """Values that are allowed but too small."""

    def test_ping_timeout_below_60_ms_warns(self) -> None:
        self.description["ping_timeout"] = 30
        expected = (
            "ping_timeout: each of the six pings of a probe gets only 5.0 ms, which a busy host"
            " can easily exceed; increase it (durations are in milliseconds)"
        )
        assert_that(self.warnings(), equal_to([expected]))
        self.description["ping_timeout"] = 60
        assert_that(self.warnings(), empty())

    def test_only_system_names_beyond_the_largest_datagram_warn(self) -> None:
        """A member's record must fit a datagram even if it lists every system as failing."""
        names = [f"{'s' * 57}{n:03}" for n in range(130)]
        for name in names:
            self.systems[name] = self.systems["ip"] | {"data": []}
        self.servers["flip"]["systems"] = ["ip", *names[:65]]
        self.servers["flip1"]["systems"] = ["ip", *names[65:]]
        assert_that("packets" in str(self.warnings()), equal_to(False))
        self.servers["flip"]["systems"] = self.servers["flip1"]["systems"] = ["ip", *names]
        expected = (
            "cluster.system: a server's systems require packets of up to 8617 bytes, but the limit"
            " is 8192. Peers may learn of a drain, a failing check or the state of a returning node"
            " only over TCP, and do not take over while that is blocked. Shorten the systems'"
            " names, or merge systems"
        )
        assert_that(self.warnings(), equal_to([expected]))

    def test_similar_warnings_are_limited_to_20(self) -> None:
        self.systems["ip"]["data"] = [f" {number}" for number in range(1000)]
        reported = self.warnings()
        assert_that(reported, has_length(21))
        assert_that(reported[-1], equal_to("cluster.system.ip.data: 980 similar warnings omitted"))

    def test_independent_warnings_are_reported_together(self) -> None:
        self.description |= {"ping_timeout": 30, "quorum": 3}
        places = [warning.partition(":")[0] for warning in self.warnings()]
        assert_that(places, contains_inanyorder("ping_timeout", "quorum"))
