"""Upgrades from earlier packages and to the next Debian release, and the package's scripts."""

import json
import shutil

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.base.support import OLDEST_SUPPORTED
from flip.base.version import NEXT
from tests.labs.hosts import packages
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.machines import NEXT_RELEASE, build_base, build_upgradable_tree
from tests.labs.hosts.traffic import Pings
from tests.real.end_to_end.releases import LAST_RELEASE
from tests.support import manual
from tests.support.waiting import wait_until
from tools.package.layout import PYTHON

MINUTES = 15  # for all tests of this module

LATER = "dpkg --install /mnt/later.deb"
REMOVE = "dpkg --remove flip-ha"
FULL_UPGRADE = (
    "DEBIAN_FRONTEND=noninteractive apt-get -y --no-download --auto-remove --purge"
    " -o Dpkg::Options::=--force-confold full-upgrade"
)
FORBID = "printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin /usr/sbin/policy-rc.d"
RUNTIMES = "find /usr/lib/flip-ha/runtimes -mindepth 1 -maxdepth 1 -type d | wc -l"
FILES = "find /usr/lib/flip-ha -type f ! -name '*.pyc' -printf '%i %p\\n' | sort | sha256sum"
# Code to append to the daemon's module: the start takes longer than `flip restart` waits.
SLOW = "import os, time\nif os.getppid() == 1:\n    time.sleep(45)"
IDLE = "[Service]\nExecStart=sleep infinity\n"


def python_of(host):
    """Return the name of the interpreter that the host's daemon runs."""
    return host.run(f"basename $(readlink /proc/{host.unit('MainPID')}/exe)")


class PackageCase(ClusterCase):
    """Clusters whose configuration can use the bundled hooks and the lease watchdog."""

    def configure(self, systems, path="/etc/flip/flip.json"):
        """Write the same configuration on all hosts."""
        servers = {host.name: {"ip": host.address, "systems": [*systems]} for host in self.hosts}
        self.key = getattr(self, "key", None) or self.hosts[0].run("flip keygen")
        file = {"key": self.key, "servers": servers, "cluster": {"system": systems}}
        for host in self.hosts:
            host.write(path, json.dumps(file))

    def serve(self):
        """Run a cluster in which the bundled hooks give each host one VIP; return its systems."""
        hooks = {"alive": "ip_up", "down": "ip_down", "config": {"interface": "eth0"}}
        systems = {"ip": {"type": "sharded", "data": VIPS, **hooks}}
        self.configure(systems)
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        wait_until(lambda: all(len(host.addresses()) == 2 for host in self.hosts), "one VIP each")
        return systems

    def power_cycle(self, host):
        """Cut a host's power, boot it, and wait until the cluster is healthy."""
        host.cut_power()
        host.power_on()
        host.wait_until_booted()
        self.wait_until_healthy()

    def add_late_imports(self, systems):
        """Add systems for which a running daemon imports more modules and starts its watchdog."""
        address = {"provider": "address", "config": {"interface": "eth0"}, "exclusive": True}
        self.configure({**systems, "late": {"type": "failover", "data": ["192.0.2.20"], **address}})
        self.hosts[0].run("flip apply --yes /etc/flip/flip.json")
        wait_until(lambda: self.holders("192.0.2.20"), "the new system is served")
        self.wait_until_healthy()
        for journal in self.everywhere("journalctl -u flip"):
            assert_that(journal, is_not(contains_string("Traceback")))


class DebianReleaseTests(PackageCase):
    """One package on Debian 12 and 13."""

    def test_nodes_on_both_releases_form_a_cluster(self):
        self.boot(3, trees=[build_base(NEXT_RELEASE)])
        self.everywhere(INSTALL)
        self.add_late_imports(self.serve())
        assert_that({python_of(host) for host in self.hosts}, equal_to({PYTHON}))

    def test_release_upgrade_keeps_the_node_serving_and_able_to_fail_over(self):
        self.boot(3, trees=[build_upgradable_tree()])
        self.everywhere(INSTALL)
        self.serve()
        upgraded, other, _ = self.hosts
        before = self.placement(), upgraded.unit("MainPID")
        # Otherwise systemd-networkd, which the upgrade restarts, deletes the VIPs.
        upgraded.run("sed -i '$a KeepConfiguration=yes' /etc/systemd/network/eth0.network")
        pings = Pings(self.network, VIPS)
        process = upgraded.start(FULL_UPGRADE)
        text, _ = process.communicate()
        pings.stop()
        assert_that(process.returncode, equal_to(0), text)
        report(f"Debian {upgraded.run('cat /etc/debian_version')}; {pings}")
        upgraded.run("dpkg-query --show --showformat='${Status}' flip-ha | grep 'ok installed'")
        assert_that((self.placement(), upgraded.unit("MainPID")), equal_to(before))
        assert_that((pings.lost, upgraded.run(RUNTIMES)), equal_to((0, "1")))
        for host in (other, upgraded):
            host.cut_power()
            self.wait_for_failover(host)
            host.power_on()
            host.wait_until_booted()
            self.wait_until_healthy()

    def test_node_works_without_the_hosts_python_and_the_replaceable_files(self):
        self.boot(3)
        self.everywhere(INSTALL)
        systems = self.serve()
        self.everywhere("rm -r /usr/bin/python3* /usr/lib/python3* /usr/lib/flip-ha/payload")
        self.add_late_imports(systems)
        self.hosts[0].run("systemctl restart flip")
        self.hosts[1].cut_power()
        self.wait_for_failover(self.hosts[1])


class EarlierPackageCase(PackageCase):
    """Clusters that begin with the package of a commit."""

    def serve_with(self, commit):
        self.boot(3)
        shutil.copy(packages.earlier(commit), self.network.shared / "earlier.deb")
        self.everywhere("dpkg --install /mnt/earlier.deb")
        return self.serve()

    def assert_purge_leaves_nothing(self):
        self.hosts[0].run("dpkg --purge flip-ha")
        assert_that(self.hosts[0].run("find /etc /run /usr /var -name '*flip*'"), equal_to(""))


class LastPackageTests(EarlierPackageCase):
    """Upgrades from the last release, with the bundled hooks."""

    def test_clients_notice_no_upgrade_and_keep_their_vips_in_a_downgrade(self):
        def upgrade():
            for host in self.hosts:
                host.run(INSTALL)
            self.wait_until_healthy()

        self.serve_with(LAST_RELEASE)
        placement = self.placement()
        self.assert_undisturbed(upgrade)

        # The last release cannot adopt what the provider holds for a hook, and acquires it again.
        pings = Pings(self.network, VIPS)
        self.hosts[0].run("dpkg --install /mnt/earlier.deb")
        self.wait_until_healthy()
        wait_until(lambda: self.placement() == placement, "each host has its VIP again")
        pings.stop()
        report(f"downgrade: {pings}")
        self.assert_undisturbed(lambda: self.hosts[0].run(INSTALL))
        self.assert_purge_leaves_nothing()

    def test_old_version_starts_after_a_power_loss_until_an_upgrade_has_succeeded(self):
        self.serve_with(LAST_RELEASE)
        unpacked, refused, _ = self.hosts
        placement, version = self.placement(), unpacked.run("flip version")
        packages.repack(self.network.shared / "later.deb", packages.FAILS_CHECK)
        unpacked.run("dpkg --unpack /mnt/flip-ha.deb")
        assert_that(refused.attempt(LATER).stdout, contains_string("also after a reboot"))
        for host in (unpacked, refused):
            self.power_cycle(host)
            wait_until(lambda: self.placement() == placement, f"{host} has its VIP again")
            assert_that(host.run("flip version"), equal_to(version))
        pings = Pings(self.network, VIPS)
        for host, command in ((unpacked, "--configure -a"), (refused, "-i /mnt/flip-ha.deb")):
            assert_that(host.run(f"dpkg {command}"), contains_string(f"{host} was restarted"))
        self.wait_until_healthy()
        wait_until(lambda: self.placement() == placement, "each host has its VIP")
        pings.stop()
        report(str(pings))

    def test_daemon_that_may_not_be_restarted_keeps_its_own_modules(self):
        systems = self.serve_with(LAST_RELEASE)
        for text in self.everywhere(f"{FORBID}; {INSTALL}"):
            assert_that(text, contains_string("forbids restarting"))
        self.add_late_imports(systems)


class OlderPackageTests(EarlierPackageCase):
    """Packages before the last release, which are upgraded only while their node is stopped."""

    def assert_upgrade_needs_a_stop(self, commit):
        def installation():
            return self.everywhere(f"dpkg --status flip-ha; flip version; {FILES}")

        def attempt_upgrade():
            for host in self.hosts:
                result = host.attempt(INSTALL)
                assert_that(result.stdout, contains_string(f"nodes to {OLDEST_SUPPORTED} first"))
                assert_that(result.returncode, is_not(0))

        self.serve_with(commit)
        before = installation()
        self.assert_undisturbed(attempt_upgrade)
        assert_that(installation(), equal_to(before))

        self.everywhere("cd; cp /mnt/flip-ha.deb flip-ha_VERSION_amd64.deb")
        stop, install, start = manual.UPGRADE_STOPPED.commands()
        self.everywhere(stop)
        self.everywhere(f"cd; {install}")
        assert_that([host.unit("MainPID") for host in self.hosts], equal_to(["0"] * 3))
        self.everywhere(start)
        self.wait_until_healthy()
        for status in self.everywhere("flip status"):
            assert_that(status, contains_string(f"flip {NEXT}"))
        self.hosts[1].cut_power()
        self.wait_for_failover(self.hosts[1])
        self.assert_purge_leaves_nothing()

    def test_first_package_which_was_a_virtual_environment(self):
        self.assert_upgrade_needs_a_stop("7c2254b")

    def test_first_release_with_runtimes(self):
        self.assert_upgrade_needs_a_stop("f0a11edb")

    def test_release_before_the_last(self):
        self.assert_upgrade_needs_a_stop("278fbab9")

    def test_downgrade_is_refused_and_can_be_taken_back(self):
        def attempt_downgrade():
            result = host.attempt("dpkg --install /mnt/older.deb")
            assert_that(result.stdout, contains_string(f"nodes to {OLDEST_SUPPORTED} first"))
            assert_that(result.stdout, contains_string("keeps running, also after a reboot"))
            host.run("dpkg --install /mnt/flip-ha.deb")

        self.boot(3)
        host = self.hosts[0]
        shutil.copy(packages.earlier("278fbab9"), self.network.shared / "older.deb")
        self.everywhere(INSTALL)
        self.serve()
        self.assert_undisturbed(attempt_downgrade)


class NeedrestartTests(PackageCase):
    def test_update_of_a_library_does_not_restart_the_node(self):
        self.boot(1, ["needrestart"])
        (host,) = self.hosts
        host.run(INSTALL)
        self.configure({})
        host.run(ENABLE)
        before = host.unit("InvocationID")
        host.run("cd /usr/lib/*-linux-gnu; cp libc.so.6 new; mv new libc.so.6")  # as dpkg does
        text = host.run("needrestart -r a -l")
        assert_that(text.partition("deferred")[2], contains_string("flip.service"), text)
        assert_that(host.unit("InvocationID"), equal_to(before))
        host.run("rm /etc/needrestart/conf.d/flip-ha.conf; needrestart -r a -l")
        assert_that(host.unit("InvocationID"), is_not(before))


class ScriptTests(PackageCase):
    """The maintainer scripts and the units, on one host."""

    def setUp(self):
        self.boot(1)
        (self.host,) = self.hosts
        self.host.run(INSTALL)

    def test_upgrade_finds_a_node_by_its_command_line_and_keeps_its_units_running(self):
        self.host.write("/etc/systemd/system/idle.service", IDLE)
        jobs = {"jobs": {"type": "failover", "data": ["job"], "units": ["idle.service"]}}
        self.configure(jobs, "/etc/other/cluster.json")
        self.host.run("chmod 600 /etc/other/cluster.json")  # it contains the key
        self.host.write(
            "/etc/systemd/system/flip.service.d/other.conf",
            "[Service]\nUser=root\nWorkingDirectory=/etc/other\nExecStart=\n"
            "ExecStart=/usr/lib/flip-ha/bin/twistd -n flip -c cluster.json --id web1\n",
        )
        self.host.run(f"systemctl daemon-reload; {ENABLE}")
        wait_until(lambda: self.host.attempt("systemctl is-active idle").returncode == 0, "idle")
        invocation = "systemctl show --property=InvocationID,ActiveState idle"
        before = self.host.run(invocation)
        packages.repack(self.network.shared / "later.deb")
        assert_that(self.host.run(LATER), contains_string(f"runs flip {packages.LATER}"))
        self.wait_until_healthy()
        assert_that((self.host.run(invocation), self.host.run(RUNTIMES)), equal_to((before, "1")))

    def test_slow_restart_configures_the_package(self):
        self.configure({})
        self.host.run(ENABLE)
        packages.repack(self.network.shared / "later.deb", SLOW)
        assert_that(self.host.run(LATER), contains_string("came back late"))

    def test_refused_version_does_not_start_at_a_reboot(self):
        self.configure({})
        self.host.run(ENABLE)
        packages.repack(self.network.shared / "later.deb", packages.FAILS_CHECK)
        version = self.host.run("flip version")
        assert_that(self.host.attempt(LATER).stdout, contains_string("was NOT upgraded"))
        self.host.cut_power()
        self.host.power_on()
        self.host.wait_until_booted()
        assert_that(self.host.run("flip version"), equal_to(version))
        assert_that(self.host.run("flip status"), contains_string("dpkg --configure flip-ha"))

    def test_removal_never_leaves_a_node_without_its_files(self):
        self.configure({})
        self.host.run(f"systemctl enable --now flip@web1; {FORBID}")
        assert_that(self.host.attempt(REMOVE).stdout, contains_string("is still running"))
        self.host.run("flip health")
        self.host.run(f"rm /usr/sbin/policy-rc.d; {REMOVE}; ! systemctl is-active flip@web1")

    def test_removal_spares_a_unit_of_another_installation(self):
        self.host.write("/etc/systemd/system/flip.service", IDLE)
        self.host.run(f"systemctl daemon-reload; systemctl start flip; {REMOVE}")
        assert_that(self.host.unit("ActiveState"), equal_to("active"))

    def test_enabled_unit_is_started_after_a_removal_but_not_after_a_stop(self):
        self.configure({})
        self.host.run(f"{ENABLE}; {REMOVE}; {INSTALL}; systemctl is-active flip")
        text = self.host.run("systemctl stop flip; dpkg --install /mnt/flip-ha.deb")
        assert_that(text, contains_string("flip.service is enabled, but NOT running"))
        assert_that(self.host.unit("ActiveState"), equal_to("inactive"))

    def test_upgrade_fails_until_a_failed_node_starts(self):
        self.host.write("/etc/flip/flip.json", "{}")
        self.host.attempt(ENABLE)
        result = self.host.attempt("dpkg --install /mnt/flip-ha.deb")
        assert_that(result.stdout, contains_string("flip.service does NOT start"))
        assert_that(result.returncode, equal_to(1))
        self.configure({})
        self.host.run("dpkg --configure flip-ha; systemctl is-active flip")

    def test_each_unit_refuses_to_start_beside_the_other(self):
        self.configure({})
        for first, second in (("flip", "flip@web1"), ("flip@web1", "flip")):
            self.host.run(f"systemctl start {first}")
            result = self.host.attempt(f"systemctl start {second}")
            assert_that(result.stdout, contains_string("Assertion failed"))
            assert_that(result.returncode, equal_to(1))
            self.host.run(f"systemctl is-active {first}; systemctl restart {first}")
            self.host.run(f"systemctl stop {first}")
