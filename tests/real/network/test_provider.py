"""The address provider on a real LAN, judged by kernel events and by a client."""

from __future__ import annotations

import os
import signal
import sys
import time
from functools import partial

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than

from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network import idle
from tests.real.network.address_case import AddressTestCase
from tests.real.network.addresses import DATA, FOUR, AddressLan
from tests.real.network.namespaces import Host
from tests.support.marks import first_tier, needs_quiet_cpu
from tests.support.quiet import quiet_nodes
from tests.support.required import require

LEASE = 2.0  # seconds; the minimum
LATE = 1.2  # seconds by which a kernel may be late


@first_tier
class FailoverTests(AddressTestCase):
    """VIPs move when their node stops and returns."""

    def test_vips_follow_a_crash_a_return_a_stop_and_a_restart(self) -> None:
        require("ping")
        cluster = self.cluster_with(config={"kernel_lease": False})  # so that VIPs are left over
        self.crash_and_return(cluster)
        self.stop(cluster)
        self.restart(cluster)
        self.assert_no_traceback(cluster)

    def crash_and_return(self, cluster: AddressLan) -> None:
        """Check that IPv4 and IPv6 fail over, the client learns of it, and they fail back."""
        client, successor, host = cluster.client, cluster.hosts["flip"], cluster.hosts["flip1"]
        moving = cluster.addresses("flip1")
        assert_that(len(moving), equal_to(2))
        for ip in moving:
            client.run("ping", "-c1", "-w60", ip)
            assert_that(client.neighbour(ip), equal_to(host.mac()))
        at = time.time()
        cluster.kill("flip1")
        host.run("ip", "link", "set", "eth0", "down")
        took = cluster.await_on("flip", set(DATA))
        cluster.wait(
            lambda: {client.neighbour(ip) for ip in moving} == {successor.mac()},
            5,
            "the client learns",
        )
        host.run("ip", "link", "set", "eth0", "up")
        host.run("ip", "addr", "add", f"{host.address6}/64", "dev", "eth0", "nodad")
        cluster.start("flip1")
        cluster.await_on("flip1", moving)
        cluster.await_on("flip", set(DATA) - moving)
        back = max(cluster.gap(ip, at + took + 0.1) for ip in moving)
        self.report(takeover=took, return_gap=back)

    def stop(self, cluster: AddressLan) -> None:
        """Check that a graceful stop hands over without two owners."""
        cluster.await_settled()
        at, moving = time.time(), cluster.addresses("flip1")
        with quiet_nodes(cluster):
            cluster.nodes["flip1"].send(signal.SIGTERM)
            cluster.nodes["flip1"].wait(10)
            cluster.await_on("flip", set(DATA))
            assert_that(cluster.addresses("flip1"), empty())
            gaps = [cluster.gap(ip, at) for ip in moving]
            self.report(longest_gap=max(gaps))
            assert_that(cluster.overlaps(at), empty())
            cluster.start("flip1")
            cluster.await_settled()

    def restart(self, cluster: AddressLan) -> None:
        """Check that a restart removes the unwanted leftovers of a killed process (R4)."""
        moving, host = cluster.addresses("flip1"), cluster.hosts["flip1"]
        ip = next(ip for ip in FOUR if ip not in moving)
        cluster.kill("flip1")
        cluster.await_on("flip", set(DATA))
        assert_that(cluster.addresses("flip1"), equal_to(moving))
        host.run("ip", "addr", "add", f"{ip}/24", "dev", "eth0")  # not flip's
        host.run("ip", "addr", "add", f"{ip}/32", "dev", "eth0", "label", "eth0:flip")
        cluster.start("flip1")
        cluster.wait(lambda: f"{ip}/32" not in host.addresses(), 10, "flip's own is removed")
        assert_that(f"{ip}/24" in host.addresses(), equal_to(True))


@needs_quiet_cpu  # the shortest leases
@first_tier  # guarantees
class KernelLeaseTests(AddressTestCase):
    """The kernel removes addresses that are not renewed."""

    def test_addresses_of_a_stopped_or_killed_node_expire(self) -> None:
        cluster = self.cluster_with(config={"kernel_lease": LEASE * 1000})
        time.sleep(LEASE)
        moving = cluster.addresses("flip1")
        assert_that(len(moving), equal_to(2))  # so they have been renewed
        cluster.nodes["flip1"].send(signal.SIGSTOP)
        cluster.await_on("flip1", set(), limit=LEASE + LATE)
        cluster.await_on("flip", set(DATA))
        at = time.time()
        cluster.nodes["flip1"].send(signal.SIGCONT)
        # After resuming, the node acquires nothing before its peer has released it.
        cluster.await_on("flip1", moving)
        cluster.await_on("flip", set(DATA) - moving)
        gap = max(cluster.gap(ip, at) for ip in moving)
        assert_that(cluster.overlaps(at), empty())
        cluster.await_settled()
        cluster.kill("flip1")
        took = cluster.await_on("flip1", set(), limit=LEASE + LATE)
        self.report(gap_after_resume=gap, killed_and_gone_after=took)
        assert_that(took, greater_than(LEASE / 2))
        cluster.await_on("flip", set(DATA))
        self.assert_no_traceback(cluster)

    def test_wait_for_lease_delays_the_takeover_until_the_expiry(self) -> None:
        config = {"kernel_lease": LEASE * 1000, "wait_for_lease": True}
        cluster = self.cluster_with(config=config)
        moving = cluster.addresses("flip1")
        at = time.time()
        cluster.kill("flip1")
        waiting = cluster.wait(
            lambda: "wait_for_lease" in str((cluster.status("flip") or {}).get("systems")),
            8,
            "the status shows the wait",
        )
        took = cluster.await_on("flip", set(DATA))
        gaps = [cluster.gap(ip, at) for ip in moving]
        self.report(down_after=waiting, taken_after=waiting + took, gap=max(gaps))
        assert_that(cluster.overlaps(at), empty())


@needs_quiet_cpu  # the shortest leases
@first_tier  # guarantees
class ExclusiveTests(AddressTestCase):
    """The kernel lease prevents two owners."""

    shared = False

    def test_stall_partition_and_crash_never_cause_two_owners(self) -> None:
        cluster = self.cluster_with(
            system={"exclusive": True, "lease": 4000}, config={"shared_lease": self.shared}
        )
        moving = cluster.addresses("flip1")
        node, host = cluster.nodes["flip1"], cluster.hosts["flip1"]
        outages = {}
        for fault, begin, end in (
            ("stall", partial(node.send, signal.SIGSTOP), partial(node.send, signal.SIGCONT)),
            (
                "partition",
                partial(cluster.lan.split, [host]),
                partial(cluster.lan.split, [host], False),
            ),
            ("killed", partial(cluster.kill, "flip1"), partial(cluster.start, "flip1")),
        ):
            at = time.time()
            begin()
            cluster.await_on("flip", set(DATA))
            outages[fault] = max(cluster.gap(ip, at) for ip in moving)
            end()
            cluster.await_on("flip1", moving)
            cluster.await_on("flip", set(DATA) - moving)
        self.report(**outages)
        assert_that(cluster.overlaps(), empty())
        self.assert_no_traceback(cluster)


@needs_quiet_cpu  # the shortest leases
class SharedLeaseTests(ExclusiveTests):
    """The same with one shared lifetime for the IPv4 addresses."""

    shared = True


class InterferenceTests(AddressTestCase):
    """Other programs and hosts interfere with the VIPs."""

    def test_removed_vip_is_restored_and_a_conflicting_host_is_named(self) -> None:
        cluster = self.cluster_with()
        host = cluster.hosts["flip1"]
        ip = next(ip for ip in FOUR if ip in cluster.addresses("flip1"))
        at = time.time()
        host.run("ip", "addr", "del", f"{ip}/32", "dev", "eth0")
        cluster.wait(lambda: cluster.event_texts("flip1", "address-removed"), 5, "an event")
        cluster.wait(lambda: ip in cluster.addresses("flip1"), 5, "it is back")
        self.report(gap=cluster.gap(ip, at))
        cluster.client.run("ip", "addr", "add", f"{ip}/32", "dev", "eth0")
        cluster.kill("flip1")
        host.run("ip", "link", "set", "eth0", "down")
        cluster.await_on("flip", set(DATA))
        cluster.wait(lambda: cluster.event_texts("flip", "address-conflict"), 5, "an event")
        (text,) = cluster.event_texts("flip", "address-conflict")
        assert_that(text, contains_string(f"{cluster.client.mac()} answers for {ip}"))

    def test_on_conflict_wait_acquires_only_after_the_conflict_ends(self) -> None:
        cluster = self.cluster_with(config={"on_conflict": "wait"})
        ip = next(ip for ip in FOUR if ip in cluster.addresses("flip1"))
        cluster.client.run("ip", "addr", "add", f"{ip}/32", "dev", "eth0")
        cluster.kill("flip1")
        cluster.hosts["flip1"].run("ip", "link", "set", "eth0", "down")
        cluster.await_on("flip", set(DATA) - {ip})
        time.sleep(1.5)
        assert_that(cluster.addresses("flip"), equal_to(set(DATA) - {ip}))
        cluster.client.run("ip", "addr", "del", f"{ip}/32", "dev", "eth0")
        cluster.await_on("flip", set(DATA), limit=6)


class ClientTests(AddressTestCase):
    """Clients that are connected to a VIP when it moves."""

    def test_drain_resets_only_connections_to_the_moved_vip(self) -> None:
        cluster = self.cluster_with()
        own = cluster.hosts["flip1"].address
        moves, stays = (
            next(ip for ip in FOUR if ip in cluster.addresses(id)) for id in ("flip1", "flip")
        )
        for id, host in cluster.hosts.items():
            host.popen(sys.executable, idle.__file__, "serve", id, "80")
        outputs = {ip: cluster.root / f"{ip}.out" for ip in (moves, stays, own)}
        for ip, path in outputs.items():
            with path.open("w") as output:
                args = (sys.executable, idle.__file__, "listen", ip, "80")
                cluster.client.popen(*args, stdout=output)
        for path in outputs.values():
            cluster.wait(path.read_text, 10, "a client gets a greeting")
        cluster.flip("drain", "--socket", str(cluster.root / "flip1" / "control"))
        cluster.await_on("flip1", set())
        after = cluster.wait(
            lambda: "flip\n" in outputs[moves].read_text(), 10, "the next owner greets"
        )
        self.report(back_after=after)
        greetings = [path.read_text().split() for path in outputs.values()]
        assert_that(greetings, equal_to([["flip1", "reset", "flip"], ["flip"], ["flip1"]]))
        self.assert_no_traceback(cluster)


class TwoLinks(AddressLan):
    """Hosts with a separate interface for the VIPs."""

    def prepare(self) -> None:
        for host in self.hosts.values():
            self.plug(host)

    def plug(self, host: Host) -> None:
        """Create the interface."""
        host.run("ip", "link", "add", "vip0", "type", "veth", "peer", "name", "peer0")
        for end in ("vip0", "peer0"):
            host.run("ip", "link", "set", end, "up")

    def addresses(self, id: str, interface: str | None = None) -> set[str]:
        return super().addresses(id, interface or "vip0")


class LinkTests(AddressTestCase):
    """A link goes down, or an interface is deleted."""

    def test_vips_move_without_a_timeout_and_return_with_the_link(self) -> None:
        cluster = TwoLinks(FOUR, {"interface": "vip0"})  # the README's slow timers
        cluster.__enter__()
        self.addCleanup(cluster.close)
        moving, host = cluster.addresses("flip1"), cluster.hosts["flip1"]
        host.run("ip", "link", "set", "peer0", "down")  # the cable is unplugged
        down = cluster.await_on("flip", set(FOUR), limit=5)
        status = cluster.status("flip1") or {}
        assert_that(status["systems"]["ip"]["ineligible"], contains_string("link down: vip0"))
        host.run("ip", "link", "set", "peer0", "up")
        cluster.await_on("flip1", moving)
        cluster.await_on("flip", set(FOUR) - moving)
        host.run("ip", "link", "del", "vip0")
        vanished = cluster.wait(lambda: cluster.addresses("flip") == set(FOUR), 5, "moved")
        cluster.plug(host)
        cluster.await_on("flip1", moving)
        self.report(down=down, vanished=vanished)
        self.assert_no_traceback(cluster)


class UnprivilegedTests(AddressTestCase):
    """Nodes run as a user with only CAP_NET_ADMIN and CAP_NET_RAW, as in etc/flip@.service."""

    CAPABILITIES = "+net_admin,+net_raw"

    def test_failover_works_with_two_ambient_capabilities(self) -> None:
        cluster = self.cluster_as(self.CAPABILITIES)
        cluster.__enter__()
        moving = cluster.addresses("flip1")
        cluster.kill("flip1")
        cluster.await_on("flip", set(DATA))
        assert_that(len(moving), equal_to(2))
        self.assert_no_traceback(cluster)

    def test_node_without_capabilities_names_them_and_acquires_nothing(self) -> None:
        cluster = self.cluster_as("-all")
        cluster.lan.__enter__()
        cluster.start("flip")
        cluster.await_log("flip", "CAP_NET_ADMIN and CAP_NET_RAW missing")
        cluster.wait(lambda: cluster.status("flip"), 10, "status")
        status = cluster.status("flip") or {}
        assert_that(" ".join(status["alarms"]), contains_string("CAP_NET_ADMIN"))
        assert_that(cluster.addresses("flip"), empty())

    def cluster_as(self, capabilities: str) -> AddressLan:
        """Return a cluster whose nodes run as the user nobody, with only these capabilities."""

        class Unprivileged(AddressLan):
            def prefix(self, id: str) -> list[str]:
                args = ["setpriv", "--bounding-set", f"-all,{capabilities}", "--inh-caps"]
                args += [f"-all,{capabilities}", "--ambient-caps", f"-all,{capabilities}"]
                args += ["--reuid", str(NOBODY), "--clear-groups", "--"]
                return self.hosts[id].command(*args)

        cluster = Unprivileged(**QUICK_GOSSIP)
        self.addCleanup(cluster.close)
        for place in (cluster.root, *cluster.root.rglob("*")):
            os.chown(place, NOBODY, -1)
        return cluster


NOBODY = 65534
