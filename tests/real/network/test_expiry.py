"""Expired exclusive VIPs go in time, although the kernel's next scan has been postponed."""

import re
import signal
import subprocess
import sys
import time
from datetime import datetime

from hamcrest import assert_that, contains_string, empty, equal_to, less_than

from tests.real.network.address_case import AddressTestCase
from tests.real.network.addresses import DATA
from tests.real.network.kernel_case import KernelTestCase
from tests.support.checkout import ROOT
from tests.support.marks import first_tier, needs_quiet_cpu

MARKS = [needs_quiet_cpu]  # the shortest leases

LIMIT = 0.3
# Two addresses expire 0.3 s after a scan, which the kernel does not repeat within a second.
SCAN = f"""
import os, sys, time
sys.path.insert(0, {str(ROOT)!r})
from flip.kernel.expiry_scan import remove_expired
for ip in ("10.77.0.101", "fd77::101"):
    os.system(f"ip addr add {{ip}} dev eth0 valid_lft 1 preferred_lft 0 noprefixroute")
time.sleep(0.7)
for ip in ("10.77.0.102", "fd77::102"):
    os.system(f"ip addr replace {{ip}} dev eth0 valid_lft 600 preferred_lft 0 noprefixroute")
time.sleep(0.35)
if sys.argv[1:]:
    os.setuid(65534)
remove_expired()
time.sleep(0.1)
os.system("ip -o addr")
"""


class ScanTests(KernelTestCase):
    def state(self):
        listing = self.one.run("sh", "-c", "ip -o addr; ip route show table all").stdout
        return [line for line in listing.splitlines() if not re.search(r"[.:]102\b|fe80", line)]

    def expect_only_expired_addresses_to_go(self):
        before = self.state()
        after = self.one.run(sys.executable, "-ISc", SCAN).stdout
        assert_that(
            re.findall(r"\S+[.:]10[12](?=/)", after), equal_to(["10.77.0.102", "fd77::102"])
        )
        assert_that(self.state(), equal_to(before))

    def test_usual_host(self):
        self.expect_only_expired_addresses_to_go()

    def test_loopback_without_addresses_and_ipv6(self):
        self.one.run("sh", "-c", "echo 1 >/proc/sys/net/ipv6/conf/lo/disable_ipv6")
        self.one.run("sh", "-c", "ip addr flush dev lo && ip route add 10.78.0.0/24 dev lo")
        self.expect_only_expired_addresses_to_go()

    def test_refusal_is_an_error(self):
        result = self.one.run(sys.executable, "-ISc", SCAN, "unprivileged", check=False)
        assert_that(result.stderr, contains_string("PermissionError"))


@first_tier  # guarantees
class LateScanTests(AddressTestCase):
    def exclusive_cluster(self, **config):
        return self.cluster_with(system={"exclusive": True, "lease": 5000}, config=config)

    def lateness(self, cluster, number):
        """Signal flip1, postpone its host's scans, and return how late each VIP went."""
        ips = cluster.addresses("flip1")
        time.sleep(1.5)  # until they are renewed together
        with cluster.hosts["flip1"].popen("ip", "-batch", "-", stdin=subprocess.PIPE) as ip_tool:
            cluster.nodes["flip1"].send(number)
            time.sleep(0.3)
            events = (cluster.root / "flip1.events").read_text()
            at, valid = re.findall(r"\[(\S+)\] \d.* valid_lft (\d+)sec", events)[-1]
            expiry = datetime.fromisoformat(at).timestamp() + int(valid)
            time.sleep(max(0, expiry - 0.2 - time.time()))
            ip_tool.communicate(b"addr replace 10.78.0.1 dev lo\naddr replace fd78::1 dev lo\n")
        cluster.await_on("flip", set(DATA))
        cluster.await_on("flip1", set())
        gone = re.findall(
            r"\[(\S+)\] Deleted .* inet6? ([0-9a-f.:]+)",
            (cluster.root / "flip1.events").read_text(),
        )
        if number == signal.SIGSTOP:
            cluster.nodes["flip1"].send(signal.SIGCONT)
        else:
            (cluster.root / "flip1" / "state" / "run.json").unlink()  # or kills are damped
            cluster.start("flip1")
        cluster.await_on("flip1", ips)
        return {ip: datetime.fromisoformat(at).timestamp() - expiry for at, ip in gone if ip in ips}

    def test_vips_of_a_frozen_or_killed_daemon_go_in_time(self):
        cluster = self.exclusive_cluster()
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for _ in range(3):  # a busy machine can delay one, but the kernel alone takes 0.8 s
                latest = max(self.lateness(cluster, number).values())
                if latest < LIMIT:
                    break
            self.report(**{number.name: latest})
            assert_that(latest, less_than(LIMIT))
        assert_that(cluster.overlaps(), empty())
        self.assert_no_traceback(cluster)
