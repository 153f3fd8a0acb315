"""The recipes of docs/guides/services.md under failures and maintenance, as a client sees them.

Setting up the hosts takes longer than most disturbances, so each test applies several in turn.
"""

import time
from itertools import groupby

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    greater_than,
    has_entries,
    is_not,
    less_than,
)

from flip.hooks.guarded_mounts import gate_of
from tests.labs.hosts import packages
from tests.labs.hosts.cluster import report
from tests.labs.hosts.database import (
    MOUNT,
    POSTGRESQL,
    VIP,
    DatabaseCase,
    guide,
    is_mounted,
    runs_postgresql,
    settings,
)
from tests.labs.hosts.traffic import Removals
from tests.support.waiting import wait_until

POWER_OFF = 15.0  # seconds of outage, in addition to the start of the service
SLOW = 20  # seconds; longer than the lease and than `hook_timeout`
SLOW_START = f"ExecStartPre=sleep {SLOW}"
STOP_BY_SIGNAL = "ExecStop=\nKillMode=mixed\nKillSignal=SIGINT"
SLOW_STOP = f"{STOP_BY_SIGNAL}\nExecStop=sleep {SLOW}"
UNSTOPPABLE = "ExecStop=\nKillSignal=SIGCONT\nSendSIGKILL=no\nTimeoutStopSec=1"
KILL = "systemctl kill --kill-whom=main --signal=KILL"
TIMER = "[Timer]\nOnCalendar=*:*:*\nAccuracySec=1ms\n"
JOB = """\
[Service]
Type=oneshot
TimeoutStopSec=5
ExecStart=sh -c 'echo %H start >> /mnt/job.log; sleep 3'
ExecStopPost=sh -c 'echo %H stop >> /mnt/job.log'
"""


class ServiceCase(DatabaseCase):
    """The disturbances."""

    def wait_for_alarm(self, host, code):
        """Wait until a host has raised an alarm."""
        wait_until(
            lambda: f'"{code}"' in host.attempt("flip status --json").stdout, code, interval=0.5
        )

    def readmit(self, host):
        """Make a host eligible again without a failback."""
        host.run(f"flip move service {self.owner()}; flip undrain")

    def drain(self, name="drain"):
        with self.disturbance(name) as owner:
            owner.run("flip drain")
            self.wait_for_move(owner)
            self.readmit(owner)

    def move(self, name="flip move", target=None):
        with self.disturbance(name) as owner:
            target = target or self.standby()
            owner.run(f"flip move service {target}")
            assert_that(self.holders(VIP), equal_to([target]))

    def reboot(self):
        with self.disturbance("reboot") as owner:
            owner.shut_down("reboot")
            successor = self.wait_for_move(owner)
            self.revive(owner)
        assert_that(self.owner(), equal_to(successor))
        self.readmit(owner)

    def power_off(self):
        with self.disturbance("power-off") as owner:
            self.cut_power(owner)
            self.wait_for_move(owner)
            self.rows.wait_for_row()
            start = self.start_time(self.owner())
            self.revive(owner)
        report(f"of which {start:.1f} s were the start of the service")
        return self.outage - start

    def kill_flip(self):
        with self.disturbance("kill -9 of flip") as owner:
            postmaster = self.postmaster(owner)
            owner.run(f"{KILL} flip")
            wait_until(lambda: self.postmaster(owner) != postmaster, "PostgreSQL has stopped")

    def crash(self, host):
        """Kill PostgreSQL, and wait until it has been restarted, or has left the host."""
        postmaster = self.postmaster(host)
        host.run(f"{KILL} {POSTGRESQL}")
        wait_until(
            lambda: self.postmaster(host) not in (postmaster, "0") or not is_mounted(host),
            "flip has reacted",
            interval=0.2,
        )
        self.rows.wait_for_row()

    def crash_once(self):
        with self.disturbance("crash of PostgreSQL") as owner:
            self.crash(owner)
        assert_that(self.owner(), equal_to(owner))

    def crash_repeatedly(self):
        with self.disturbance("three crashes of PostgreSQL") as owner:
            for _ in range(3):
                self.crash(owner)
                time.sleep(2)  # crashes in quick succession count as one
            self.wait_for_move(owner)
            self.wait_for_alarm(owner, "quarantined")
            owner.run("flip retry")

    def fail_to_stop(self, name, remains, remedy):
        """Drain an owner on which something `remains` until the test runs the `remedy`."""
        with self.disturbance(f"{name}, for at least {SLOW} s") as owner:
            began = time.monotonic()
            owner.run("flip drain")
            self.wait_for_alarm(owner, "release-failed")
            time.sleep(max(0, began + SLOW - time.monotonic()))  # nothing may happen
            state = self.holders(VIP), self.observer.active, is_mounted(owner), remains(owner)
            assert_that(state, equal_to(([], [owner], True, True)))
            assert_that(self.everywhere("flip health > /dev/null || echo $?"), equal_to(["2"] * 3))
            remedy(owner)
            owner.run("flip retry")
            self.wait_for_move(owner)
            self.readmit(owner)

    def fail_to_stop_postgresql(self):
        def remedy(host):
            host.run(
                "runuser -u postgres -- /usr/lib/postgresql/15/bin/pg_ctl stop -D /srv/db/main"
            )
            self.override([host], "")

        self.override([self.owner()], UNSTOPPABLE)
        self.fail_to_stop("PostgreSQL does not stop", runs_postgresql, remedy)

    def fail_to_unmount(self):
        self.owner().run("systemd-run --unit=busy sh -c 'cd /srv/db; exec sleep infinity'")
        if self.guarded:
            self.drain("drain with a busy mount")
        else:
            self.fail_to_stop(
                "busy mount", is_mounted, lambda host: host.run("systemctl stop busy")
            )

    def isolate(self):
        with self.disturbance("partition") as owner, self.partition(owner):
            self.wait_for_move(owner)
            self.rows.wait_for_row()

    def isolate_during_slow_stop(self):
        self.override([self.owner()], SLOW_STOP)
        with self.disturbance("partition, with a slow stop", resets=1) as owner:
            with self.partition(owner):
                self.wait_for_move(owner)
                self.rows.wait_for_row()
            self.revive(owner)
        announced = owner.run("journalctl --boot=-1 --unit=flip --priority=crit")
        assert_that(announced, contains_string("will reset this host"))
        assert_that(owner.run("flip events"), contains_string("ended without releasing"))
        self.override([owner], "")

    def stall_flip_and_guard(self):
        with self.disturbance("SIGSTOP of flip and its guard", resets=1) as owner:
            owner.run("systemctl kill --signal=STOP flip")
            self.wait_for_move(owner)
            self.rows.wait_for_row()
            self.revive(owner)

    def start_slowly(self):
        target = self.standby()
        self.override([target], SLOW_START)
        self.move(f"flip move, with a start of {SLOW} s", target)
        assert_that(self.outage, greater_than(SLOW))
        self.override([target], "")

    def stop_slowly(self):
        owner = self.owner()
        self.override([owner], SLOW_STOP)
        self.move(f"flip move, with a stop of {SLOW} s")
        assert_that(self.outage, greater_than(SLOW))
        self.override([owner], "")

    def restart_by_hand(self):
        with self.disturbance("flip pause, and PostgreSQL stopped for 12 s") as owner:
            owner.run(f"flip pause; systemctl stop {POSTGRESQL}")
            time.sleep(12)  # two verifications; nothing may happen
            assert_that((runs_postgresql(owner), self.holders(VIP)), equal_to((False, [owner])))
            owner.run(f"systemctl start {POSTGRESQL}; flip resume")
        assert_that(self.owner(), equal_to(owner))

    def restart_flip(self, name, command):
        """Run a command on a standby, where it disturbs nothing, and then on the owner."""
        with self.disturbance(f"{name} on a standby") as owner:
            postmaster, removals = self.postmaster(owner), Removals(self.network, [owner])
            self.standby().run(command)
        assert_that((self.postmaster(owner), removals.stop()), equal_to((postmaster, [])))
        with self.disturbance(f"{name} on the owner"):
            owner.run(command)
            self.wait_for_move(owner)
        self.readmit(owner)

    def run_timer(self):
        log = self.network.shared / "job.log"
        log.touch()
        allow, system = guide("singleton job")
        for host in self.hosts:
            host.write("/etc/systemd/system/backup.timer", TIMER)
            host.write("/etc/systemd/system/backup.service", JOB)
        self.everywhere(f"systemctl daemon-reload; {allow}")
        configuration = self.configuration()
        configuration["cluster"]["system"].update(settings(system))
        for server in configuration["servers"].values():
            server["systems"].append("backup")

        def wait_for_run(hosts):
            known = len(log.read_text())
            starts = {f"{host} start": host for host in hosts}
            found = []

            def started():
                found[:] = starts.keys() & log.read_text()[known:].splitlines()
                return found

            wait_until(started, f"the job starts on one of {hosts}")
            return starts[found[0]]

        with self.disturbance("a timer is added, stopped and drained"):
            self.apply(configuration)
            owner = wait_for_run(self.hosts)
            owner.run("systemctl stop backup.timer backup.service")
            wait_for_run([owner])
            owner.run("flip drain backup")
            wait_for_run(set(self.hosts) - {owner})
        events = [line.split() for line in log.read_text().splitlines()]
        turns = [list(turn) for _, turn in groupby(events, lambda event: event[0])]
        assert_that([turn[-1][1] for turn in turns[:-1]], equal_to(["stop"]))


class FencedTests(ServiceCase):
    """The recipe as it is written."""

    def setUp(self):
        self.set_up_database()

    def test_planned_handovers(self):
        (_, _, system) = guide("Create the cluster")
        written = self.configuration()["cluster"]["system"]
        assert_that(written["service"], has_entries(settings(system)["service"]))
        standby = self.standby()
        assert_that(standby.attempt(f"systemctl start {POSTGRESQL}").returncode, is_not(0))
        assert_that(standby.unit("ProtectSystem"), equal_to("strict"))
        self.move()
        self.drain()
        self.reboot()
        self.start_slowly()
        self.stop_slowly()

    def test_second_mount_is_seen_by_the_observer_and_by_flip(self):
        """Without this test, a blind observer would let all others pass."""
        standby = self.standby()
        standby.run(f"systemctl start {gate_of(MOUNT) if self.guarded else ''} {MOUNT}")
        wait_until(lambda: self.observer.overlaps, "the observer sees two hosts")
        self.wait_for_alarm(standby, "unit-stray")
        wait_until(lambda: not is_mounted(standby), "flip has stopped the stray mount")

    def test_failures_of_the_host_and_the_network(self):
        warnings = "journalctl --quiet --identifier=flip --priority=warning"
        assert_that(self.everywhere(warnings), equal_to([""] * 3))
        first = self.owner()
        assert_that(self.power_off(), less_than(POWER_OFF))
        assert_that("".join(self.everywhere(warnings)), contains_string(f"{first} is down"))
        self.kill_flip()
        self.isolate()
        self.isolate_during_slow_stop()
        self.stall_flip_and_guard()

    def test_failures_of_the_service(self):
        self.crash_once()
        self.fail_to_stop_postgresql()
        self.fail_to_unmount()
        self.crash_repeatedly()

    def test_maintenance_and_a_singleton_timer(self):
        packages.repack(self.network.shared / "later.deb")
        self.restart_flip("flip restart", "flip restart")
        self.restart_flip("upgrade of flip", "dpkg --install /mnt/later.deb")
        self.restart_by_hand()
        self.run_timer()


class UnguardedTests(FencedTests):
    """The recipe on hosts that do not guard their mounts."""

    guarded = False


class UnfencedTests(ServiceCase):
    """The recipe without a watchdog device."""

    def test_failures(self):
        self.set_up_database(fenced=False)
        self.power_off()
        self.kill_flip()
        self.isolate()
