"""Hosts with firewalld and NetworkManager: Debian 12 as a stand-in for RHEL, without SELinux."""

import re
import shutil
import time

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    is_not,
    string_contains_in_order,
)

from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, WORKER, ClusterCase, report
from tests.labs.hosts.machines import GATEWAY, Host, Network
from tests.labs.hosts.traffic import Pings, Removals
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

MINUTES = 7  # for all tests of this module

PACKAGES = ("firewalld", "netbase", "network-manager")
VIP = VIPS[0]
ZONE = "work"  # not the default zone
PROFILE = """\
[connection]
id=lan
type=ethernet
interface-name=eth0
zone={zone}
[ipv4]
method=manual
address1={address}/24,{gateway}
[ipv6]
method=disabled
"""
# firewall-cmd waits until firewalld is ready, and nm-online until NetworkManager is.
HARMLESS = (
    "firewall-cmd --reload",
    "systemctl restart firewalld; firewall-cmd --get-active-zones",
    "systemctl reload NetworkManager; nmcli connection reload",
    "systemctl restart NetworkManager; nm-online --wait-for-startup",
)
# These make NetworkManager remove the addresses that its profile does not list.
RECONFIGURING = ("nmcli device reapply eth0", "nmcli connection up lan")
OBSERVED = 3  # seconds after a command; more than the peers need to vote a silent node down


class FirewalldCase(ClusterCase):
    """Hosts on which NetworkManager configures eth0, and firewalld admits only its defaults."""

    def boot_with_firewalld(self, count):
        self.network = Network(self, PACKAGES)
        shutil.copy(built_package(), self.network.shared / "flip-ha.deb")
        self.hosts = [Host(self.network, number) for number in range(1, count + 1)]
        for host in self.hosts:
            etc = host.disk / "files/etc"
            for link in etc.glob("systemd/system/*.wants/systemd-networkd*"):
                link.unlink()
            profile = etc / "NetworkManager/system-connections/lan.nmconnection"
            profile.parent.mkdir(parents=True)
            profile.write_text(PROFILE.format(zone=ZONE, address=host.address, gateway=GATEWAY))
            profile.chmod(0o600)
            host.power_on()
        for host in self.hosts:
            host.wait_until_booted()
        self.addCleanup(self.save_journals)
        self.everywhere("firewall-cmd --state; ! systemctl is-active systemd-networkd")


class PackageTests(FirewalldCase):
    def test_package_defines_a_service_and_its_purge_leaves_firewalld_working(self):
        self.boot_with_firewalld(1)
        (host,) = self.hosts
        host.run(f"{INSTALL}; firewall-cmd --reload")
        assert_that(host.run("firewall-cmd --info-service=flip"), contains_string("2200/udp"))
        host.run("firewall-cmd --permanent --add-service=flip")
        host.run("systemctl stop firewalld; apt-get purge -y flip-ha; systemctl start firewalld")
        host.run("firewall-cmd --reload; firewall-cmd --query-service=flip")
        host.run("firewall-cmd --permanent --remove-service=flip")
        host.run(f"firewall-cmd --permanent --delete-service=flip; {INSTALL}; dpkg --purge flip-ha")
        host.run("test ! -e /etc/firewalld/services/flip.xml; firewall-cmd --reload")


class FailoverTests(FirewalldCase):
    def test_from_the_package_to_a_failover_with_a_vip_and_then_with_a_unit(self):
        """One test, because setting up the hosts takes longest."""
        self.boot_with_firewalld(3)
        (self.network.shared / "worker.log").touch()
        self.everywhere(INSTALL)
        self.start_cluster("", port=2200)
        self.disturb_and_fail_over()
        definition = self.hosts[0].run("firewall-cmd --info-service=flip")
        assert_that(definition, contains_string("2200/udp 2200/tcp"))

        self.everywhere("systemctl disable --now flip; rm -r /etc/flip/* /var/lib/flip/*")
        for host in self.hosts:
            host.write("/etc/systemd/system/worker.service", WORKER)
        self.everywhere("systemctl daemon-reload")
        self.start_cluster("--unit worker.service --port 2300", port=2300)
        self.disturb_and_fail_over()
        assert_that(self.workers(), equal_to(self.holders(VIP)))
        assert_that(max(len(running) for _, running in self.worker_history()), equal_to(1))

    def start_cluster(self, options, port):
        """Start the nodes behind closed ports, and then type the commands that init printed."""
        report(f"flip init {options}")
        first, *others = self.hosts
        nodes = " ".join(f"--node {host}={host.address}" for host in self.hosts)
        printed = [first.run(f"flip init {nodes} --vip {VIP} {options}")]
        (invitation,) = re.findall(r"^flip init .*$", printed[0], re.M)
        printed += (host.run(invitation) for host in others)

        first.run(ENABLE)
        hint = string_contains_in_order("has not seen", "firewall", f"port {port}")
        for command in ("flip health", "flip status", "journalctl -u flip"):
            wait_until(lambda command=command: hint.matches(self.words(first, command)), command)
        for host in others:
            host.run(ENABLE)
        # Connection tracking can take the peers' datagrams for replies, but TCP stays blocked.
        report(f"port closed: {self.words(first, 'flip health')}")
        wait_until(lambda: f"port {port}" in self.words(first, "flip status"), "port is named")

        for host, text in zip(self.hosts, printed, strict=True):
            host.run("firewall-cmd --add-port=8080/tcp")
            host.run("\n".join(re.findall(r"^  firewall-cmd .*$", text, re.M)))
            host.run("firewall-cmd --query-port=8080/tcp")  # the runtime rule has survived
        self.wait_until_healthy()

    def words(self, host, command):
        """Return the output of a command, without its line breaks."""
        return " ".join(host.attempt(command).stdout.split())

    def disturb_and_fail_over(self):
        (owner,) = self.holders(VIP)
        standby = next(host for host in self.hosts if host is not owner)
        for role, host in (("owner", owner), ("standby", standby)):
            for command in (*HARMLESS, *RECONFIGURING):
                self.disturb(role, host, command)
        self.assert_vip_is_in_no_profile(owner)
        self.reboot(owner)
        (owner,) = self.holders(VIP)
        pings = Pings(self.network, [VIP])
        owner.cut_power()
        with (self.network.shared / "worker.log").open("a") as log:
            log.write(f"{time.time()} {owner} stop\n")  # it cannot log that itself
        self.wait_for_failover(owner, [VIP])
        pings.stop()
        report(f"power loss of the owner: {pings}")
        self.power_on(owner)

    def disturb(self, role, host, command):
        """Run a command, and assert that no other host gets the VIP, and the unit keeps running."""
        before = self.holders(VIP), self.worker_history()
        others = [other for other in self.hosts if other not in before[0]]
        on_others = Removals(self.network, others)
        on_owner = Removals(self.network, before[0])
        pings = Pings(self.network, [VIP])
        host.run(command)
        time.sleep(OBSERVED)
        pings.stop()
        removals = on_owner.stop().count(VIP)
        report(f"{role}: {command.partition(';')[0]}: VIP removed {removals} times, {pings}")
        # A host that got the VIP either still has it, or has removed it.
        assert_that((self.holders(VIP), self.worker_history()), equal_to(before), command)
        assert_that([ip for ip in on_others.stop() if ip == VIP], empty(), command)
        if role == "standby" or command in HARMLESS:
            assert_that(removals, equal_to(0), command)

    def assert_vip_is_in_no_profile(self, owner):
        """Restart NetworkManager beside the VIP, move the VIP away, and apply the profile."""
        self.wait_until_healthy()
        owner.run(HARMLESS[-1])
        profiles = owner.run("nmcli -g ipv4.addresses connection show $(nmcli -g UUID connection)")
        assert_that(profiles, is_not(contains_string(VIP)))
        owner.run("flip drain --wait")
        for command in RECONFIGURING:
            owner.run(command)
            assert_that(VIP in owner.addresses(), equal_to(False), command)
        owner.run("flip undrain")
        wait_until(lambda: self.holders(VIP) == [owner], "the VIP has returned")
        self.wait_until_healthy()

    def reboot(self, owner):
        """Reboot the owner, and assert that it hands over while it still has its network."""
        pings = Pings(self.network, [VIP])
        others = [host for host in self.hosts if host is not owner]
        cursor = others[0].run("journalctl -n0 -q --show-cursor").split()[-1]
        owner.attempt("systemctl reboot")
        wait_until(lambda: any(VIP in host.addresses() for host in others), "the VIP has moved")
        assert_that(VIP in owner.addresses(), equal_to(False))
        pings.stop()
        report(f"reboot of the owner: {pings}")
        wait_until(lambda: owner.nspawn.poll() is not None, f"{owner} is off")
        owner.cut_power()
        log = others[0].run(f"journalctl -u flip --after-cursor='{cursor}'")
        assert_that(log, contains_string(f"{owner} left: graceful shutdown complete"))
        assert_that(log, is_not(contains_string(f"{owner} is down")))
        self.power_on(owner)

    def power_on(self, host):
        host.power_on()
        host.wait_until_booted()
        self.wait_until_healthy()
        wait_until(lambda: len(self.holders(VIP)) == 1, "the VIP has one owner")
