"""What stops or starts together with the daemons."""

import os
import shutil
from contextlib import ExitStack
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, raises
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import CutoverFailed, SystemdUnavailable
from flip.hooks import units
from flip.migration.cutover import daemons, service
from flip.migration.cutover.daemons import FlipDaemon, ManagedDaemon
from flip.units.systemd import Systemd
from tests.unit.units.fake import FakeSystemd

OLD, NEW, WEB = "keepalived.service", "flip.service", "haproxy.service"
MAIN, VRRP = 10, 11


class ServiceCase(SynchronousTestCase):
    """keepalived runs in its unit, in a container whose host also has cgroup v1."""

    def setUp(self):
        self.systemd = FakeSystemd(self)
        self.systemd.install(OLD, MainPID=MAIN, WantedBy="multi-user.target")
        self.systemd.install(NEW, WEB, ActiveState="active")
        self.proc = Path(self.mktemp())
        self.patch(service, "PROC", self.proc)
        self.patch(service, "BOOTED", str(self.proc))
        self.daemon = [self.process(MAIN, 1), self.process(VRRP, MAIN)]

    def process(self, pid, parent, unit=OLD, state="S"):
        (directory := self.proc / str(pid)).mkdir(parents=True)
        (directory / "cgroup").write_text(f"1:name=systemd:/\n0::/system.slice/{unit}\n")
        (directory / "stat").write_text(f"{pid} (a) b) {state} {parent}" + " 0" * 20)
        (directory / "cmdline").write_text("haproxy\0-db\0")
        return directory


class JobTests(ServiceCase):
    def setUp(self):
        super().setUp()
        self.moved = []
        self.patch(Systemd, "adopt", self.adopt)

    def adopt(self, scope, description, pids):
        self.moved += pids
        for pid in pids:
            shutil.rmtree(self.proc / str(pid))

    def stop(self):
        self.patch(daemons, "processes", lambda _: self.daemon)
        ManagedDaemon("keepalived", None, None).spare_services((), ExitStack())

    def test_jobs_are_moved_but_running_scripts_and_other_services_are_not(self):
        for pid, parent in ((20, VRRP), (21, 20), (30, MAIN), (31, 30), (40, 1)):
            self.process(pid, parent)
        self.process(50, 1, unit=WEB)
        self.process(60, MAIN, state="Z")
        self.stop()
        assert_that(sorted(self.moved), equal_to([30, 31, 40]))

    def test_unit_that_merely_contains_the_daemon_is_left_alone(self):
        self.systemd.set(OLD, MainPID=self.process(5, 1).name)
        self.process(30, 5)
        self.stop()
        assert_that(self.moved, empty())

    def test_job_that_cannot_be_moved_is_refused_unless_the_unit_spares_it(self):
        def refuse(*_):
            raise SystemdUnavailable("no bus")

        self.patch(Systemd, "adopt", refuse)
        self.process(30, MAIN)
        assert_that(self.stop, raises(CutoverFailed, "processes 30.*no bus"))
        self.systemd.set(OLD, KillMode="process")
        self.stop()


class RunningScriptTests(ServiceCase):
    """Every process has started at the time 0."""

    def setUp(self):
        super().setUp()
        self.now, self.ends = 1, None
        self.patch(service, "_uptime", lambda: self.now)

    def sleep(self, seconds):
        self.now += seconds
        if self.ends and self.now > self.ends:
            shutil.rmtree(self.proc / "20")

    def check(self):
        service.check_scripts_end(self.daemon, self.sleep)

    def test_service_in_the_foreground_is_refused(self):
        self.process(20, VRRP)
        assert_that(self.check, raises(CutoverFailed, r"30 s \(process 20, haproxy\)"))

    def test_slow_script_is_awaited(self):
        self.process(20, VRRP)
        self.ends = 29
        self.check()
        assert_that(round(self.now), equal_to(29))

    def test_jobs_and_the_reader_of_a_fifo_are_not_awaited(self):
        self.process(30, MAIN)
        os.mkfifo(fifo := self.proc / "fifo")
        (self.process(20, VRRP) / "cmdline").write_text(f"sh\0reader\0{fifo}\0")
        self.check()
        assert_that(self.now, equal_to(1))


class DependencyTests(ServiceCase):
    def check(self, *managed):
        service.check_dependencies(service.unit_of(self.daemon), NEW, managed)

    def test_service_that_would_start_keepalived_again_is_refused(self):
        self.check()
        self.systemd.set(OLD, WantedBy=WEB)
        assert_that(self.check, raises(CutoverFailed, f"{WEB} has Wants={OLD}"))

    def test_failover_by_dependency_needs_the_same_dependency_or_units(self):
        self.systemd.set(OLD, BindsTo=WEB)
        assert_that(self.check, raises(CutoverFailed, f"BindsTo={WEB}, so stopping"))
        self.check(WEB)
        self.systemd.set(NEW, BindsTo=WEB)
        self.check()

    def test_service_that_only_keepalived_starts_is_refused(self):
        self.systemd.set(OLD, Wants=f"{WEB} absent.service")
        assert_that(self.check, raises(CutoverFailed, "no longer start at boot"))
        self.systemd.set(WEB, UnitFileState="enabled")
        self.check()


class SparedUnitTests(ServiceCase):
    def setUp(self):
        super().setUp()
        self.patch(units, "SPARED", self.mktemp())
        self.patch(units, "CUTOVER", str(self.proc))
        self.node = FlipDaemon(None, None, None, spared={"web": [WEB]})

    def down(self):
        units.main("down", "vip", [WEB])
        return self.systemd.jobs()

    def test_units_of_a_kept_vip_outlast_flip_until_the_cutover_ends(self):
        with ExitStack() as cleanup:
            self.node.spare_services({("web", "vip")}, cleanup)
            assert_that(self.down(), empty())
        assert_that(self.down(), equal_to([f"stop {WEB}"]))

    def test_units_of_a_kept_vip_are_not_restarted_for_vip_first(self):
        with ExitStack() as cleanup:
            self.node.spare_services({("web", "vip")}, cleanup)
            units.main("alive", "vip", [units.RESTART, WEB])
            assert_that(self.systemd.jobs(), empty())
        units.main("alive", "vip", [units.RESTART, WEB])
        assert_that(self.systemd.jobs(), equal_to([f"stop {WEB}", f"start {WEB}"]))

    def test_list_of_a_killed_command_is_ignored(self):
        self.node.spare_services({("web", "vip")}, ExitStack())
        self.patch(units, "CUTOVER", self.mktemp())
        assert_that(self.down(), equal_to([f"stop {WEB}"]))

    def test_standby_stops_its_units(self):
        Path(units.SPARED).write_text(WEB)
        self.node.spare_services((), ExitStack())
        assert_that(self.down(), equal_to([f"stop {WEB}"]))
