"""How the units hook opens the gate of a guarded mount, and has its users ended."""

import io
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.hooks import guarded_mounts, units
from tests.unit.units.fake import FakeSystemd

MOUNT, GATE, EVICTOR = "a.mount", "flip-mount@a.service", "flip-unmount@a.service"


class HookTests(SynchronousTestCase):
    def setUp(self):
        self.systemd = FakeSystemd(self)
        self.systemd.install("b.service", GATE, EVICTOR)
        self.systemd.install(MOUNT, Before=EVICTOR, Result="success")
        self.patch(sys, "stderr", io.StringIO())
        self.patch(guarded_mounts, "RECORDS", str(self.systemd.directory))

    def hook(self, event, *names):
        """Return the exit status and the jobs."""
        return units.main(event, "x", [*names] or [MOUNT]), self.systemd.jobs()

    def make_busy(self, **properties):
        self.systemd.set(MOUNT, ActiveState="active")
        self.systemd.on("stop", MOUNT, **{"Result": "exit-code"} | properties)

    def test_gate_opens_before_any_unit_starts(self):
        expected = [f"start {GATE}", "start b.service", f"start {MOUNT}"]
        assert_that(self.hook("alive", "b.service", MOUNT), equal_to((0, expected)))

    def test_gate_that_fails_matters_only_for_an_inactive_mount(self):
        self.systemd.on("start", GATE, Fails=1)
        assert_that(self.hook("alive"), equal_to((1, [f"start {GATE}"])))
        assert_that(sys.stderr.getvalue(), contains_string(f"cannot start {GATE}: Access denied"))
        self.systemd.set(MOUNT, ActiveState="active")
        assert_that(self.hook("alive"), equal_to((0, [f"start {GATE}"])))

    def test_users_are_ended_between_two_unmounts(self):
        self.make_busy()
        systemctl = units.systemctl

        def evicting(*arguments):
            if arguments == ("start", units.ALONE, "--", EVICTOR):
                self.systemd.on("stop", MOUNT, ActiveState="inactive")
            return systemctl(*arguments)

        self.patch(units, "systemctl", evicting)
        expected = [f"stop {MOUNT}", f"start {EVICTOR}", f"stop {MOUNT}", f"reset-failed {MOUNT}"]
        assert_that(self.hook("down"), equal_to((0, [*expected, f"start {EVICTOR}"])))

    def test_mount_that_stays_busy_fails_the_release(self):
        self.make_busy()
        assert_that(self.hook("down")[0], equal_to(1))
        self.systemd.on("overtake", EVICTOR, Fails=1)
        assert_that(self.hook("down")[0], equal_to(1))
        assert_that(sys.stderr.getvalue(), contains_string(f"journalctl -u '{EVICTOR}'"))

    def test_users_of_an_active_mount_are_ended_only_if_a_guarded_unmount_has_failed(self):
        for after_stop in ({"Result": "success"}, {"Fails": 1}, {"Before": ""}):
            self.make_busy(**after_stop)
            assert_that(self.hook("down"), equal_to((1, [f"stop {MOUNT}"])), str(after_stop))

    def test_disk_is_freed_before_the_units_below_it_stop(self):
        self.systemd.set(MOUNT, ActiveState="active")
        self.systemd.set("b.service", ActiveState="active")
        expected = [f"stop {MOUNT}", f"start {EVICTOR}", "stop b.service"]
        assert_that(self.hook("down", "b.service", MOUNT), equal_to((0, expected)))

    def test_release_of_a_stopped_mount_fails_until_its_disk_is_free(self):
        Path(guarded_mounts.record_of(MOUNT)).touch()
        self.systemd.set("b.service", ActiveState="active")
        self.systemd.on("overtake", EVICTOR, Fails=1)
        assert_that(self.hook("down", "b.service", MOUNT), equal_to((1, [f"start {EVICTOR}"])))
        assert_that(sys.stderr.getvalue(), contains_string(f"{MOUNT}: its disk is still in use"))

    def test_disk_is_left_alone_on_a_standby_and_without_a_guard(self):
        assert_that(self.hook("down"), equal_to((0, [])))
        self.systemd.set(MOUNT, ActiveState="active", Before="")
        assert_that(self.hook("down"), equal_to((0, [f"stop {MOUNT}"])))
