"""docs/guides/gateway.md, typed as it is printed on two hosts, with nftables and conntrackd."""

import json
import re
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from subprocess import PIPE

from hamcrest import assert_that, equal_to, is_not, less_than

from flip.config.parsing.document import parse
from tests.labs.hosts import streams
from tests.labs.hosts.cluster import ClusterCase, report
from tests.labs.hosts.machines import GATEWAY, Network, output
from tests.labs.hosts.traffic import Pings
from tests.support import proxy_guide
from tests.support.manual import DOCS
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

PAGE = DOCS / "guides" / "gateway.md"
FILE = "/etc/flip/flip.json"
LAN_VIP, PUBLIC_VIP = "192.0.2.10", "203.0.113.10"
WITNESS = "192.0.2.253"
ROUTER = "203.0.113.254"
SERVER = "198.51.100.1"  # behind the router
HANDOVER = 2.0  # seconds of outage, on a busy machine
FAILOVER = 8.0  # the same, with the detection of a failure
UPLINK = """\
[Match]
Name=eth1
[Network]
Address=203.0.113.{number}/24
Gateway={router}
LinkLocalAddressing=no
IPv6AcceptRA=no
"""


class GatewayTests(ClusterCase):
    """The hosts gw1 and gw2, between the client and a router that has no route to the LAN."""

    def setUp(self):
        self.network = Network(self, ["conntrackd", "iputils-ping", "nftables"], "gw")
        self.network.add_second_lan()
        self.network.ip(f"address add {WITNESS}/24 dev bridge0")
        self.network.ip(f"route add default via {LAN_VIP}")
        shutil.copy(built_package(), self.network.shared)
        self.start_router()
        self.hosts = self.network.boot(2)
        self.addCleanup(self.save_journals)
        self.gw1, self.gw2 = self.hosts
        for host in self.hosts:
            self.connect_uplink(host)
        self.follow_the_guide()

    def start_router(self):
        self.router = f"{self.network.name}-router"
        output("ip", "netns", "add", self.router)
        self.addCleanup(output, "ip", "netns", "delete", self.router)
        self.network.ip(f"link add wan up master bridge1 type veth peer eth0 netns {self.router}")
        self.on_router(f"ip link set eth0 up; ip address add {ROUTER}/24 dev eth0")
        self.on_router(f"ip link set lo up; ip address add {SERVER} dev lo")
        self.network.spawn(sys.executable, "-I", streams.__file__, "serve", namespace=self.router)

    def on_router(self, script):
        output("ip", "netns", "exec", self.router, "sh", "-ec", script)

    def connect_uplink(self, host):
        uplink = UPLINK.format(number=host.number, router=ROUTER)
        host.write("/etc/systemd/network/eth1.network", uplink)
        host.run(f"sed -i /Gateway={GATEWAY}/d /etc/systemd/network/eth0.network")
        host.run("networkctl reload")
        wait_until(lambda: self.reaches_server(host), f"{host} has its uplink")

    def follow_the_guide(self):
        with ThreadPoolExecutor() as pool:
            list(pool.map(self.prepare, self.hosts))
        printed = self.type(self.gw1, "flip init")
        self.gw2.run(re.search(r"^\s*(flip init --from .*)$", printed, re.M)[1])
        for host in self.hosts:
            settings, _ = parse(host.run(f"cat {FILE}").encode())
            settings["cluster"]["system"]["ip"].update(proxy_guide.settings("check", PAGE))
            host.write("/root/edited", json.dumps(settings))
            host.run(f"cp /root/edited {FILE}")
            self.type(host, "flip check")
        self.wait_until_served_by(self.gw1)
        self.wait_until_healthy()
        self.type(self.gw1, "flip health")

    def prepare(self, host):
        self.type(host, "./flip-ha_")
        self.type(host, "nftables.conf")
        self.type(host, "ip_forward")
        self.type(host, "Mode FTFW")
        self.type(host, f"THIS_HOST/{host.address}")
        self.type(host, "conntrackd.service.d")

    def type(self, host, words):
        """Run the guide's block that has some words, and compare its output with the guide's."""
        step = proxy_guide.step(words, PAGE)
        script = step.script.replace("apt update\n", "")  # the hosts reach no mirror
        printed = host.run(f"cd /mnt; export DEBIAN_FRONTEND=noninteractive\n{script}")
        assert_that(step.matches(printed), f"not the guide's output: {script}{printed}")
        return printed

    def reaches_server(self, host):
        return host.attempt(f"ping -c1 -W1 {SERVER}").returncode == 0

    def connect(self):
        """Open the client's connections."""
        command = [sys.executable, "-I", streams.__file__, "use", SERVER]
        self.client = self.network.spawn(*command, stdin=PIPE, stdout=PIPE)
        assert_that(self.client.stdout.readline().strip(), equal_to(PUBLIC_VIP))

    def longest_pause(self):
        """Assert that all connections work, and return their longest pause since the last call."""
        print(file=self.client.stdin, flush=True)
        answer = self.client.stdout.readline()
        assert_that(answer, is_not(""), "a connection is broken")
        return float(answer)

    def wait_until_copied_to(self, host):
        wait_until(
            lambda: host.attempt("conntrackd -e").stdout.count("ESTABLISHED") == 3,
            f"{host} knows the connections",
        )

    def wait_until_served_by(self, owner):
        def serves():
            public = [host for host in self.hosts if PUBLIC_VIP in host.addresses("eth1")]
            return public == self.holders(LAN_VIP) == [owner]

        wait_until(serves, f"only {owner} has the VIPs", 120)  # flap damping may delay it

    def wait_for_warning(self, host, check):
        wait_until(
            lambda: re.search(f"WARNING.*{check}", host.attempt("flip health").stdout),
            f"{host} reports the check {check}",
            interval=0.5,
        )

    @contextmanager
    def survived(self, event, owner, limit):
        """Assert that an event leaves the VIPs on a host, and breaks no connection."""
        pings = Pings(self.network, [SERVER])
        self.longest_pause()
        yield
        self.wait_until_served_by(owner)
        pause = self.longest_pause()
        pings.stop()
        report(f"{event}: TCP paused for {pause:.2f} s, {pings}")
        assert_that(pings.outage, less_than(limit), event)

    def drain_and_return(self, circumstance):
        with self.survived(f"drain {circumstance}", self.gw2, HANDOVER):
            self.type(self.gw1, "flip drain")
        with self.survived(f"undrain {circumstance}", self.gw1, HANDOVER):
            self.type(self.gw1, "flip undrain")

    def test_connections_survive_a_drain_a_crash_and_the_failback(self):
        self.connect()
        self.wait_until_copied_to(self.gw2)
        self.type(self.gw2, "conntrackd -e")
        self.drain_and_return("of a healthy pair")
        self.wait_until_copied_to(self.gw2)
        with self.survived("power cut", self.gw2, FAILOVER):
            self.gw1.cut_power()
        with self.survived("failback after the boot", self.gw1, HANDOVER):
            self.gw1.power_on()
            self.gw1.wait_until_booted()
        self.wait_until_healthy()

        assert_that(self.reaches_server(self.gw2))
        self.gw2.run(f"nft add rule inet gateway postrouting oifname eth1 snat ip to {PUBLIC_VIP}")
        assert_that(not self.reaches_server(self.gw2))

    def test_script_works_after_conntrackd_was_stopped_or_killed(self):
        for host in (self.gw2, self.gw1):
            host.run("systemctl stop conntrackd")
            self.wait_for_warning(host, "conntrackd")
        self.connect()
        self.gw2.run("flip drain; systemctl start conntrackd")
        self.gw1.run("systemctl start conntrackd")
        self.wait_until_copied_to(self.gw2)
        self.gw2.run("systemctl kill --signal=KILL conntrackd")
        self.wait_until_copied_to(self.gw2)
        self.wait_until_healthy()
        self.gw2.run("flip undrain")
        self.drain_and_return("after restarts of conntrackd")
        self.wait_until_healthy()

    def test_host_that_cannot_forward_keeps_no_vips(self):
        self.connect()
        self.wait_until_copied_to(self.gw2)
        with self.survived("ruleset reloaded", self.gw1, HANDOVER):
            self.gw1.run("systemctl reload nftables")
        with self.survived("forwarding turned off", self.gw2, FAILOVER):
            self.gw1.run("sysctl net.ipv4.ip_forward=0")
        with self.survived("boot with an invalid ruleset", self.gw2, HANDOVER):
            self.gw1.run("echo mistake >> /etc/nftables.conf")
            self.gw1.shut_down("reboot")
            self.gw1.power_on()
            self.gw1.wait_until_booted()
            self.wait_for_warning(self.gw1, "ruleset")

    def test_connections_survive_the_silent_loss_of_either_network(self):
        self.connect()
        for name, lan in (("uplink", 1), ("LAN", 0)):
            self.wait_until_copied_to(self.gw2)
            with self.survived(f"{name} lost silently", self.gw2, FAILOVER):
                self.network.ip(f"link set {self.gw1.ports[lan]} nomaster")
            with self.survived(f"{name} repaired", self.gw1, HANDOVER):
                self.network.ip(f"link set {self.gw1.ports[lan]} master bridge{lan}")
            self.wait_until_healthy()

    def test_drain_and_lost_carrier_move_the_vips_while_the_neighbour_is_dead(self):
        self.connect()
        self.wait_until_copied_to(self.gw2)
        with self.survived("the router stops answering", self.gw1, HANDOVER):
            for host in self.hosts:  # so that the clients' traffic does not depend on ARP
                host.run(f"ip neigh change {ROUTER} dev eth1 nud permanent")
            chain = f"type filter hook input priority 0; arp daddr ip {ROUTER} drop;"
            self.on_router(f"nft 'table arp mute {{ chain input {{ {chain} }}; }}'")
        self.drain_and_return("with a dead neighbour")
        with self.survived("carrier lost with a dead neighbour", self.gw2, FAILOVER):
            self.network.ip(f"link set {self.gw1.ports[1]} down")
