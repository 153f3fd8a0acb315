"""docs/guides/draining.md, on hosts without the program nft."""

import json
import re
import sys
import time
from collections import Counter
from subprocess import PIPE

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, is_not

from tests.labs.hosts import http_load
from tests.labs.hosts.cluster import report
from tests.labs.hosts.machines import ENVIRONMENT, output
from tests.labs.hosts.proxy import CERTIFICATE, VIP, GuideCase
from tests.support import proxy_guide
from tests.support.proxy_guide import DRAINING_PAGE
from tests.support.quiet import quiet_hosts
from tests.support.waiting import wait_until

# Once lb2 has announced the VIP, lb1 may no longer send from it.
SOURCE_CHECK = """
table netdev switch {
    set moved { type ipv4_addr; flags dynamic; }
    chain lb1 { type filter hook ingress device lb1 priority 0; ip saddr @moved drop; }
    chain lb2 {
        type filter hook ingress device lb2 priority 0
        arp saddr ip $vip add @moved { arp saddr ip }
    }
}
"""
# The client sends to the host that last sent a packet from the VIP, or announced it.
LEARNING_FROM_DATA = """
table netdev switch {
    set old { type ipv4_addr; flags dynamic; }
    chain lb1 {
        type filter hook ingress device lb1 priority 0
        ip saddr $vip add @old { ip saddr }
    }
    chain lb2 {
        type filter hook ingress device lb2 priority 0
        ip saddr $vip delete @old { ip saddr }
        arp saddr ip $vip delete @old { arp saddr ip }
    }
    chain client {
        type filter hook egress device bridge0 priority 0
        ip daddr @old ether daddr set 02:00:00:00:00:01
    }
}
"""
HEAD_START = 10  # seconds from the start of the guide's test to the move


def load_rules(namespace, rules):
    """Load rules into a namespace, with this machine's nft."""
    output("ip", "netns", "exec", namespace, "nft", "-f", "-", input=f"define vip = {VIP}\n{rules}")


class Load:
    """Keep-alive requests, short connections and downloads, with and without TLS."""

    def __init__(self, network):
        self.path = network.directory / "requests"
        command = [sys.executable, "-I", http_load.__file__, "use", VIP]
        with self.path.open("w") as file:
            self.process = network.spawn(*command, stdin=PIPE, stdout=file)
        wait_until(lambda: self.path.read_text().count("\n") > 100, "the clients are busy")

    def stop(self):
        """Return the results, after the last request has ended."""
        self.process.communicate()
        assert_that(self.process.returncode, equal_to(0))
        return [http_load.Result(*json.loads(line)) for line in self.path.read_text().splitlines()]


class DrainingGuideCase(GuideCase):
    """The guide's pair, with HTTPS and connection draining.

    :cvar http2: the words after ``ssl`` that make the proxy offer HTTP/2.
    """

    http2: str

    def setUp(self):
        super().setUp()
        _, https = proxy_guide.listeners(self.proxy)
        https = https.replace(" ssl", f" ssl {self.http2}", 1)
        for host in self.hosts:
            host.run(f"cd; {CERTIFICATE}")
            self.add_to_proxy(host, [https, *proxy_guide.age_limit(self.proxy)])
        self.change_setting("config", DRAINING_PAGE)
        self.wait_until_healthy()

    def prepare(self, host):
        super().prepare(host)
        host.run("systemctl disable --now nftables; apt-get purge -y nftables libnftables1")
        host.run("! command -v nft")
        self.load_firewall(host)

    def revive(self, host):
        # As at a real boot. A firewall that is loaded later drops the open backend connections.
        host.power_on()
        self.load_firewall(host)
        host.wait_until_booted()

    def load_firewall(self, host):
        load_rules(host.namespace, proxy_guide.step("nftables.conf").file)

    def patch_both_hosts_under_load(self):
        load = Load(self.network)
        with quiet_hosts(self.hosts):
            for host in self.hosts:
                undrain = self.drain(host)
                host.shut_down("reboot")  # no upgrade, whose duration could hide an early return
                self.revive(host)
                host.run(undrain)
                self.wait_until_served_by(self.lb1)
                self.wait_until_healthy()
            results = load.stop()
        failures = [result for result in results if result.error]
        report(f"{len(failures)} failures in {dict(Counter(result.kind for result in results))}")
        assert_that(failures, empty())
        on_lb2 = [result for result in results if (result.kind, result.host) == ("short", "lb2")]
        for old_owner, moved in (("lb1", on_lb2[0].ended), ("lb2", on_lb2[-1].ended)):
            spanning = [result for result in results if result.began < moved < result.ended - 1]
            served = [(result.kind, result.host) for result in spanning]
            assert_that(served, has_item(("download", old_owner)))

    def drain_with_http2(self):
        """Drain lb1 during a download and a series of requests. Return lb1's events."""
        curl = ["curl", "-skv", "--http2", "--fail", "--fail-early"]
        path = self.network.directory / "curl"
        download = self.network.spawn(
            *curl, "-o/dev/null", f"https://{VIP}/download", stderr=PIPE, env=ENVIRONMENT
        )
        assert_that(any("HTTP/2 200" in line for line in download.stderr))
        with path.open("w") as log:
            series = self.network.spawn(
                *curl, "--rate", "10/s", f"https://{VIP}/[1-9999]", stderr=log, env=ENVIRONMENT
            )
        wait_until(lambda: "HTTP/2 200" in path.read_text(), "the series has begun")
        report(self.lb1.run("flip drain --wait | tail -3"))
        wait_until(
            lambda: series.poll() is not None or "x-served-by: lb2" in path.read_text(),
            "the series has left lb1",
        )
        download.communicate()
        assert_that(download.returncode, equal_to(0))
        return self.lb1.run("flip events")


class NginxTests(DrainingGuideCase):
    proxy = "nginx"
    proxy_file = "/etc/nginx/conf.d/vip.conf"
    http2 = "http2"

    def test_no_request_fails_while_each_host_is_rebooted(self):
        self.patch_both_hosts_under_load()

    def test_busy_http2_connection_ends_in_time(self):
        assert_that(self.drain_with_http2(), contains_string("reset 0 connections"))


class HaproxyTests(DrainingGuideCase):
    proxy = "haproxy"
    proxy_file = "/etc/haproxy/haproxy.cfg"
    http2 = "alpn h2,http/1.1"

    def test_no_request_fails_while_each_host_is_rebooted(self):
        self.patch_both_hosts_under_load()

    def test_busy_http2_connection_is_reset_at_the_deadline(self):
        assert_that(self.drain_with_http2(), contains_string("reset 1 connection"))

    def test_network_test_passes_on_a_bridge_and_fails_on_harmful_networks(self):
        assert_that(self.try_network("flip drain"), equal_to(["lb1", "lb2"]))
        assert_that(self.try_network("flip undrain"), equal_to(["lb2", "lb1"]))

        load_rules(self.network.name, LEARNING_FROM_DATA)
        assert_that(self.try_network("flip drain"), is_not(equal_to(["lb1", "lb2"])))
        load_rules(self.network.name, "delete table netdev switch")
        self.lb1.run("flip undrain")
        self.wait_until_served_by(self.lb1)
        wait_until(lambda: VIP not in self.lb2.addresses("lo"), "lb2 has drained")

        load_rules(self.network.name, SOURCE_CHECK)
        assert_that(self.try_network("flip drain"), equal_to(["lb1", "FAILED", "lb2"]))

    def test_upload_of_the_network_test_survives_a_drain(self):
        step = proxy_guide.step("--data-binary", DRAINING_PAGE)
        client = self.network.spawn("sh", "-c", step.script, stdout=PIPE, env=ENVIRONMENT)
        uploads = "ss -Htn state established sport = :80"
        wait_until(lambda: self.lb1.run(uploads).strip(), "the upload has begun")
        self.lb1.run("flip drain")
        printed, _ = client.communicate()
        assert step.matches(printed), printed

    def try_network(self, command):
        """Run the guide's test around a command on lb1, and return the last word of each line."""
        script = proxy_guide.step("telnet", DRAINING_PAGE).script
        client = self.network.spawn("sh", "-c", script, stdout=PIPE, env=ENVIRONMENT)
        time.sleep(HEAD_START)
        self.lb1.run(command)
        printed, _ = client.communicate()
        report(printed)
        return re.findall(r"\w+$", printed, re.M)
