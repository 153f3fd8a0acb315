"""The package on Debian 11, which stands in for Ubuntu 22.04.

Both have polkit 0.105, and a systemd from before Debian 12. Setting up the hosts takes longer than
most disturbances, so each test applies several in turn.
"""

import json
import re

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_item,
    is_not,
    matches_regexp,
    only_contains,
)

from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, WORKER, ClusterCase, report
from tests.labs.hosts.machines import PREVIOUS_RELEASE, build_base
from tests.support import manual
from tests.support.waiting import wait_until

MINUTES = 4  # for all tests of this module

VIP, HOOKED = VIPS[:2]  # of the address provider, and of the bundled hooks
UNIT = "worker.service"
INVITATION = re.compile(r"^\s*(flip init .*)$", re.M)
COMPLAINT = matches_regexp(r"systemd\[1\]: .*(/flip.*:\d+: |ordering cycle)")
# This version of systemd-analyze searches no path for a command, although systemd does.
FALSE_COMPLAINT = re.compile(r"Command (systemd-cat|systemctl) is not executable")
# The hosts lack the program man.
VERIFY = "systemd-analyze verify --man=no /usr/lib/systemd/system/flip*.service"
VERSIONS = "systemctl --version | head -1; pkaction --version; flip version"


class OlderCase(ClusterCase):
    """Three hosts with flip. Only the second keeps Debian's python3."""

    def setUp(self):
        self.boot(3, trees=[build_base(PREVIOUS_RELEASE)] * 3)
        for host in self.hosts[0], self.hosts[2]:
            host.run("rm /usr/bin/python3 /usr/bin/python3.9")
        self.everywhere(INSTALL)
        report(", ".join(self.hosts[0].run(VERSIONS).splitlines()))

    def nodes(self):
        """Return the options of ``flip init`` for the hosts."""
        return " ".join(f"--node {host}={host.address}" for host in self.hosts)

    def owner(self):
        """Return the only host that has the VIP."""
        wait_until(lambda: len(self.holders(VIP)) == 1, "the VIP has one owner")
        (owner,) = self.holders(VIP)
        return owner

    def move(self, system):
        """Move the VIP to the next host, and return that."""
        target = self.hosts[self.owner().number % len(self.hosts)]
        target.run(f"flip move {system} {target}")
        assert_that(self.holders(VIP), equal_to([target]))
        return target

    def fail_over(self, host):
        """Wait until the client reaches the VIP on a host other than this one."""
        self.wait_for_failover(host, [VIP])
        wait_until(lambda: self.network.reaches(VIP), "the client reaches the VIP")

    def revive(self, host):
        """Boot a host, and wait until its node is a member again."""
        host.power_on()
        host.wait_until_booted()
        self.wait_until_healthy()

    def assert_daemons_run_as(self, user):
        for host in self.hosts:
            assert_that(host.run(f"ps -o user= -p {host.unit('MainPID')}"), equal_to(user))

    def assert_systemd_has_no_complaint(self):
        """Assert that systemd understands each line of flip's units."""
        for host in self.hosts:
            lines = host.attempt(VERIFY).stdout.splitlines()
            assert_that([line for line in lines if not FALSE_COMPLAINT.search(line)], empty())
            assert_that(host.run("journalctl").splitlines(), is_not(has_item(COMPLAINT)))


class AddressTests(OlderCase):
    """A daemon that runs as the user flip."""

    def test_vip_moves_and_fails_over(self):
        first, *others = self.hosts
        (invitation,) = INVITATION.findall(first.run(f"flip init {self.nodes()} --vip {VIP}"))
        for host in others:
            host.run(invitation)
        self.everywhere(f"flip check; {ENABLE}")
        self.wait_until_healthy()
        self.assert_daemons_run_as("flip")
        self.assert_sandbox_works(first)
        self.use_bundled_hooks(first)
        self.restart_in_place(self.owner())
        owner = self.move("ip")
        owner.cut_power()
        self.fail_over(owner)
        self.revive(owner)
        self.assert_systemd_has_no_complaint()

    def assert_sandbox_works(self, host):
        pid = host.unit("MainPID")
        assert_that(host.run(f"grep Seccomp: /proc/{pid}/status").split()[1], equal_to("2"))
        refusal = host.attempt(f"nsenter --mount --target={pid} touch /etc/flip/new").stdout
        assert_that(refusal, contains_string("Read-only file system"))

    def use_bundled_hooks(self, host):
        """Add a system with ip_up and ip_down by a reload, and move it through all hosts."""
        configuration = json.loads(host.run("flip config 2> /dev/null"))
        config = {"interface": "eth0", "kernel_lease": False}  # which keeps the hooks
        hooks = {"alive": "ip_up", "down": "ip_down", "config": config}
        configuration["cluster"]["system"]["old"] = {"type": "failover", "data": [HOOKED], **hooks}
        for server in configuration["servers"].values():
            server["systems"].append("old")
        host.write("/root/changed.json", json.dumps(configuration))
        host.run("cat /root/changed.json > /etc/flip/flip.json; systemctl reload flip")
        wait_until(lambda: self.holders(HOOKED), "ip_up has run")
        for target in reversed(self.hosts):
            host.run(f"flip move old {target}")
            assert_that(self.holders(HOOKED), equal_to([target]))

    def restart_in_place(self, host):
        pid = host.unit("MainPID")
        host.run("flip restart")
        assert_that((host.unit("MainPID"), self.holders(VIP)), equal_to((pid, [host])))
        self.wait_until_healthy()


class UnitTests(OlderCase):
    """A daemon that runs as root, because polkit cannot allow units."""

    def test_service_moves_and_fails_over(self):
        self.initialize_as_root()
        self.everywhere(f"flip check; flip allow; {ENABLE}")
        self.wait_until_healthy()
        self.assert_daemons_run_as("root")
        self.assert_runs_on(self.move("service"))
        self.stop_unit(self.owner())
        self.kill_daemon(self.owner())
        self.reboot(self.owner())
        self.crash_unit(self.owner())
        assert_that([len(running) for _, running in self.worker_history()], only_contains(0, 1))
        self.cut_power(self.owner())
        self.assert_systemd_has_no_complaint()

    def initialize_as_root(self):
        """Follow the refusal of ``flip init`` on two hosts, and the manual on the third."""
        first, second, third = self.hosts
        (self.network.shared / "worker.log").touch()
        for host in self.hosts:
            host.write(f"/etc/systemd/system/{UNIT}", f"{WORKER}Restart=on-failure\n")
        init = f"flip init {self.nodes()} --vip {VIP} --unit {UNIT}"
        (invitation,) = INVITATION.findall(self.follow_remedy(first, init))
        self.follow_remedy(second, invitation, start=True)
        (commands,) = manual.blocks("reference/platforms.md", "Units on Ubuntu 22.04")
        third.run(f"{commands}{invitation}")

    def follow_remedy(self, host, command, start=False):
        """Type what a refused command prints, and return the output of its repetition.

        :param start: whether the node first runs as the user flip, who then owns its state.
        """
        refusal = host.attempt(command)
        assert_that(refusal.returncode, equal_to(1), refusal.stdout)
        if start:
            host.run(ENABLE)
        remedy = refusal.stdout.partition("is too old")[2]
        *change_user, restart = re.findall(r"^  (.*)$", remedy, re.M)
        host.run("\n".join(change_user))
        if start:
            assert_that(host.run("flip check 2>&1"), contains_string("former user"))
            assert_that(host.attempt("flip allow").stdout, contains_string("former user"))
            assert_that(host.run(f"stat -c %U /var/lib/flip/{host}"), equal_to("flip"))
        host.run(restart)
        return host.run(command)

    def assert_runs_on(self, host):
        wait_until(lambda: self.workers() == [host], f"only {host} runs the unit")

    def worker_pid(self, host):
        return host.run(f"systemctl show --value --property=MainPID {UNIT}")

    def stop_unit(self, host):
        host.run(f"systemctl stop {UNIT}")
        wait_until(lambda: self.worker_pid(host) != "0", "flip has started the unit again")
        self.wait_until_healthy()

    def kill_daemon(self, host):
        """Keep the daemon from restarting, so that only the lease watchdog can stop the unit."""
        drop_in = "/run/systemd/system/flip.service.d/once.conf"
        host.write(drop_in, "[Service]\nRestart=no\n")
        host.run(f"systemctl daemon-reload; kill -9 {host.unit('MainPID')}")
        self.fail_over(host)
        self.assert_runs_on(self.owner())
        host.run(f"rm {drop_in}; systemctl daemon-reload; systemctl start flip")
        self.wait_until_healthy()

    def reboot(self, host):
        host.shut_down("reboot")
        self.fail_over(host)
        self.assert_runs_on(self.owner())
        self.revive(host)

    def crash_unit(self, host):
        """Crash the unit until it fails over, although systemd restarts it each time."""

        def has_left():
            host.attempt(f"systemctl kill --kill-who=main --signal=KILL {UNIT}")
            return self.holders(VIP) not in ([], [host])

        wait_until(has_left, "the service has failed over", interval=5)
        self.assert_runs_on(self.owner())
        assert_that(host.run("journalctl -u flip"), contains_string(f"{UNIT} has failed (signal)"))
        host.run("flip retry")

    def cut_power(self, host):
        host.cut_power()
        self.fail_over(host)
        assert_that(self.worker_pid(self.owner()), is_not(equal_to("0")))
        self.revive(host)
        assert_that(self.worker_pid(host), equal_to("0"))
