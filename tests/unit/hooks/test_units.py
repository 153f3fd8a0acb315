"""The hook behind `units`, with a fake systemctl."""

import io
import os
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.unit_names import BETWEEN_RUNS, KILL, ORDERING_TARGET, RESTART, escape
from flip.hooks import units
from tests.support.lazy_imports import patch_source
from tests.support.required import require
from tests.unit.units.fake import FakeSystemd

STACK = ["a.mount", "b.service", "c.service"]
STARTS, STOPS = [f"start {one}" for one in STACK], [f"stop {one}" for one in reversed(STACK)]


class HookTests(SynchronousTestCase):
    def setUp(self):
        self.systemd = FakeSystemd(self)
        self.systemd.install(*STACK)
        self.patch(sys, "stderr", io.StringIO())

    def hook(self, event, *arguments):
        """Return the exit status and the jobs."""
        return units.main(event, "emea/3", [*arguments] or STACK), self.systemd.jobs()

    def activate(self):
        self.systemd.install(*STACK, ActiveState="active")

    def install_trigger(self, name, **properties):
        self.systemd.install(name, ActiveState="active", **properties)
        self.systemd.on("overtake", name, ActiveState="inactive")

    def test_units_start_in_order_and_stop_in_reverse(self):
        results = [self.hook(event) for event in ("alive", "alive", "check", "down", "check")]
        assert_that(results, equal_to([(0, STARTS), (0, []), (0, []), (0, STOPS), (1, [])]))

    def test_kill_ends_the_services_and_their_parts_at_once_and_then_unmounts(self):
        self.activate()
        self.systemd.install("part.service", ActiveState="active")
        self.systemd.set("c.service", ConsistsOf="part.service")
        services = "part.service c.service b.service"
        jobs = [f"stop {services}", f"kill {services}", "stop a.mount"]
        assert_that(self.hook("down", KILL, *STACK), equal_to((0, jobs)))

    def test_kill_spares_the_stop_command_of_a_wrapper(self):
        wrapper = {"Type": "oneshot", "MainPID": 0, "SubState": "exited"}
        self.systemd.install("b.service", ActiveState="active", **wrapper)
        assert_that(self.hook("down", KILL, "b.service"), equal_to((0, ["stop b.service"])))

    def test_refused_kill_is_reported_and_the_stop_goes_on(self):
        self.activate()
        self.systemd.on("kill", "c.service", Fails=1)
        status, jobs = self.hook("down", KILL, *STACK)
        assert_that((status, jobs[-1]), equal_to((0, "stop a.mount")))
        assert_that(sys.stderr.getvalue(), contains_string("cannot kill c.service, b.service"))

    def test_restart_stops_everything_first(self):
        self.activate()
        assert_that(self.hook("alive", RESTART, *STACK), equal_to((0, STOPS + STARTS)))

    def test_restart_spares_the_units_before_the_option(self):
        self.activate()
        jobs = [*STOPS[:2], *STARTS[1:]]
        assert_that(self.hook("alive", STACK[0], RESTART, *STACK[1:]), equal_to((0, jobs)))

    def test_start_cancels_the_restart_delay_but_joins_a_running_start(self):
        for job, jobs in (("", ["stop c.service"]), (7, [])):
            self.activate()
            self.systemd.set("c.service", ActiveState="activating", Job=job)
            assert_that(self.hook("alive"), equal_to((0, [*jobs, "start c.service"])))

    def test_start_ends_at_the_first_failure(self):
        self.systemd.on("start", "b.service", Fails=1)
        assert_that(self.hook("alive"), equal_to((1, STARTS[:2])))
        assert_that(sys.stderr.getvalue(), equal_to("cannot start b.service: Access denied\n"))

    def test_failed_unit_is_started_again_with_those_after_it(self):
        self.activate()
        self.systemd.set("b.service", ActiveState="failed")
        expected = ["stop c.service", "reset-failed b.service", *STARTS[1:]]
        assert_that(self.hook("alive"), equal_to((0, expected)))

    def test_restart_after_a_clean_exit_is_no_failure(self):
        for properties, status in (
            ({"ActiveState": "activating"}, BETWEEN_RUNS),
            ({"ActiveState": "deactivating"}, BETWEEN_RUNS),
            ({"ActiveState": "inactive", "Job": 7}, BETWEEN_RUNS),
            (
                {"ActiveState": "activating", "Restart": "no", "RestartForceExitStatus": 75},
                BETWEEN_RUNS,
            ),
            ({"ActiveState": "inactive"}, 1),
            ({"ActiveState": "activating", "Result": "signal"}, 1),
            ({"ActiveState": "activating", "Restart": "on-failure"}, 1),
        ):
            self.systemd.install("b.service", Restart="always", Result="success")
            self.systemd.set("b.service", **properties)
            assert_that(self.hook("check", "b.service")[0], equal_to(status), str(properties))

    def test_unit_that_is_restarted_with_a_worker_is_no_failure(self):
        self.activate()
        self.systemd.set("b.service", Restart="always")
        self.systemd.set("c.service", ActiveState="activating", Result="success")
        assert_that(self.hook("check")[0], equal_to(BETWEEN_RUNS))

    def test_mount_stays_under_a_service_that_does_not_stop(self):
        for outcome in ({"Fails": 1}, {"ActiveState": "failed", "TasksCurrent": 2}):
            self.activate()
            self.systemd.on("stop", "b.service", **outcome)
            assert_that(self.hook("down"), equal_to((1, STOPS[:2])))
        assert_that(sys.stderr.getvalue(), contains_string("its processes still run"))

    def test_leftover_processes_are_found_without_task_accounting(self):
        group = Path(self.mktemp(), "b").absolute()
        group.mkdir(parents=True)
        self.patch(units, "CGROUPS", (str(group.parent),))
        self.systemd.set("b.service", ControlGroup="/b", TasksCurrent=units.UNKNOWN_COUNT)
        for populated in (1, 0):
            (group / "cgroup.events").write_text(f"populated {populated}\n")
            assert_that(self.hook("down")[0], equal_to(populated))

    def test_inactive_unit_with_a_queued_start_is_stopped(self):
        """systemd would start it after the release. A stop replaces the queued job."""
        self.systemd.set("b.service", ActiveState="inactive", Job=7)
        self.systemd.on("stop", "b.service", ActiveState="inactive", Job="")
        assert_that(self.hook("down"), equal_to((0, ["stop b.service"])))

    def test_stopped_and_missing_units_need_no_permission(self):
        assert_that(self.hook("down", *STACK, "missing.service"), equal_to((0, [])))

    def test_timer_is_followed_by_its_job(self):
        self.install_trigger("t.timer", Triggers=r'"a\\x2db.service"')
        self.systemd.install(r"a\x2db.service", ActiveState="activating")
        expected = ["stop t.timer", "stop t.timer", r"stop a\x2db.service"]
        assert_that(self.hook("down", "t.timer"), equal_to((0, expected)))

    def test_trigger_stops_first_wherever_it_is_listed(self):
        triggers = {
            "t.socket": {"Triggers": "b.service"},
            "t.timer": {"Triggers": "unlisted.service"},
            "t.path": {"Triggers": "c.service"},
            "t.target": {"Upholds": "c.service"},
        }
        for position, (name, properties) in enumerate(triggers.items()):
            self.activate()
            self.install_trigger(name, **properties)
            status, jobs = self.hook("down", *STACK[:position], name, *STACK[position:])
            assert_that((status, jobs[0]), equal_to((0, f"stop {name}")))
            assert_that([job for job in jobs if name not in job], equal_to(STOPS))

    def test_service_keeps_running_if_its_trigger_does_not_stop(self):
        self.activate()
        self.install_trigger("t.socket", Triggers="c.service")
        self.systemd.on("overtake", "t.socket", Fails=1)
        assert_that(self.hook("down", "t.socket", *STACK), equal_to((1, ["stop t.socket"])))
        assert_that(sys.stderr.getvalue(), equal_to("cannot stop t.socket: Access denied\n"))

    def test_automount_keeps_its_place_because_its_stop_unmounts(self):
        self.activate()
        self.install_trigger("a.automount", Triggers="a.mount")
        expected = [*STOPS, "stop a.automount"]
        assert_that(self.hook("down", "a.automount", *STACK), equal_to((0, expected)))

    def test_repair_suspends_the_trigger_of_a_later_unit(self):
        self.activate()
        self.install_trigger("t.socket", Triggers="c.service")
        self.systemd.set("b.service", ActiveState="inactive")
        expected = ["stop t.socket", "stop c.service", "start t.socket", *STARTS[1:]]
        assert_that(self.hook("alive", "t.socket", *STACK), equal_to((0, expected)))

    def test_release_fails_if_a_stopped_unit_has_been_started_again(self):
        def sleep(seconds):
            self.systemd.install("a.mount")
            self.systemd.set("c.service", ActiveState="active")

        self.activate()
        self.systemd.on("stop", "a.mount", ActiveState="deactivating")
        self.patch(units.time, "sleep", sleep)
        assert_that(self.hook("down"), equal_to((1, STOPS)))

    def test_stop_waits_for_the_job(self):
        self.activate()
        self.systemd.on("stop", "c.service", ActiveState="deactivating")
        self.patch(units.time, "sleep", lambda _: self.systemd.install("c.service"))
        assert_that(self.hook("down"), equal_to((0, STOPS)))

    def test_stop_covers_the_parts_of_a_unit(self):
        self.systemd.install("all.target", ActiveState="active", ConsistsOf="b.service")
        self.systemd.set("b.service", ActiveState="active")
        assert_that(self.hook("down", "all.target")[0], equal_to(1))
        self.systemd.set("b.service", ActiveState="deactivating")
        self.patch(units.time, "sleep", lambda _: self.systemd.install("b.service"))
        assert_that(self.hook("down", "all.target")[0], equal_to(0))

    def test_stop_fails_while_a_unit_that_is_bound_to_it_runs(self):
        self.systemd.install("db.service", BoundBy="b.service")
        self.systemd.set("b.service", ActiveState="active")
        assert_that(self.hook("down", "db.service")[0], equal_to(1))
        self.systemd.set("b.service", ActiveState="inactive")
        assert_that(self.hook("down", "db.service")[0], equal_to(0))

    def test_stop_overtakes_a_shutdown_but_not_a_unit_that_is_stopping(self):
        self.systemd.install(ORDERING_TARGET, ActiveState="active", Job=7)
        self.systemd.set("a.mount", ActiveState="active", Job=8, Before="c.service")
        self.systemd.set("c.service", ActiveState="deactivating")
        self.systemd.on("stop", "a.mount")
        self.systemd.on("overtake", "a.mount", ActiveState="inactive", Job="")
        seen = []

        def sleep(seconds):
            seen.append(self.systemd.jobs())
            assert len(seen) < 3, "the job is never started"
            self.systemd.install("c.service")

        self.patch(units.time, "sleep", sleep)
        assert_that(self.hook("down", "a.mount"), equal_to((0, [])))
        assert_that(seen, equal_to([["stop a.mount"]] * 2))

    def hold_back_stop(self):
        """Begin a shutdown, in which the stop job of a.mount waits for flip and for b.service."""
        self.systemd.install("flip.service", "flip@a.service", ActiveState="deactivating", Job=6)
        self.systemd.install(
            ORDERING_TARGET, ActiveState="active", Job=7, Before="flip.service flip@a.service"
        )
        self.systemd.set(
            "a.mount", ActiveState="active", Job=8, Before=f"{ORDERING_TARGET} b.service"
        )
        self.systemd.on("stop", "a.mount", Fails=1)
        self.systemd.on("overtake", "a.mount", Fails=1)
        self.patch(units.time, "sleep", lambda _: self.fail("the hook waits for a refused stop"))

    def test_refused_stop_fails_during_a_shutdown(self):
        self.hold_back_stop()
        assert_that(self.hook("down", "a.mount")[0], equal_to(1))
        assert_that(sys.stderr.getvalue(), equal_to("cannot stop a.mount: Access denied\n"))

    def test_accepted_stop_fails_if_it_may_not_overtake_the_shutdown(self):
        self.hold_back_stop()
        self.systemd.on("stop", "a.mount")
        assert_that(self.hook("down", "a.mount")[0], equal_to(1))

    def test_refused_stop_does_not_wait_for_a_start(self):
        self.hold_back_stop()
        self.systemd.install(ORDERING_TARGET, ActiveState="active")
        self.systemd.set("a.mount", ActiveState="activating")
        assert_that(self.hook("down", "a.mount")[0], equal_to(1))

    def test_running_stop_is_awaited_despite_a_refusal(self):
        for stopping in STACK:
            self.hold_back_stop()
            self.systemd.set("b.service", ActiveState="active", Job=9, Before="c.service")
            self.systemd.set(stopping, ActiveState="deactivating")
            self.patch(units.time, "sleep", lambda _: self.systemd.install(*STACK))
            assert_that(self.hook("down", "a.mount")[0], equal_to(0), stopping)

    def test_unknown_state_fails_a_release_only_where_systemd_runs(self):
        self.systemd.break_down()
        for booted, status in ((os.curdir, 1), (self.mktemp(), 0)):
            patch_source(self, units, "BOOTED", booted)
            assert_that(self.hook("down")[0], equal_to(status))

    def test_program_instantiates_a_template(self):
        self.systemd.install("w@emea-3.service")
        environ = {**os.environ, "FLIP_EVENT": "alive", "FLIP_POINT": "emea/3"}
        program = Path(units.__file__).with_name("_units")
        done = subprocess.run(
            [sys.executable, "-IS", program, "w@.service"], env=environ, capture_output=True
        )
        assert_that(done.stderr, empty())
        assert_that(self.systemd.jobs(), equal_to(["start w@emea-3.service"]))


class EscapeTests(SynchronousTestCase):
    def test_agrees_with_systemd_escape(self):
        require("systemd-escape")
        characters = [*map(chr, range(1, 128)), "é", "€", "😀"]
        texts = [*characters, *(f"a{one}b" for one in characters), "..", "/a//b/", "fe80::1/64"]
        escaped = subprocess.check_output(["systemd-escape", "--", *texts], text=True)
        assert_that([*map(escape, texts)], equal_to(escaped.split()))
