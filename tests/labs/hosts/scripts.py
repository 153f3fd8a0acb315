"""docs/guides/scripts.md, typed as it is printed: the shipped script under the packaged unit."""

import json

from hamcrest import assert_that, equal_to

from tests.labs.hosts.cluster import ENABLE, INSTALL, ClusterCase, report
from tests.labs.hosts.machines import GATEWAY
from tests.labs.hosts.relay import build_mail_tree
from tests.labs.hosts.traffic import Pings
from tests.support.manual import blocks
from tests.support.waiting import wait_until

FILE = "/etc/flip/flip.json"
VIP = "198.51.100.10"
POLL = 0.3  # seconds; each poll starts programs on a host
ROUTER = """\
router bgp 65000
 no bgp ebgp-requires-policy
 neighbor 192.0.2.1 remote-as external
 neighbor 192.0.2.2 remote-as external
"""


class ScriptCase(ClusterCase):
    """A cluster with one VIP, which prefers the first host."""

    def start_cluster(self, **top_level):
        """Start the cluster, and return its settings."""
        system = {
            "provider": "address",
            "type": "failover",
            "config": {"interface": "eth0"},
            "data": [VIP],
        }
        self.everywhere(INSTALL)
        settings = {
            "key": self.hosts[0].run("flip keygen"),
            "servers": {host.name: {"ip": host.address, "systems": ["ip"]} for host in self.hosts},
            "cluster": {"system": {"ip": system}},
            **top_level,
        }
        if len(self.hosts) == 2:
            settings["witness"] = {"ping": [GATEWAY]}
        for host in self.hosts:
            host.write(FILE, json.dumps(settings))
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        return settings

    def follow(self, heading):
        """Start the cluster, and then follow a section of the guide on one host at a time."""
        settings = self.start_cluster()
        system = settings["cluster"]["system"]["ip"]
        *commands, fragment, restart = blocks("guides/scripts.md", heading)
        system.update(json.loads(f"{{{fragment}}}"))
        for host in self.hosts:
            host.run("".join(commands))
            host.write(FILE, json.dumps(settings))
            host.run(restart)
        self.wait_until_healthy()

    def wait_for_output(self, host, command, words):
        wait_until(
            lambda: words in host.attempt(command).stdout,
            lambda: f"{words!r} on {host}, but: {host.attempt(command).stdout}",
            interval=POLL,
        )


class AlertTests(ScriptCase):
    """The setting `alert` needs nothing but a mail server."""

    def deliver_through(self, package, unit):
        self.boot(1, trees=[build_mail_tree(package)])
        (host,) = self.hosts
        subjects = "grep -rh '^Subject: flip ' /var/mail"
        self.start_cluster(alert={"mail": "root"})
        host.run("flip test-notify")
        self.wait_for_output(host, subjects, "TEST")

        host.run(f"systemctl stop {unit}; ip link set eth0 down")
        self.wait_for_output(host, "flip status", "[alert-failed]")
        host.run(f"systemctl start {unit}")
        self.wait_for_output(host, subjects, f"CRITICAL: {VIP} NOT SERVED")
        host.run("ip link set eth0 up")
        self.wait_for_output(host, subjects, f"OK: {VIP} served")

        host.run("systemctl stop flip")
        self.wait_for_output(host, subjects, "was stopped")

    def test_reports_arrive_through_exim(self):
        self.deliver_through("exim4-daemon-light", "exim4")

    def test_reports_arrive_through_postfix(self):
        self.deliver_through("postfix", "postfix@-")


class BgpTests(ScriptCase):
    """A pair, and a third host as the router, through which the client reaches the VIP."""

    def setUp(self):
        self.boot(3, ["frr", "frr-pythontools"])
        self.router = self.hosts.pop()
        self.router.write("/etc/frr/frr.conf", ROUTER)
        self.router.run(
            "sysctl net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0"
            " net.ipv4.conf.eth0.send_redirects=0;"
            " sed -i s/^bgpd=no/bgpd=yes/ /etc/frr/daemons; systemctl restart frr"
        )
        self.network.ip(f"route add {VIP} via {self.router.address}")
        self.follow("BGP route")

    def ask_router(self, command):
        return json.loads(self.router.run(f"vtysh -c 'show bgp {command} json'"))

    def announcers(self):
        paths = self.ask_router(f"ipv4 unicast {VIP}/32").get("paths", [])
        peers = {path["peer"]["peerId"] for path in paths}
        return [host for host in self.hosts if host.address in peers]

    def wait_for_session(self, host):
        command = f"vtysh -c 'show bgp neighbors {host.address}'"
        self.wait_for_output(self.router, command, "state = Established")

    def expect(self, owner):
        """Wait until only one host holds and announces the VIP, and the client reaches it."""
        wait_until(
            lambda: self.announcers() == self.holders(VIP) == [owner] and self.network.reaches(VIP),
            lambda: f"{owner} serves, but {self.announcers()} announce, {self.holders(VIP)} hold",
            interval=POLL,
        )

    def disturb(self, host, command):
        """Run a command, wait until the first host serves again, and return the lost pings."""
        host.run("systemctl reset-failed frr")  # its unit allows only three starts in 3 minutes
        pings = Pings(self.network, [VIP])
        host.run(command)
        self.wait_for_session(host)
        self.wait_until_healthy()
        self.expect(self.hosts[0])
        pings.stop()
        report(f"{host}: {command}: {pings}")
        return pings.lost

    def test_only_the_owner_announces_after_restarts_and_a_reboot(self):
        owner, standby = self.hosts
        self.expect(owner)
        self.disturb(owner, "systemctl restart frr")
        self.disturb(owner, "systemctl reload frr")
        assert_that(self.disturb(standby, "systemctl restart frr"), equal_to(0))

        pings = Pings(self.network, [VIP])
        owner.run("systemctl stop frr")
        self.expect(standby)
        pings.stop()
        report(f"{owner}: systemctl stop frr: {pings}")
        self.disturb(owner, "systemctl start frr")

        owner.run("systemctl disable flip")  # or it would withdraw a route that FRR had saved
        pings = Pings(self.network, [VIP])
        owner.cut_power()
        self.expect(standby)
        pings.stop()
        report(f"{owner}: power cut: {pings}")
        owner.power_on()
        owner.wait_until_booted()
        self.wait_for_session(owner)
        assert_that(VIP not in owner.run("vtysh -c 'show running-config'"))
        assert_that(self.announcers(), equal_to([standby]))
        self.disturb(owner, "systemctl start flip")
        assert_that(standby.run("journalctl -q -t unix_chkpwd"), equal_to(""))
