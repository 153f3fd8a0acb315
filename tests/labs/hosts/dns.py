"""docs/guides/dns.md, typed as it is printed on two empty hosts, with dnsmasq and with unbound."""

import json
import re
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from subprocess import DEVNULL

from hamcrest import assert_that, equal_to, greater_than, less_than

from flip.config.parsing.document import parse
from tests.labs.hosts import dns_client
from tests.labs.hosts.cluster import ClusterCase, report
from tests.labs.hosts.machines import build_tree_with_downloads, output
from tests.labs.hosts.traffic import Pings
from tests.support import proxy_guide
from tests.support.manual import DOCS
from tests.support.required import require
from tests.support.waiting import wait_until

PAGE = DOCS / "guides" / "dns.md"
FILE = "/etc/flip/flip.json"
VIPS = ("192.0.2.10", "2001:db8::10")
UPSTREAM = "192.0.2.53"
LOCAL_NAME, FORWARDED_NAME = "health.home.arpa", "example.com"
HANDOVER = 1.0  # seconds of outage; less than any failure detection
FAILOVER = 8.0  # seconds of outage
UPSTREAM_FAILOVER = 20.0  # seconds of outage


def start_upstream(network):
    """Serve one name with a TTL of 0, so that no cache hides a failure."""
    network.ip(f"address add {UPSTREAM}/24 dev bridge0")
    command = "dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts"
    options = f"--listen-address={UPSTREAM} --host-record={FORWARDED_NAME},192.0.2.80"
    return network.spawn(*command.split(), *options.split(), stderr=DEVNULL)


def with_checks(text):
    """Return a file after the guide's two edits, which must result in the system that it shows."""
    shown = proxy_guide.settings("ip", PAGE)["ip"]
    settings, _ = parse(text.encode())
    system = settings["cluster"]["system"]["ip"]
    system.update(type=shown["type"], check=shown["check"])
    assert_that(system, equal_to(shown))
    return json.dumps(settings)


class GuideCase(ClusterCase):
    """The hosts dns1 and dns2, a client host, and an upstream that forwards nothing.

    :cvar resolver: the name of the resolver's package and unit.
    :cvar resolver_file: the configuration file that the guide writes for it.
    """

    resolver: str
    resolver_file: str

    def setUp(self):
        require("dnsmasq")
        tree = build_tree_with_downloads(["bind9-dnsutils", "dnsmasq", "unbound"])
        self.boot(3, trees=[tree] * 3, stem="dns")
        for host in self.hosts:
            self.enable_ipv6(host)
        self.client = self.hosts.pop()
        self.client.run("apt install -y bind9-host")
        self.dns1, self.dns2 = self.hosts
        self.network.ip("address add 2001:db8::fe/64 dev bridge0 nodad")
        self.upstream = start_upstream(self.network)
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.prepare, self.hosts))
        printed = self.type(self.dns1, "flip init")
        self.dns2.run(re.search(r"^\s*(flip init --from .*)$", printed, re.M)[1])
        for host in self.hosts:
            self.add_checks(host)
            self.type(host, "flip check")
        self.wait_until_recovered()

    def enable_ipv6(self, host):
        settings = f"[Network]\nLinkLocalAddressing=ipv6\nAddress=2001:db8::{host.number}/64\n"
        host.write("/etc/systemd/network/eth0.network.d/ipv6.conf", settings)
        host.run("systemctl restart systemd-networkd")

    def prepare(self, host):
        host.run("cp /mnt/flip-ha.deb /root/flip-ha_0_all.deb")
        self.type(host, "./flip-ha_")
        self.type(host, f"apt install -y {self.resolver}")
        self.type(host, "host -t A health")

    def add_checks(self, host):
        host.write("/root/edited", with_checks(host.run(f"cat {FILE}")))
        host.run(f"cp /root/edited {FILE}")

    def type(self, host, words, status=0):
        """Run the guide's block that has some words, and compare its output with the guide's."""
        step = proxy_guide.step(words, PAGE)
        script = step.script.replace("apt update\n", "")  # the hosts reach no mirror
        script = re.sub(r"(systemctl \w+) dnsmasq", rf"\1 {self.resolver}", script)
        result = host.attempt(f"cd; export DEBIAN_FRONTEND=noninteractive\n{script}")
        transcript = f"{host}: {script}{result.stdout}"
        assert_that(result.returncode, equal_to(status), transcript)
        assert_that(step.matches(result.stdout), f"not the guide's output: {transcript}")
        return result.stdout

    def answers(self, vip, options=""):
        return self.client.attempt(f"host -W1 -tA {options} {LOCAL_NAME}. {vip}").returncode == 0

    def wait_until_served_by(self, host):
        """Wait until a host has taken over, and both VIPs answer over UDP and TCP."""
        wait_until(lambda: self.holders(VIPS[0]) == [host], f"{host} is the owner", interval=0.2)
        wait_until(
            lambda: all(self.answers(vip) and self.answers(vip, "-T") for vip in VIPS),
            f"{host} answers",
        )

    def wait_until_recovered(self):
        self.wait_until_healthy()
        self.wait_until_served_by(self.dns1)

    @contextmanager
    def outage(self, event, limit, name=FORWARDED_NAME):
        """Query both VIPs, and assert that neither is silent for `limit` seconds."""
        ipv4, ipv6 = (Pings(self.network, [vip], (dns_client.__file__, name)) for vip in VIPS)
        yield
        ipv4.stop()
        ipv6.stop()
        report(f"{event}: IPv4 {ipv4.outage:.2f} s, IPv6 {ipv6.outage:.2f} s")
        assert_that(max(ipv4.outage, ipv6.outage), less_than(limit), event)

    def fail_over(self, event, limit, fault, repair):
        """Run a command on dns1 that moves the VIPs, and one that brings them back."""
        with self.outage(event, limit):
            self.dns1.run(fault)
            self.wait_until_served_by(self.dns2)
        with self.outage("failback", HANDOVER):
            self.dns1.run(repair)
            self.wait_until_recovered()

    def revive(self):
        self.dns1.power_on()
        self.dns1.wait_until_booted()
        self.wait_until_recovered()

    def fail_resolver(self):
        self.type(self.client, "example.com")
        with self.outage("resolver stops", FAILOVER):
            self.type(self.dns1, "systemctl stop", status=1)
            self.wait_until_served_by(self.dns2)
        with self.outage("failback", HANDOVER):
            self.type(self.dns1, "systemctl start")
            self.wait_until_served_by(self.dns1)
        kill = f"systemctl kill {self.resolver} --signal"
        self.fail_over("resolver hangs", FAILOVER, f"{kill} STOP", f"{kill} CONT")
        with self.outage("resolver restarts", FAILOVER):
            self.dns1.run(f"systemctl restart {self.resolver}")
            self.wait_until_recovered()
        with self.outage("resolver restarts after a drain", HANDOVER):
            self.type(self.dns1, "flip drain")
            self.wait_until_recovered()

    def fail_host(self):
        self.fail_over("flip stops", HANDOVER, "systemctl stop flip", "systemctl start flip")
        with self.outage("reboot and failback", HANDOVER):
            self.dns1.shut_down("reboot")
            self.wait_until_served_by(self.dns2)
            self.revive()
        with self.outage("power cut", FAILOVER):
            self.dns1.cut_power()
            self.wait_until_served_by(self.dns2)
        with self.outage("failback", HANDOVER):
            self.revive()
        with self.outage("flip is killed", FAILOVER):
            self.dns1.run("systemctl kill --signal KILL flip")
            self.wait_until_recovered()

    def fail_upstream(self):
        route = f"blackhole {UPSTREAM}"
        commands = f"ip route add {route}", f"ip route delete {route}"
        self.fail_over("owner loses the upstream", UPSTREAM_FAILOVER, *commands)
        with self.outage("upstream fails, local name", HANDOVER, LOCAL_NAME):
            self.upstream.send_signal(signal.SIGSTOP)
            for host in self.hosts:
                self.wait_until_demoted(host)
            self.wait_until_served_by(self.dns1)
        for host in self.hosts:
            health = host.attempt("flip health")
            assert_that(health.returncode, equal_to(1), health.stdout)
        with self.outage("resolver stops too, local name", FAILOVER, LOCAL_NAME):
            self.dns1.run(f"systemctl stop {self.resolver}")
            self.wait_until_served_by(self.dns2)
        self.upstream.send_signal(signal.SIGCONT)
        self.type(self.dns1, "systemctl start")
        self.wait_until_recovered()

    def wait_until_demoted(self, host):
        wait_until(
            lambda: "upstream" in host.attempt("flip health").stdout,
            lambda: host.attempt("flip status").stdout,
            interval=1,
        )

    def edit_resolver(self, host, expression):
        host.run(f"sed -i '{expression}' {self.resolver_file}; systemctl restart {self.resolver}")

    def follow_the_guide(self):
        self.fail_resolver()
        self.fail_host()
        self.fail_upstream()
        self.edit_resolver(self.dns1, f"/{LOCAL_NAME}/d")  # it now replies with an error
        self.wait_until_served_by(self.dns2)


class DnsmasqTests(GuideCase):
    resolver = "dnsmasq"
    resolver_file = "/etc/dnsmasq.d/vip.conf"

    def test_clients_are_answered_through_each_failure(self):
        self.follow_the_guide()

    def test_listening_modes_and_router_advertisements_work_as_documented(self):
        for expression in ("/bind-dynamic/d", "s/interface=eth0/local-service/"):
            self.edit_resolver(self.dns2, expression)
            self.fail_over("drain", HANDOVER, "flip drain --wait", "flip undrain")

        self.edit_resolver(self.dns1, "s/interface=eth0/interface=ens3/")
        self.wait_until_served_by(self.dns2)
        self.edit_resolver(self.dns1, "s/interface=ens3/interface=eth0/")
        self.wait_until_recovered()

        (advertising,) = re.findall(r"```ini\n(.*?)```", PAGE.read_text(), re.S)
        self.dns1.write("/etc/dnsmasq.d/advertising.conf", advertising)
        assert_that(self.advertised_lifetime(), greater_than(600))
        self.dns1.run(f"sed -i s,/128,/64, {FILE}; flip reload")
        wait_until(lambda: "::10/64" in self.dns1.run("flip status"), "the VIP has a /64")
        wait_until(lambda: "::10/128" in self.dns1.run("ip address"), "it is added as a /128")
        assert_that(self.advertised_lifetime(), greater_than(600))

    def advertised_lifetime(self):
        """Return the seconds for which a client prefers an address that it has just configured."""
        selection = "dev bridge0 scope global dynamic"
        self.dns1.run("systemctl stop dnsmasq")
        self.network.ip(f"-6 address flush {selection}")
        self.dns1.run("systemctl start dnsmasq")
        lifetimes = []

        def is_configured():
            text = output(*f"ip -json -n {self.network.name} address show {selection}".split())
            lifetimes.extend(re.findall(r'"preferred_life_time":(\d+)', text))
            return lifetimes

        wait_until(is_configured, "the client has an address", interval=0.2)
        report(f"advertised lifetime: {lifetimes[0]} s")
        return int(lifetimes[0])


class UnboundTests(GuideCase):
    resolver = "unbound"
    resolver_file = "/etc/unbound/unbound.conf.d/vip.conf"

    def prepare(self, host):
        super().prepare(host)
        self.type(host, "no-dnssec")  # the upstream has no signatures

    def test_clients_are_answered_through_each_failure(self):
        self.follow_the_guide()
        self.edit_resolver(self.dns2, "s/interface-automatic: yes/interface: 0.0.0.0/")
        assert_that(self.answers(self.dns2.address))
        assert_that(not self.answers(VIPS[0]), "the guide's warning is outdated")
