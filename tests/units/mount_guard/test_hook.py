"""How the units hook opens the gate of a guarded mount, and has its users ended."""

import io
import sys

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.hooks import hidden_mounts, units
from tests.units.fake import FakeSystemd

MOUNT, GATE, EVICTOR = "a.mount", "flip-mount@a.service", "flip-unmount@a.service"


class HookTests(SynchronousTestCase):
    def setUp(self):
        self.systemd = FakeSystemd(self)
        self.systemd.install("b.service", GATE, EVICTOR)
        self.systemd.install(MOUNT, Before=EVICTOR, Result="success")
        self.patch(sys, "stderr", io.StringIO())
        self.patch(hidden_mounts, "may_exist", lambda: False)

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
        assert_that(self.hook("down"), equal_to((0, expected)))

    def test_mount_that_stays_busy_fails_the_release(self):
        self.make_busy()
        assert_that(self.hook("down")[0], equal_to(1))
        self.systemd.on("overtake", EVICTOR, Fails=1)
        assert_that(self.hook("down")[0], equal_to(1))
        assert_that(sys.stderr.getvalue(), contains_string(f"journalctl -u '{EVICTOR}'"))

    def test_nobody_is_ended_unless_the_unmount_of_a_guarded_mount_has_failed(self):
        self.systemd.set(MOUNT, ActiveState="active")
        assert_that(self.hook("down"), equal_to((0, [f"stop {MOUNT}"])))
        for after_stop in ({"Result": "success"}, {"Fails": 1}, {"Before": ""}):
            self.make_busy(**after_stop)
            assert_that(self.hook("down"), equal_to((1, [f"stop {MOUNT}"])), str(after_stop))

    def test_release_fails_until_no_namespace_has_a_copy_of_the_mount(self):
        self.patch(hidden_mounts, "may_exist", lambda: True)
        self.systemd.set(MOUNT, ActiveState="active")
        self.systemd.set("b.service", ActiveState="active")
        expected = [f"stop {MOUNT}", "stop b.service", f"start {EVICTOR}"]
        assert_that(self.hook("down", "b.service", MOUNT), equal_to((0, expected)))
        self.systemd.on("overtake", EVICTOR, Fails=1)
        assert_that(self.hook("down"), equal_to((1, [f"start {EVICTOR}"])))
        assert_that(sys.stderr.getvalue(), contains_string(f"cannot stop {MOUNT}: a sandbox"))
        self.systemd.set(MOUNT, Before="")
        assert_that(self.hook("down"), equal_to((0, [])))

    def test_release_waits_for_an_evictor_that_has_outlasted_an_earlier_attempt(self):
        self.systemd.set(EVICTOR, ActiveState="activating", Job="7")
        assert_that(self.hook("down"), equal_to((0, [f"start {EVICTOR}"])))
