"""Installation, restarts, upgrades and removal, as an administrator and a client see them."""

import subprocess
import time
from itertools import pairwise

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    is_not,
    less_than,
)

from tests.labs.hosts import packages
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.machines import GATEWAY, output
from tests.labs.hosts.traffic import Pings
from tests.support import manual
from tests.support.quiet import quiet_hosts
from tests.support.waiting import wait_until

UPGRADE = "dpkg --install /mnt/later.deb"
# Limits in seconds. They distinguish the mechanisms on a busy machine; the figures are printed.
HANDOVER = 1.0  # less than any failure detection
GRACE = 10.0  # for which peers wait for a restarting node
FAILOVER = 5.0
FAILING_DOWN = "test ! -e /run/broken && systemctl stop worker@job"
JOB = "worker@job.service"
WEB_SERVER = "[Service]\nExecStart=\nExecStart=python3 -m http.server --directory /srv 80\n"
SINGLE_NODE = '{"key": "%s", "servers": {"only": {"ip": "192.0.2.1"}}, "cluster": {"system": {}}}'


class SetUpTests(ClusterCase):
    """Fresh hosts."""

    def test_three_commands_per_host_give_a_working_cluster(self):
        for command in self.set_up_cluster(3):
            report(command if len(command) < 160 else f"{command[:40]}...")
        assert_that([vip for vip in VIPS if not self.network.reaches(vip)], empty())
        first = self.hosts[0]
        assert_that(
            self.everywhere("stat -c '%U:%G %a' /etc/flip /etc/flip/flip.json /etc/flip/flip.key"),
            equal_to(["root:flip 750\nroot:flip 640\nroot:flip 640"] * 3),
        )
        assert_that(first.run("journalctl -u flip"), is_not(contains_string("cache")))
        report(first.run("systemd-analyze security flip | tail -n 1"))

    def test_pair_uses_the_gateway_as_witness_and_survives_a_power_loss(self):
        self.set_up_cluster(2)
        assert_that(self.hosts[0].run("cat /etc/flip/flip.json"), contains_string(GATEWAY))
        (owner,) = self.holders(VIPS[0])
        pings = Pings(self.network, VIPS)
        owner.cut_power()
        self.wait_for_failover(owner)
        pings.stop()
        report(f"power lost: {pings}")
        assert_that(pings.outage, less_than(FAILOVER))

    def test_guides_unit_loads_softdog_now_and_early_in_every_boot(self):
        """These hosts cannot load modules; `tests.labs.watchdog.softdog` runs the real command."""
        self.boot(1)
        (host,) = self.hosts
        stub = "#!/bin/sh\necho $* $(systemctl is-active basic.target) >> /mnt/loaded\n"
        host.write("/sbin/modprobe", stub)
        host.run("chmod +x /sbin/modprobe")
        _, script, *_ = manual.blocks("guides/split-brain.md", "Fencing with")
        host.run(script)
        host.shut_down("reboot")
        host.power_on()
        host.wait_until_booted()
        calls = host.run("grep softdog /mnt/loaded").splitlines()
        assert_that(calls, equal_to(["softdog active", "softdog inactive"]))


class UnitHookTests(ClusterCase):
    """The example hook systemd_unit, with its polkit rule and a web server."""

    def wait_for_page(self):
        """Wait until the client gets a page through the VIP."""
        curl = ["curl", "-sf", "--noproxy", "*", "--max-time", "1", f"http://{VIPS[0]}/"]
        wait_until(
            lambda: self.network.spawn(*curl, stdout=subprocess.DEVNULL).wait() == 0,
            "the web server answers",
            interval=0.2,
        )

    def test_service_survives_restarts_and_a_crash_and_still_moves(self):
        self.set_up_worker(verified=True)
        wait_until(lambda: self.workers() == self.holders(VIPS[0]) != [], "one host has both")
        (owner,) = self.workers()
        assert_that((owner.unit("User"), owner.unit("ProtectSystem")), equal_to(("flip", "strict")))
        for host in self.hosts:
            host.write(f"/etc/systemd/system/{JOB}.d/web.conf", WEB_SERVER)
        self.everywhere("systemctl daemon-reload; systemctl restart polkit")
        for verb in ("restart", "kill --signal=KILL"):
            began = time.monotonic()
            owner.run(f"systemctl {verb} {JOB}")
            self.wait_for_page()
            report(f"{verb}: no page for {time.monotonic() - began:.1f} s")
            self.wait_until_healthy()
            assert_that(self.workers(), equal_to([owner]))
        owner.run("flip drain --wait")
        self.wait_for_failover(owner, VIPS[:1])
        self.wait_for_page()
        assert_that(self.workers(), equal_to(self.holders(VIPS[0])))


class RestartTests(ClusterCase):
    """Restarts of the unit and of hosts."""

    def test_rolling_restart_without_a_pause_causes_only_handovers(self):
        self.set_up_cluster()
        pings = Pings(self.network, VIPS)
        with quiet_hosts(self.hosts):
            for host in self.hosts:
                host.run("systemctl restart flip")
            self.wait_until_healthy()
        pings.stop()
        report(f"{pings} (goal: 50 ms)")
        assert_that(pings.outage, less_than(HANDOVER))

    def test_reboot_and_poweroff_hand_over_the_vip_and_the_unit(self):
        self.set_up_worker()
        for verb in ("reboot", "poweroff"):
            wait_until(lambda: self.workers() == self.holders(VIPS[0]) != [], "one host has both")
            (owner,) = self.workers()
            known = len(self.worker_history())
            pings = Pings(self.network, VIPS[:1])
            with quiet_hosts([host for host in self.hosts if host is not owner]):
                owner.shut_down(verb)
                self.wait_for_failover(owner, VIPS[:1])
                wait_until(lambda owner=owner: self.workers() not in ([], [owner]), "the move")
            pings.stop()
            (stopped, between), (started, _) = self.worker_history()[known : known + 2]
            report(f"{verb}: VIP: {pings}; unit: stopped for {(started - stopped) * 1000:.0f} ms")
            assert_that(between, empty())
            assert_that(started - stopped, less_than(FAILOVER))
            assert_that(pings.outage, less_than(HANDOVER))
            with quiet_hosts(self.hosts):
                owner.power_on()
                owner.wait_until_booted()
                self.wait_until_healthy()

    def test_systemd_restarts_a_stopped_daemon_without_two_owners(self):
        self.set_up_worker(exclusive=True)
        wait_until(lambda: self.workers() == self.holders(VIPS[0]) != [], "one host has both")
        (owner,) = self.workers()
        daemon, began = owner.unit("MainPID"), time.monotonic()
        owner.run(f"kill -STOP {daemon}")

        def restarted():
            # Hosts are read one by one, so a move can look like two owners once, but not twice.
            assert_that(min(len(self.holders(VIPS[0])) for _ in range(2)), less_than(2))
            return owner.unit("MainPID") != daemon and owner.unit("ActiveState") == "active"

        wait_until(restarted, "systemd has restarted the daemon")
        seconds = time.monotonic() - began
        self.wait_until_healthy()
        history = self.worker_history()
        most = max(len(running) for _, running in history)
        gaps = [end - start for (start, running), (end, _) in pairwise(history) if not running]
        report(f"running again after {seconds:.1f} s; at most {most} owner")
        report(f"the unit ran nowhere for {max(gaps):.1f} s")
        assert_that(owner.run("journalctl -u flip"), contains_string("Watchdog timeout"))
        assert_that(most, equal_to(1))


class SlowStopTests(ClusterCase):
    """Services that take longer to stop than the unit's TimeoutStopSec and WatchdogSec."""

    def owner(self):
        """Return the host that has the VIP and the unit."""
        wait_until(lambda: self.workers() == self.holders(VIPS[0]) != [], "one host has both")
        return self.workers()[0]

    def assert_slow_handover(self, command, **settings):
        """Assert that the VIP moves at once, and the unit right after its 40 s stop."""
        self.set_up_worker(hook_timeout=60000, **settings)
        owner = self.owner()
        known, began = len(self.worker_history()), time.time()
        process = owner.start(f"touch /run/slow; {command}")
        self.wait_for_failover(owner, VIPS[:1])
        moved = time.time() - began
        if "reboot" not in command:
            awaited = "the down hook of worker: job"
            wait_until(lambda: awaited in owner.unit("StatusText"), "systemd shows the hook")
            assert_that(owner.attempt("flip health").stdout, contains_string(awaited))
        wait_until(lambda: len(self.worker_history()) >= known + 2, "the unit moved")
        process.communicate()
        (stopped, between), (started, _) = self.worker_history()[known : known + 2]
        report(f"VIP moved after {moved:.1f} s; unit stopped after {stopped - began:.1f} s,")
        report(f"and started elsewhere {started - stopped:.2f} s later")
        assert_that(between, empty())
        assert_that(moved, less_than(GRACE))
        assert_that(stopped - began, greater_than(40))
        assert_that(started - stopped, less_than(FAILOVER))
        return owner

    def test_stop_waits_for_the_service_and_succeeds(self):
        owner = self.assert_slow_handover("systemctl stop flip")
        assert_that(owner.unit("Result"), equal_to("success"))

    def test_reboot_waits_for_the_service(self):
        self.assert_slow_handover("systemctl reboot").nspawn.wait(GRACE)

    def test_exclusive_lease_is_renewed_during_a_slow_reboot(self):
        self.assert_slow_handover("systemctl reboot", exclusive=True).nspawn.wait(GRACE)

    def test_failing_exclusive_release_blocks_a_stop_but_not_a_reboot(self):
        self.set_up_worker(down=["/bin/sh", "-c", FAILING_DOWN], exclusive=True, hook_timeout=5000)
        owner = self.owner()
        owner.run("touch /run/broken; systemctl stop --no-block flip")
        time.sleep(20)  # longer than TimeoutStopSec and the lease; nothing may happen
        assert_that(owner.unit("ActiveState"), equal_to("deactivating"))
        assert_that(owner.unit("StatusText"), contains_string("which fails"))
        assert_that(self.workers(), equal_to([owner]))
        began = time.monotonic()
        owner.shut_down("reboot")
        seconds = time.monotonic() - began
        report(f"the host was off after {seconds:.1f} s")
        assert_that(seconds, less_than(5 + GRACE))
        wait_until(lambda: self.workers() not in ([], [owner]), "the unit moved")
        assert_that(max(len(running) for _, running in self.worker_history()), equal_to(1))


class UpgradeTests(ClusterCase):
    """Upgrades of the package."""

    def prepare(self, defect=""):
        """Set up a cluster in which each host has one VIP, and provide a later package."""
        self.set_up_cluster()
        packages.repack(self.network.shared / "later.deb", defect)
        wait_until(lambda: all(len(host.addresses()) == 2 for host in self.hosts), "one VIP each")

    def test_clients_do_not_notice_an_upgrade_of_all_hosts(self):
        self.prepare()

        def upgrade():
            for host in self.hosts:
                host.run(UPGRADE)
            self.wait_until_healthy()

        with quiet_hosts(self.hosts):
            self.assert_undisturbed(upgrade)
        for status in self.everywhere("flip status --json"):
            assert_that(status, contains_string(f'"version": "{packages.LATER}"'))

    def test_old_version_keeps_running_if_the_new_one_fails_its_check(self):
        """It can then be reinstalled."""
        self.prepare(packages.FAILS_CHECK)

        def upgrade_and_return():
            result = self.hosts[0].attempt(UPGRADE)
            assert_that(result.stdout, contains_string("The old version keeps running"))
            assert_that(result.returncode, equal_to(1))
            self.hosts[0].run("dpkg --install /mnt/flip-ha.deb")
            self.wait_until_healthy()

        self.assert_undisturbed(upgrade_and_return)

    def test_vip_fails_over_if_the_new_version_crashes_after_its_check(self):
        self.prepare(packages.CRASHES)
        host = self.hosts[0]
        pings = Pings(self.network, VIPS)
        result = host.attempt(UPGRADE)
        self.wait_for_failover(host)
        pings.stop()
        report(pings)
        assert_that(result.stdout, contains_string("did NOT come back"))
        assert_that(result.returncode, equal_to(1))
        assert_that(pings.outage, less_than(GRACE + FAILOVER))
        host.run("dpkg --install /mnt/flip-ha.deb")
        self.wait_until_healthy()

    def test_vip_fails_over_if_power_is_lost_during_the_restart(self):
        self.prepare(packages.HANGS_ONCE)
        host = self.hosts[0]
        pings = Pings(self.network, VIPS)
        upgrade = host.start(f"touch /run/hang; {UPGRADE}")
        wait_until(lambda: host.run("find /run/flip -name hanging"), "the new version starts")
        host.cut_power()
        upgrade.communicate()
        self.wait_for_failover(host)
        pings.stop()
        report(pings)
        assert_that(pings.outage, less_than(GRACE + FAILOVER))
        host.power_on()
        host.wait_until_booted()
        host.run("dpkg --configure --pending")
        self.wait_until_healthy()


class PackageTests(ClusterCase):
    """Installation and removal."""

    def test_removal_keeps_configuration_and_state_and_purge_leaves_nothing(self):
        self.set_up_cluster()
        host = self.hosts[0]
        host.run("dpkg --remove flip-ha")
        self.wait_for_failover(host)
        assert_that(host.attempt("pgrep -u flip").stdout, equal_to(""))
        host.run(
            "test -s /etc/flip/flip.key; test -d /var/lib/flip/web1; test ! -e /usr/lib/flip-ha"
        )
        host.run(f"{INSTALL}; {ENABLE}")
        self.wait_until_healthy()
        host.run("dpkg --purge flip-ha")
        assert_that(host.run("find /etc /run /usr /var -name '*flip*'"), equal_to(""))
        assert_that(host.attempt("grep flip /etc/passwd /etc/group").stdout, equal_to(""))

    def test_template_instances_are_upgraded_and_purged(self):
        """Installing the package starts nothing."""
        self.boot(1)
        (host,) = self.hosts
        host.run(INSTALL)
        assert_that(host.unit("ActiveState"), equal_to("inactive"))
        assert_that(host.unit("UnitFileState"), equal_to("disabled"))
        host.write("/etc/flip/flip.json", SINGLE_NODE % host.run("flip keygen"))
        host.run("systemctl enable --now flip@only")
        packages.repack(self.network.shared / "later.deb")
        host.run(UPGRADE)
        status = host.run("flip status --json")
        assert_that(status, contains_string(f'"version": "{packages.LATER}"'))
        host.run("dpkg --purge flip-ha")
        assert_that(host.run("find /etc /run /usr /var -name '*flip*'"), equal_to(""))

    def test_health_without_a_node_is_critical_if_a_unit_is_enabled_or_failed(self):
        self.boot(1)
        (host,) = self.hosts
        host.run(INSTALL)
        host.write("/etc/flip/flip.json", "{ invalid")
        for unit in ("flip", "flip@only"):
            steps = (f"enable {unit}", 2), (f"disable {unit}", 3), (f"start {unit}", 2)
            for step, status in (*steps, ("reset-failed", 3)):
                host.attempt(f"systemctl {step}")
                for user in ("root", "flip"):
                    done = host.attempt(f"runuser -u {user} flip health")
                    assert_that(done.returncode, equal_to(status), f"{step}: {done.stdout}")

    def test_package_conflicts_with_and_replaces_debians_flip(self):
        self.boot(1)
        (host,) = self.hosts
        output(
            "apt-get",
            "-qq",
            "-oAPT::Sandbox::User=root",
            "download",
            "flip",
            cwd=self.network.shared,
        )
        host.run("dpkg --install /mnt/flip_*.deb")
        assert_that(
            host.attempt("dpkg --install /mnt/flip-ha.deb").stdout, contains_string("conflicts")
        )
        host.run(INSTALL)
        assert_that(
            host.attempt("dpkg --install /mnt/flip_*.deb").stdout, contains_string("conflicts")
        )
        assert_that(host.run("flip version"), contains_string("Twisted"))
