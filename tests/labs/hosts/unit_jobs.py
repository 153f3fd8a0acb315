"""Jobs that systemd starts by itself or refuses: restarts, triggers and a shutdown."""

import json
import re
import time

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.hooks.guarded_mounts import gate_of
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.machines import NEXT_RELEASE, build_base
from tests.labs.hosts.services import ServiceCase
from tests.labs.hosts.traffic import Removals
from tests.support.waiting import wait_until

VIP = VIPS[0]
# It runs until /run/exit has the commands with which each run ends.
APP = """\
[Unit]
StartLimitIntervalSec=0
[Service]
ExecStart=sh -c 'until test -s /run/exit; do sleep 0.2; done; . /run/exit'
Restart=always
TimeoutStopSec=5
"""
SLOW_STOP = "ExecStopPost=sh -c 'sleep 1; echo %N >> /run/stops'\nTimeoutStopSec=5\n"
IDLE = f"[Service]\nExecStart=sleep infinity\n{SLOW_STOP}"
TRIGGERED = {
    "proxy.socket": "[Socket]\nListenStream=8001\n",
    "job.timer": "[Timer]\nOnActiveSec=0\nOnUnitInactiveSec=1ms\nAccuracySec=1us\n",
    "spool.path": "[Path]\nPathExists=/etc/hostname\n",
    "proxy.service": f"[Unit]\nRequires=proxy.socket\nAfter=proxy.socket\n{IDLE}",
    "job.service": IDLE,
    "spool.service": IDLE,
}
TIMERS = ("backup.timer", "report.timer")
DATABASE = {
    "srv-db.mount": "[Mount]\nWhat=/srv/source\nWhere=/srv/db\nOptions=bind\n",
    "db.service": f"[Unit]\nRequiresMountsFor=/srv/db\n{IDLE}TimeoutStopSec=3\n",
    "backup.service": "[Service]\nExecStart=true\nTimeoutStopSec=1\n",
    "report.service": "[Service]\nExecStart=true\nTimeoutStopSec=1\n",
    **dict.fromkeys(TIMERS, "[Timer]\nOnActiveSec=1h\n"),
}


class JobTests(ClusterCase):
    """Two hosts, with the systemd of Debian 13 and of Debian 12."""

    def install(self, files):
        self.boot(2, trees=[build_base(NEXT_RELEASE)])
        for host in self.hosts:
            for name, text in files.items():
                host.write(f"/etc/systemd/system/{name}", text)
        self.everywhere(INSTALL)

    def serve(self, units):
        first, second = self.hosts
        nodes = " ".join(f"--node {host}={host.address}" for host in self.hosts)
        options = " ".join(f"--unit {unit}" for unit in units)
        printed = first.run(f"flip init {nodes} --vip {VIP} {options}")
        second.run(*re.findall(r"^\s*(flip init .*)$", printed, re.M))
        self.everywhere(ENABLE)
        self.wait_until_healthy()

    def each_owner(self):
        """Yield the owner and the standby, and then both in the opposite roles."""
        (owner,) = self.holders(VIP)
        (standby,) = set(self.hosts) - {owner}
        yield owner, standby
        yield standby, owner

    def wait_for_alarm(self, host, code):
        def raised():
            status = json.loads(host.attempt("flip status --json").stdout)
            return any(alarm["code"] == code for alarm in status["active_alarms"])

        wait_until(raised, code, interval=1)

    def restarts(self, host):
        return int(host.run("systemctl show --value --property=NRestarts app"))

    def starts(self, host, *units):
        """Return a different ID for each run of the units; nothing for one that never ran."""
        return host.run(f"systemctl show --value --property=InvocationID {' '.join(units)}")

    def test_appended_timer_starts_alone_and_strays_are_stopped(self):
        stack = ["srv-db.mount", "db.service"]
        self.install(DATABASE)
        self.everywhere("mkdir /srv/source")
        self.serve(stack)
        for timer, (owner, standby) in zip(TIMERS, self.each_owner(), strict=True):
            owner.run(f"flip move service {owner}")
            self.wait_until_healthy()
            before = self.starts(owner, *stack)
            removals = Removals(self.network, [owner])

            self.everywhere(f"flip allow {timer}")
            edited = json.loads(owner.run("flip config 2> /dev/null"))
            edited["cluster"]["system"]["service"]["units"].append(timer)
            owner.write("/root/edited.json", json.dumps(edited))
            preview = owner.run("flip apply --yes /root/edited.json")
            assert_that(preview, contains_string(f"starts only {timer}"))
            self.wait_for_state(owner, [timer], "active")

            standby.attempt(f"systemctl start {gate_of(stack[0])}")  # if the mount is guarded
            standby.run("systemctl start db.service")
            self.wait_for_state(standby, stack, "inactive")
            wait_until(
                lambda host=standby: "flip is stopping it" in host.run("flip events"),
                "the alarm is recorded",
                interval=1,
            )
            self.wait_until_healthy()
            assert_that((self.starts(owner, *stack), removals.stop()), equal_to((before, [])))
        owner.run("systemctl stop flip")
        self.wait_for_state(owner, TIMERS, "inactive")

    def wait_for_state(self, host, units, state):
        def states():
            return set(host.attempt(f"systemctl is-active {' '.join(units)}").stdout.split())

        wait_until(lambda: states() == {state}, f"{units} are {state} on {host}", interval=0.5)

    def test_clean_exits_warn_and_crashes_fail_over(self):
        self.install({"app.service": APP})
        self.everywhere("ln -s app.service /etc/systemd/system/alias.service")
        self.serve(["alias.service"])
        for owner, standby in self.each_owner():
            owner.run("systemctl restart dbus; systemctl daemon-reexec")
            owner.run("echo 'sleep 0.1; exit 0' > /run/exit")
            self.wait_for_alarm(owner, "unit-restarting")
            wait_until(lambda owner=owner: self.restarts(owner) > 60, "restarts", interval=1)
            assert_that(owner.run("journalctl -u flip"), is_not(contains_string("has failed")))
            assert_that(self.holders(VIP), equal_to([owner]))

            began = time.monotonic()
            owner.run("echo 'sleep 10; exit 1' > /run/exit")
            self.wait_for_failover(owner, [VIP])
            report(f"{owner}: failover after {time.monotonic() - began:.0f} s of crashes")
            self.wait_for_alarm(owner, "quarantined")
            assert_that(owner.run("journalctl -u app").count("Failed with result"), equal_to(3))
            owner.run(f"rm /run/exit; flip move service {standby}; flip retry; flip undrain")

    def test_crashes_fail_over_despite_a_long_restart_delay(self):
        self.install({"app.service": f"{APP}\n[Service]\nRestartSec=1h\n"})
        self.serve(["app.service"])
        for owner, standby in self.each_owner():
            owner.run("echo 'sleep 3; exit 1' > /run/exit")
            self.wait_for_failover(owner, [VIP])
            self.wait_for_alarm(owner, "quarantined")
            owner.run(f"rm /run/exit; flip move service {standby}; flip retry; flip undrain")

    def test_service_that_never_passes_is_unserved_and_fails_over_despite_a_high_fall(self):
        self.install({"app.service": APP})
        self.serve(["app.service"])
        owner, standby = next(self.each_owner())
        configuration = json.loads(owner.run("flip config 2> /dev/null"))
        verify = {"run": ["test", "!", "-e", "/etc/broken"], "interval": 10_000, "fall": 7}
        configuration["cluster"]["system"]["service"]["verify"] = verify
        owner.write("/etc/flip/changed.json", json.dumps(configuration))
        owner.run("flip apply --yes /etc/flip/changed.json; touch /etc/broken")

        def relapsed():
            return "still missing after a repair" in owner.attempt("flip status --json").stdout

        wait_until(relapsed, "the second failure", limit=300, interval=2)
        wait_until(lambda: "[unserved]" in standby.attempt("flip health").stdout, "unserved")
        wait_until(lambda: self.holders(VIP) == [standby], "a failover", limit=300, interval=1)

    def test_move_to_a_unit_that_exits_cleanly_at_once_fails(self):
        self.install({"app.service": f"{APP}\n[Service]\nRestartSec=1h\n"})
        self.serve(["app.service"])
        owner, standby = next(self.each_owner())
        standby.run("echo 'exit 0' > /run/exit")
        assert_that(owner.attempt(f"flip move service {standby}").returncode, equal_to(5))
        assert_that(owner.attempt("flip health").stdout, contains_string("start-unconfirmed"))

    def test_triggers_restart_nothing_during_a_release(self):
        self.install(TRIGGERED)
        self.serve(TRIGGERED)
        for owner, standby in self.each_owner():
            # The service never accepts this connection, so it keeps triggering the socket.
            owner.run("rm -f /run/stops; bash -c ': < /dev/tcp/127.0.0.1/8001'")
            owner.run(f"flip move service {standby}")
            assert_that(self.holders(VIP), equal_to([standby]))
            assert_that(owner.run("cat /run/stops").split(), equal_to(["spool", "job", "proxy"]))
            states = owner.attempt(f"systemctl is-active {' '.join(TRIGGERED)}").stdout
            assert_that(set(states.split()), equal_to({"inactive"}))


class RefusedStopTests(ServiceCase):
    def test_reboot_without_polkit_fails_over_without_an_overlap(self):
        self.set_up_database()
        configuration = self.configuration()
        configuration["cluster"]["system"]["service"]["hook_timeout"] = 30000  # time to observe it
        self.apply(configuration)
        with self.disturbance("reboot without polkit", resets=1) as owner:
            standby = self.standby()
            owner.run("systemctl stop polkit")
            owner.attempt("systemctl reboot")
            self.wait_for_alarm(owner, "shutdown-unclean")
            wait_until(lambda: "CRITICAL" in standby.attempt("flip health").stdout, "CRITICAL")
            self.wait_for_move(owner)
            self.revive(owner)
        assert_that(owner.run("journalctl -u flip"), contains_string("cannot stop postgresql"))
