"""docs/guides/proxy.md, typed as it is printed on two empty hosts, with HAProxy and with nginx."""

import json
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from subprocess import DEVNULL, PIPE

from hamcrest import assert_that, contains_string, empty, equal_to, less_than

from flip.config.parsing.document import parse
from tests.labs.hosts import http_load
from tests.labs.hosts.cluster import ClusterCase, report
from tests.labs.hosts.machines import ENVIRONMENT, build_tree_with_downloads, output
from tests.labs.hosts.relay import MailRelay
from tests.labs.hosts.traffic import Pings, Removals
from tests.support import manual, proxy_guide
from tests.support.waiting import wait_until

FILE = "/etc/flip/flip.json"
VIP, IPV6_VIP = "192.0.2.10", "2001:db8::10"
SECOND_VIP = "192.0.2.11"
HEALTH_CHECKS_PAGE = manual.DOCS / "guides" / "health-checks.md"
BACKENDS = ("192.0.2.21", "192.0.2.22")
HANDOVER = 1.0  # seconds of outage; less than any failure detection
REACTION = 8.0  # seconds within which a node would have taken over
CERTIFICATE = (
    "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=site -keyout key.pem -out chain.pem;"
    " cat chain.pem key.pem > /etc/ssl/private/site.pem"
)


class GuideCase(ClusterCase):
    """The hosts lb1 and lb2, and two backends on the client.

    :cvar proxy: the name of the proxy's package and unit.
    :cvar proxy_file: the configuration file that the guide writes for it.
    """

    proxy: str
    proxy_file: str

    def setUp(self):
        tree = build_tree_with_downloads(["curl", "nftables", "haproxy", "nginx"])
        self.boot(2, trees=[tree, tree], stem="lb")
        self.lb1, self.lb2 = self.hosts
        self.start_backends()
        self.relay = MailRelay(self.network)
        self.everywhere("cp /mnt/flip-ha.deb /root/flip-ha_0_all.deb")
        self.create_cluster()
        self.wait_until_served_by(self.lb1)
        self.wait_until_healthy()

    def create_cluster(self):
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.prepare, self.hosts))
        printed = self.type(self.lb1, "flip init")
        self.lb2.run(re.search(r"^\s*(flip init --from .*)$", printed, re.M)[1])
        for host in self.hosts:
            self.type(host, "enable --now")

    def prepare(self, host):
        self.type(host, "./flip-ha_")
        self.configure_proxy(host)

    def configure_proxy(self, host):
        self.type(host, "ip_nonlocal_bind")
        self.type(host, f"apt install -y {self.proxy}")
        self.type(host, "curl -si")
        self.type(host, "nftables.conf")

    def start_backends(self):
        self.network.ip("link set lo up")
        for address in BACKENDS:
            self.network.ip(f"address add {address}/24 dev bridge0")
            server = [sys.executable, "-I", http_load.__file__, "serve", address]
            self.network.spawn(*server, stderr=DEVNULL)

    def type(self, host, words, status=0):
        """Run the guide's block that has some words, and compare its output with the guide's."""
        step = proxy_guide.step(words)
        script = step.script.replace("apt update\n", "")  # the hosts reach no mirror
        script = re.sub(r"(systemctl \w+) haproxy", rf"\1 {self.proxy}", script)
        result = host.attempt(f"cd; export DEBIAN_FRONTEND=noninteractive\n{script}")
        transcript = f"{host}: {script}{result.stdout}"
        assert_that(result.returncode, equal_to(status), transcript)
        assert_that(step.matches(result.stdout), f"not the guide's output: {transcript}")
        return result.stdout

    def client(self, script):
        """Run a shell command on the client, without this machine's proxy settings."""
        process = self.network.spawn("sh", "-c", script, stdout=PIPE, env=ENVIRONMENT)
        return process.communicate()[0]

    def wait_until_served_by(self, host, url=f"http://{VIP}/"):
        """Return the seconds until only this host has the VIP, and a backend answers through it."""
        request = f"curl -skIg --max-time 0.3 {url}"

        def serves():
            headers = self.client(request).lower()
            return " 200 ok" in headers and f"x-served-by: {host}" in headers

        return wait_until(lambda: self.holders(VIP) == [host] and serves(), f"{host} serves {url}")

    def wait_for_alarm(self, code):
        for host in self.hosts:
            wait_until(
                lambda host=host: f"[{code}]" in host.attempt("flip status").stdout,
                f"{host} raises {code}",
            )

    @contextmanager
    def unmoved(self):
        """Assert that no host loses an address."""
        removals = Removals(self.network, self.hosts)
        yield
        assert_that(removals.stop(), empty())

    def revive(self, host):
        host.power_on()
        host.wait_until_booted()

    def fail_over(self):
        self.type(self.lb1, "flip status")
        request = proxy_guide.step("x-served-by")
        wait_until(lambda: request.matches(self.client(request.script)), "the client is served")

        self.type(self.lb1, "systemctl stop", status=1)
        self.wait_until_served_by(self.lb2)
        wait_until(lambda: "served by lb2" in "".join(self.relay.subjects()), "a mail says so")
        self.type(self.lb1, "systemctl start")
        report(f"proxy started: back after {self.wait_until_served_by(self.lb1):.1f} s")
        self.wait_until_healthy()

        self.lb1.run(f"systemctl kill --signal=STOP {self.proxy}")
        report(f"proxy hangs: failover after {self.wait_until_served_by(self.lb2):.1f} s")
        self.lb1.run(f"systemctl kill --signal=CONT {self.proxy}")
        self.wait_until_served_by(self.lb1)
        self.wait_until_healthy()

        self.lb1.cut_power()
        report(f"power cut: failover after {self.wait_until_served_by(self.lb2):.1f} s")
        self.type(self.lb2, "# on lb2", status=1)
        self.revive(self.lb1)
        self.wait_until_served_by(self.lb1)
        self.wait_until_healthy()

    def drain(self, host):
        """Type the commands that precede a patch, and return the one that follows it."""
        *before, undrain, _health = manual.PATCH_HOST.commands()
        outputs = [host.run(line.replace("web1", host.name)) for line in before]
        report(f"{host}: {outputs[-1]}")
        return undrain

    def patch(self):
        pings = Pings(self.network, [VIP])
        undrain = self.drain(self.lb1)
        self.wait_until_served_by(self.lb2)
        wait_until(
            lambda: "lb1 is drained" in self.lb2.attempt("flip health").stdout, "lb2 names lb1"
        )
        self.lb1.run("DEBIAN_FRONTEND=noninteractive apt full-upgrade -y")
        self.lb1.shut_down("reboot")
        self.revive(self.lb1)
        assert_that(self.holders(VIP), equal_to([self.lb2]))
        self.lb1.run(undrain)
        self.wait_until_served_by(self.lb1)
        self.wait_until_healthy()
        pings.stop()
        report(f"patch lb1: {pings}")
        assert_that(pings.outage, less_than(HANDOVER))

    def change_setting(self, name, page=proxy_guide.PAGE):
        """Copy a setting from a guide with ``flip edit``, and save it on both hosts."""
        with self.edited() as settings:
            settings["cluster"]["system"]["ip"].update(proxy_guide.settings(name, page))

    @contextmanager
    def edited(self):
        """Yield the cluster's settings, and commit and save what becomes of them."""
        settings, _ = parse(self.lb1.run("flip config").encode())
        del settings["key_file"]  # the editor shows only the cluster-wide settings
        yield settings
        self.lb1.write("/root/edited", json.dumps(settings))
        edit = "EDITOR='cp /root/edited' flip edit"
        self.lb1.run(f'echo y | script --quiet --return --command "{edit}" /dev/null')
        self.everywhere(manual.SAVE)

    def add_listeners(self, host):
        """Make a host's proxy listen for IPv6 and for HTTPS."""
        host.run("sysctl net.ipv6.conf.eth0.disable_ipv6=0")
        host.run(f"ip address add 2001:db8::{host.number}/64 dev eth0 nodad")
        host.run(f"cd; {CERTIFICATE}")
        self.add_to_proxy(host, proxy_guide.listeners(self.proxy))

    def add_to_proxy(self, host, lines):
        """Add lines to the proxy's file, and reload it."""
        text = host.run(f"cat {self.proxy_file}") + "\n"
        host.write(self.proxy_file, proxy_guide.with_lines(text, lines))
        self.type(host, "reload haproxy")

    def reconfigure(self):
        self.network.ip("address add 2001:db8::fe/64 dev bridge0 nodad")
        with self.unmoved():
            self.change_setting("failback")
            self.add_listeners(self.lb2)
            self.add_listeners(self.lb1)
            self.change_setting("data")
            self.wait_until_served_by(self.lb1, f"http://[{IPV6_VIP}]/")
            self.wait_until_served_by(self.lb1, f"https://{VIP}/")
            self.wait_until_healthy()

        self.lb1.run(f"systemctl stop {self.proxy}")
        self.wait_until_served_by(self.lb2, f"http://[{IPV6_VIP}]/")
        with self.unmoved():
            self.lb1.run(f"systemctl start {self.proxy}")
            wait_until(lambda: "RETURNED" in self.lb1.attempt("flip status").stdout, "lb1 waits")
        self.lb1.run("flip undrain")
        self.wait_until_served_by(self.lb1, f"http://[{IPV6_VIP}]/")

    def follow_the_guide(self):
        self.fail_over()
        self.patch()
        self.reconfigure()


class NginxTests(GuideCase):
    proxy = "nginx"
    proxy_file = "/etc/nginx/conf.d/vip.conf"

    def test_set_up_fail_over_patch_and_reconfigure(self):
        self.follow_the_guide()


class AfterQuickStartCase(GuideCase):
    """The guide without its steps 1 and 5, on the cluster of the README's quick start."""

    def create_cluster(self):
        steps = manual.quick_start()
        self.everywhere("cd; DEBIAN_FRONTEND=noninteractive apt install -y curl nftables nginx")
        self.everywhere("cd; dpkg --install flip-ha_0_all.deb")
        printed = self.lb1.run(steps.init)
        self.lb2.run(re.search(r"^flip init --from .*$", printed, re.M)[0])
        self.everywhere(steps.start)
        self.wait_until_healthy()
        pings = Pings(self.network, [VIP])
        self.continue_quick_start()
        pings.stop()
        assert_that(pings.outage, less_than(HANDOVER))


class NginxAfterQuickStartTests(AfterQuickStartCase):
    proxy = "nginx"

    def continue_quick_start(self):
        with self.unmoved():
            for host in self.hosts:
                self.configure_proxy(host)
            self.wait_until_served_by(self.lb1)

    def test_second_vip_follows_only_its_own_check(self):
        api = "systemd-run --unit=api python3 -m http.server 8081"
        self.everywhere(f"{api}; curl -s --retry 30 --retry-connrefused http://127.0.0.1:8081/")
        shown = proxy_guide.settings("servers", HEALTH_CHECKS_PAGE)
        with self.unmoved():
            with self.edited() as settings:
                settings["servers"] = shown["servers"]
                settings["cluster"]["system"]["api"] = shown["cluster"]["system"]["api"]
            wait_until(lambda: self.holders(SECOND_VIP) == [self.lb1], "lb1 has the second VIP")
        self.lb1.run("systemctl stop api")
        wait_until(lambda: self.holders(SECOND_VIP) == [self.lb2], "lb2 has the second VIP")
        assert_that(self.holders(VIP), equal_to([self.lb1]))


class HaproxyAfterQuickStartTests(AfterQuickStartCase):
    proxy = "haproxy"

    def continue_quick_start(self):
        for host in self.hosts:
            host.run("flip drain --wait; systemctl disable --now nginx")
            self.configure_proxy(host)
            host.run("flip undrain")
            self.wait_until_healthy()

    def test_check_of_the_quick_start_follows_haproxy(self):
        self.lb1.run("systemctl stop haproxy")
        self.wait_until_served_by(self.lb2)


class HaproxyTests(GuideCase):
    proxy = "haproxy"
    proxy_file = "/etc/haproxy/haproxy.cfg"

    def test_set_up_fail_over_patch_and_reconfigure(self):
        self.follow_the_guide()

    def test_each_partition_has_the_documented_result(self):
        self.network.ip("link set lb1 nomaster")
        wait_until(lambda: self.lb2 in self.holders(VIP), "lb2 takes over")
        self.network.ip("link set lb1 master bridge0")
        self.wait_until_recovered()

        self.network.ip("link set lb2 nomaster")
        self.assert_stays_on([self.lb1])
        self.network.ip("link set lb2 master bridge0")
        self.wait_until_recovered()

        self.everywhere("nft insert rule inet filter input th dport 2200 drop")
        self.wait_for_alarm("address-yielded")
        self.wait_until_served_by(self.lb1)
        self.everywhere("systemctl reload nftables")
        self.wait_until_recovered()

        self.isolate_ports("on")
        wait_until(lambda: self.holders(VIP) == self.hosts, "both hold the VIP")
        self.assert_stays_on(self.hosts)
        self.isolate_ports("off")
        self.wait_until_recovered()

        with self.unmoved():
            sysctl = ["ip", "netns", "exec", self.network.name, "sysctl"]
            output(*sysctl, "net.ipv4.icmp_echo_ignore_all=1")
            self.wait_for_alarm("witness-unreachable")
        self.lb1.cut_power()
        self.assert_stays_on([])
        assert_that(self.lb2.attempt("flip health").stdout, contains_string("CRITICAL"))
        self.lb2.run("flip confirm-down lb1 --force")
        self.wait_until_served_by(self.lb2)

    def isolate_ports(self, state):
        """Set whether the bridge drops all frames between the hosts."""
        for host in self.hosts:
            self.network.ip(f"link set {host} type bridge_slave isolated {state}")

    def assert_stays_on(self, hosts):
        deadline = time.monotonic() + REACTION
        while time.monotonic() < deadline:
            assert_that(self.holders(VIP), equal_to(hosts))
            time.sleep(0.1)

    def wait_until_recovered(self):
        self.wait_until_healthy()
        self.wait_until_served_by(self.lb1)
