"""`flip move` against simulated nodes, from the command line to the hooks."""

from __future__ import annotations

import json

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, less_than
from twisted.internet.defer import Deferred

from flip.cli import progress
from flip.node.reconfiguration import config_commands
from flip.node.reconfiguration.prediction import Prediction
from flip.simulation.distributions import Uniform
from flip.simulation.faults import language
from tests.simulated.scenarios.case import holdings, larger
from tests.simulated.scenarios.command_line_case import NOT_SERVED, START, UNKNOWN, CommandLineCase
from tests.simulated.scenarios.unit_watch_case import UNIT
from tests.simulated.scenarios.unit_watch_case import description as with_unit
from tests.support.marks import quick

MARKS = [quick]


class MoveTests(CommandLineCase):
    def expect_refusal(self, line, reason):
        assert_that(self.on("n2", line), equal_to(1))
        assert_that(self.err.getvalue(), contains_string(reason))
        assert_that(self.consensus(self.world, "n2").number, equal_to(0))

    def test_one_data_point_moves_and_a_revert_brings_it_back(self):
        self.start()
        began = self.world.now
        assert_that(self.on("n2", "move d0 n1"), equal_to(0), self.err.getvalue())
        assert_that(
            holdings(self.world), equal_to(START | {"n0": {"d3"}, "n1": {"d0", "d1", "d4"}})
        )
        self.world.run(5)
        assert_that({one[2] for one in self.hooks_since(began)}, equal_to({"d0"}))
        assert_that(self.on("n0", "revert --yes"), equal_to(0))
        self.world.run(5)
        self.expect(self.world, START)
        assert_that({one[2] for one in self.hooks_since(began)}, equal_to({"d0"}))

    def test_nothing_else_moves_while_a_node_is_drained(self):
        self.start(data=9)
        self.fault("drain n2")
        began = self.world.now
        assert_that(self.on("n2", "move d0 n1"), equal_to(0))
        self.world.run(5)
        assert_that({one[2] for one in self.hooks_since(began)}, equal_to({"d0"}))

    def test_command_waits_for_a_slow_start(self):
        self.start(data=2, type="failover", hook_timeout=60_000)
        self.world["n1"].hooks.duration, began = Uniform(45, 45), self.world.now
        assert_that(self.on("n0", "move ip n1 --json"), equal_to(0))
        assert_that(self.world.now - began, greater_than(45))
        assert_that(json.loads(self.out.getvalue())["state"], equal_to("served"))

    def test_command_outlasts_a_restart_of_the_target(self):
        self.start(data=1, type="failover")
        self.world["n0"].hooks.duration = Uniform(5, 5)
        self.world.schedule(1, lambda: language.read("upgrade n1@0").impose(self.world))
        assert_that(self.on("n2", "move d0 n1"), equal_to(0), self.err.getvalue())

    def test_node_that_cannot_activate_the_configuration_ends_the_wait_and_is_refused(self):
        self.start()
        assert_that(self.on("n2", "move d3 n2"), equal_to(0))
        self.outdate("n1")
        limit = self.world.now + 30

        def sleep(seconds):
            assert_that(self.world.now, less_than(limit))
            self.world.run(1)

        self.patch(progress.time, "sleep", sleep)
        for line, status in (("move d0 n1", NOT_SERVED), ("move d2 n1", 1)):
            assert_that(self.on("n2", line), equal_to(status))
        assert_that(self.err.getvalue(), contains_string("does not run the committed"))

    def test_server_that_has_not_joined_is_refused(self):
        self.start()
        assert_that(self.on("n2", "server add n3 10.0.9.9 --systems ip --yes"), equal_to(0))
        assert_that(self.on("n2", "move d0 n3"), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("has not joined"))

    def test_move_that_the_review_does_not_predict_is_refused(self):
        self.start()
        self.patch(config_commands, "predict", lambda change: Prediction([], [], [], [], []))
        self.expect_refusal("move d0 n1", "cannot acquire d0")

    def test_move_is_refused_if_the_candidates_change_during_the_review(self):
        self.start()
        self.world.schedule(0, lambda: language.read("drain n2@0").impose(self.world))
        self.expect_refusal("move d0 n1", "just changed")

    def test_move_that_the_review_finds_unsafe_is_refused(self):
        self.start()
        outage = Prediction([], [], ["no node could serve d1"], [], ["ip"])
        self.patch(config_commands, "predict", lambda change: outage)
        self.expect_refusal("move d0 n1 --dry-run", "no node could serve d1")

    def test_drained_target_is_refused_although_all_are_drained(self):
        self.start()
        self.fault("drain n0,n1,n2", 1)
        self.expect_refusal("move d0 n1", "is drained")

    def test_held_data_point_is_not_served_while_its_repair_fails(self):
        self.start(data=1, verify="test", check_interval=500, alive_attempts=100)
        self.fault("fail-hook n0/alive", 0)
        self.fault("vanish n0", 2)
        self.world.schedule(3, self.world["n0"].faults.failing_hooks.clear)
        began = self.world.now
        assert_that(self.on("n2", "move d0 n0"), equal_to(0), self.err.getvalue())
        assert_that(self.world.now - began, greater_than(3))

    def test_move_back_works_after_a_repair(self):
        self.start(data=1, type="failover")
        self.world["n1"].faults.failing_hooks.add(("alive", "d0"))
        assert_that(self.on("n2", "move d0 n1"), equal_to(NOT_SERVED))
        self.world.run(3)
        assert_that(self.on("n2", "move d0 n0"), equal_to(0))
        self.world["n1"].faults.failing_hooks.clear()
        assert_that(self.on("n1", "retry"), equal_to(0))
        self.world.run(1)
        assert_that(self.on("n2", "move d0 n1"), equal_to(0), self.err.getvalue())

    def test_move_that_is_in_effect_commits_once_and_runs_no_hook(self):
        self.start()
        began = self.world.now
        assert_that([self.on("n2", "move d0 n0") for _ in range(2)], equal_to([0, 0]))
        assert_that(self.consensus(self.world, "n2").number, equal_to(2))
        assert_that(self.hooks_since(began), empty())

    def test_dry_run_commits_nothing(self):
        self.start()
        assert_that(self.on("n2", "move d0 n1 --dry-run"), equal_to(0))
        self.world.run(2)
        self.expect(self.world, START)

    def test_target_that_gives_up_fails_the_command(self):
        self.start(data=1, type="failover")
        self.world["n1"].faults.failing_hooks.add(("alive", "d0"))
        began = self.world.now
        assert_that(self.on("n2", "move d0 n1"), equal_to(NOT_SERVED))
        assert_that(self.world.now - began, less_than(10))
        assert_that(self.err.getvalue(), contains_string("flip retry ip"))

    def test_unit_that_fails_to_start_is_named_and_no_hook_is_blamed(self):
        self.launch(with_unit())
        self.fault("fail-start n1,n2", 0)
        failure = f"{UNIT} repeatedly failed to start"
        assert_that(self.on("n2", "move ip n1"), equal_to(NOT_SERVED))
        self.assertIn(failure, self.err.getvalue())
        self.world.run(5)
        self.on("n2", "move ip n2")
        self.world.run(5)
        for id, text in (("n0", f"({failure})"), ("n1", f"ip: {failure}")):
            status = str(self.request(id, "status"))
            self.assertIn(text, status)
            self.assertNotIn("alive hook", status)

    def test_moves_are_listed(self):
        self.start()
        self.on("n2", "move d0 n1 --dry-run")
        self.assertIn("ip: d0 (1): from n0 to n1", self.out.getvalue())
        self.assertIn("Nothing was changed.", self.out.getvalue())

    def test_data_points_of_a_silent_node_are_not_listed_as_moving(self):
        self.start()
        self.on("n0", "move d3 n1")
        self.patch(self.consensus(self.world, "n2")._host, "foresee", lambda _: Deferred())
        self.assertEqual(self.on("n0", "move d0 n1 --dry-run"), 1)
        self.assertIn("no answer over TCP from n2", self.err.getvalue())
        detector = self.world["n0"].node.parts.membership.detector
        self.patch(detector, "expects_answer", lambda id: id != "n2")  # it has missed a probe too
        self.on("n0", "move d0 n1 --dry-run")
        self.assertIn("ip: d0 (1): from n0 to n1", self.out.getvalue())
        self.assertNotIn("from n2", self.out.getvalue())

    def test_only_a_paused_target_is_reported_as_unverified(self):
        self.start()
        self.on("n0", "pause")
        self.world.run(3)
        for id, target in (("n2", "n0"), ("n0", "n0"), ("n2", "n1")):
            assert_that(self.on(id, f"move d0 {target}"), equal_to(0))
            last = self.out.getvalue().splitlines()[-1]
            self.assertEqual("not verified, because of a pause on n0" in last, target == "n0")

    def test_failing_release_fails_the_command(self):
        self.start(data=1, type="failover")
        self.world["n0"].faults.failing_hooks.add(("down", "d0"))
        assert_that(self.on("n2", "move d0 n1"), equal_to(NOT_SERVED))
        assert_that(self.err.getvalue(), contains_string("release is failing on n0"))

    def test_move_that_makes_no_progress_fails(self):
        self.start(data=1, verify="test", check_interval=500, alive_attempts=100)
        self.fault("fail-hook n0/alive", 0)
        self.fault("vanish n0", 2)
        assert_that(self.on("n2", "move d0 n0"), equal_to(NOT_SERVED))
        assert_that(self.err.getvalue(), contains_string(" s without progress; "))

    def test_long_move_that_advances_is_awaited(self):
        self.start(type="failover", hook_concurrency=1)
        self.fault("slow-hook n0/down", 0)
        self.fault("slow-hook n1/alive", 0)
        assert_that(self.on("n2", "move ip n1"), equal_to(0))

    def test_later_move_ends_the_wait(self):
        self.start(data=1, type="failover")
        self.world["n0"].hooks.duration = Uniform(5, 5)
        other = self.world["n1"].running_node.parts.move_command
        self.world.schedule(2, lambda: other.commit({"name": "ip", "target": "n2"}))
        assert_that(self.on("n2", "move d0 n1"), equal_to(NOT_SERVED))
        assert_that(self.err.getvalue(), contains_string("later change"))

    def test_outcome_is_unknown_if_the_local_node_dies(self):
        self.start(data=1, type="failover")
        self.world["n0"].hooks.duration = Uniform(5, 5)
        self.world.schedule(2, self.world["n2"].kill)
        assert_that(self.on("n2", "move d0 n1"), equal_to(UNKNOWN))

    def test_target_that_cannot_serve_is_refused(self):
        checks = [{"name": "a", "run": "a"}]
        self.start(failback="manual", check=checks)
        self.expect_refusal("move d0 n7", "no node")
        self.fault("drain n1", 1)
        self.expect_refusal("move d0 n1", "is drained")
        self.world["n0"].faults.checks.fails.add("ip")
        self.world.run(10)
        self.expect_refusal("move d1 n0", "check is failing")
        self.world["n0"].faults.checks.fails.clear()
        self.world.run(10)
        self.world["n0"].reboot()
        self.world.run(5)
        self.expect_refusal("move d1 n0", "is down")
        self.world["n1"].reboot()
        self.world.run(8)
        self.expect_refusal("move d1 n2", "no quorum")

    def test_demoted_target_and_one_without_the_system_are_refused(self):
        description = larger(3, 2)
        del description["servers"]["n2"]["systems"]
        description["cluster"]["system"]["ip"]["check"] = [{"name": "a", "run": "a", "penalty": 5}]
        self.launch(description)
        self.expect_refusal("move d0 n2", "do not list it")
        self.world["n1"].faults.checks.fails.add("ip")
        self.world.run(10)
        self.expect_refusal("move d0 n1", "penalty of 5")
