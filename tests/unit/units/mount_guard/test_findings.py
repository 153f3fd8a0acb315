"""What `flip check`, the review of a change and a node say about the guards of a host."""

from pathlib import Path

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    ends_with,
    equal_to,
    has_key,
    is_not,
)

from flip.cluster.consensus.host import LocalHost
from flip.config import load, paths
from flip.hooks import guarded_mounts
from flip.monitoring.assessment.failed_stops import stop_remedy
from flip.node.reconfiguration.disabled_review import describe_strays
from flip.node.reconfiguration.inspection import unusable_units
from flip.simulation.host import SimulatedHost
from flip.units.mount_guard import guard_files
from flip.units.permissions import SYSTEMD
from flip.units.systemd import Systemd
from flip.units.unsafe_rules import unsafe_units
from tests.simulated.scenarios.unit_watch_case import UNIT, UnitWatchCase
from tests.unit.units.mount_guard.case import EVICTOR, GATE, MOUNT, SERVICE, GuardCase

BLOCKED = f'{SERVICE} starts {MOUNT}, which is guarded, but not in "units"'


class CheckTests(GuardCase):
    def check(self):
        return self.command("check", "--json")

    def test_missing_guard_is_named_unless_it_is_turned_off(self):
        self.allow("--no-guard-mounts", MOUNT, SERVICE)
        paths.SYSTEM_FILE.with_name(guard_files.CHOICE).unlink()
        assert_that(self.check(), contains_string(f"{MOUNT} is not guarded yet"))
        for option in ("--no-guard-mounts", "--guard-mounts"):
            self.allow(option)
            assert_that(self.check(), is_not(contains_string(f"{MOUNT} ")))

    def test_guards_that_do_not_match_the_configuration_are_named(self):
        self.guard()
        self.configure("other.mount", exclusive=True)
        assert_that(self.check(), contains_string("other.mount is not guarded yet"))
        assert_that(self.check(), contains_string(f"{MOUNT} is guarded, but no exclusive system"))

    def test_guarded_mount_is_not_said_to_start_at_boot(self):
        self.guard()
        self.systemd.set(MOUNT, RequiredBy="backup.service")
        self.systemd.install("backup.service", WantedBy="multi-user.target")
        (setup,) = unsafe_units(Systemd(), [*load(self.path).systems.values()])
        assert_that(setup.message, contains_string(f"backup.service needs {MOUNT} at boot, when"))

    def test_line_in_fstab_that_mount_a_would_follow_is_named(self):
        link = self.root / guard_files.GENERATED / "remote-fs.target.requires" / MOUNT
        link.parent.mkdir(parents=True)
        link.symlink_to(f"../{MOUNT}")
        self.guard()
        assert_that(self.check(), contains_string(f"'mount -a' mounts {MOUNT}"))


class NodeTests(GuardCase):
    def survey(self, *units):
        return LocalHost(str(self.path)).units(self.configure(*units, exclusive=True), True)

    def objections(self, before, after):
        configs = []
        for units in (before, after):
            self.configure(*units, exclusive=True)
            configs.append(load(self.path))
        return unusable_units(LocalHost(str(self.path)), *configs)

    def test_change_that_leaves_a_guarded_mount_required_but_unlisted_is_refused(self):
        assert_that(self.objections([MOUNT, SERVICE], [SERVICE]), empty())
        self.configure(MOUNT, SERVICE, exclusive=True)
        self.guard()
        for before in ([MOUNT, SERVICE], ["other.mount"]):
            assert_that(
                self.objections(before, [SERVICE]), contains_exactly(contains_string(BLOCKED))
            )

    def test_other_changes_are_accepted(self):
        self.guard()
        for before, after in (
            ([MOUNT], [MOUNT, SERVICE]),
            ([MOUNT, SERVICE], ["other.mount"]),
            ([SERVICE], [SERVICE, "other.mount"]),  # the fault is not new
        ):
            assert_that(self.objections(before, after), empty())

    def test_node_that_has_missed_the_review_finds_the_fault(self):
        self.guard()
        assert_that(self.survey(SERVICE).faults[SERVICE].message, equal_to(BLOCKED))

    def test_open_gate_stands_in_for_its_stopped_mount(self):
        self.guard()
        (system,) = self.configure(MOUNT, exclusive=True)
        assert_that(self.survey(MOUNT).running_units(system, "x"), empty())
        for unit in (GATE, MOUNT):
            self.systemd.set(unit, ActiveState="active")
            assert_that(self.survey(MOUNT).running_units(system, "x"), equal_to([unit]))

    def test_incomplete_release_counts_as_running_until_the_evictor_has_run(self):
        self.guard()
        self.patch(guarded_mounts, "RECORDS", str(self.root))
        Path(guarded_mounts.record_of(MOUNT)).touch()
        (system,) = self.configure(MOUNT, exclusive=True)
        strays = self.survey(MOUNT).running_units(system, "x")
        assert_that(describe_strays(strays), ends_with(f"as root: systemctl start {EVICTOR}"))
        self.systemd.set(MOUNT, ActiveState="active")
        assert_that(self.survey(MOUNT).running_units(system, "x"), equal_to([MOUNT]))

    def test_survey_names_the_guards_that_are_wanted_but_missing_or_incomplete(self):
        assert_that(self.survey(MOUNT).unguarded, equal_to({MOUNT}))
        self.allow("--no-guard-mounts")
        assert_that(self.survey(MOUNT).unguarded, empty())
        self.guard()
        assert_that(self.survey(MOUNT, "other.mount").unguarded, equal_to({"other.mount"}))
        (self.root / SYSTEMD / "local-fs.target.requires" / MOUNT).unlink()
        assert_that(self.survey(MOUNT).unguarded, equal_to({MOUNT}))
        (self.root / SYSTEMD / "local-fs.target.requires" / MOUNT).write_text("no mask")
        assert_that(self.survey(MOUNT).unguarded, equal_to({MOUNT}))

    def test_mount_that_cannot_be_guarded_counts_only_if_the_guard_was_requested(self):
        self.systemd.set(MOUNT, RequiredBy="other.mount")
        self.systemd.set("other.mount", RequiredBy="local-fs.target")
        assert_that(self.survey(MOUNT).unguarded, empty())
        guard_files.remember(wanted=True)
        assert_that(self.survey(MOUNT).unguarded, equal_to({MOUNT}))


class RemedyTests(GuardCase):
    def test_operator_is_sent_to_the_log_of_an_evictor_that_has_failed(self):
        (system,) = self.configure(MOUNT, exclusive=True)
        error = f"cannot stop {MOUNT}: its users were not ended; see journalctl -u '{EVICTOR}'"
        remedy = stop_remedy(system, "n0", datum=None, record=None, error=error)
        assert_that(remedy, contains_string(f"with journalctl -u '{EVICTOR}'"))
        assert_that(remedy, is_not(contains_string("fuser")))


class AlarmTests(UnitWatchCase):
    def test_one_survey_without_the_guard_raises_no_alarm(self):
        unguarded = set()
        real = SimulatedHost.units

        def units(host, *arguments):
            return real(host, *arguments)._replace(unguarded=frozenset(unguarded))

        self.patch(SimulatedHost, "units", units)
        world = self.serving()
        watch = self.node("n0").parts.units
        unguarded.add(UNIT)
        world.run_until(lambda: watch._survey.unguarded, 30)
        assert_that([*watch.alarms()], empty())

    def test_missing_guard_raises_an_alarm_and_moves_nothing(self):
        unguarded = {UNIT}
        real = SimulatedHost.units

        def units(host, *arguments):
            return real(host, *arguments)._replace(unguarded=frozenset(unguarded))

        self.patch(SimulatedHost, "units", units)
        world = self.serving()
        world.run_until(lambda: "mount-unguarded" in self.alarms("n0"), 30)
        watch = self.node("n0").parts.units
        memory = watch.memory()
        watch._unguarded = frozenset()
        watch.resume(memory)
        assert_that([alarm.code for alarm in watch.alarms()], equal_to(["mount-unguarded"]))
        unguarded.clear()
        world.run(30)
        assert_that(self.alarms("n0"), is_not(has_key("mount-unguarded")))
        assert_that(self.owners(), equal_to(["n0"]))
