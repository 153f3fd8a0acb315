"""No invariant fails on a healthy cluster, however slow or numerous its hooks are."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, equal_to, matches_regexp, none
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.local.holding import Holding
from flip.reconciler.per_system.system import SystemReconciler
from flip.simulation.distributions import Uniform
from flip.simulation.report.series import Interval
from flip.simulation.schedules import Schedule
from tests.simulated.oracles.recorded_runs import record_run
from tests.simulated.scenarios.case import TWO, system

SERVERS: dict[str, Any] = {
    f"n{number}": {"ip": f"10.0.0.{number + 1}", "port": 2200, "systems": ["ip"]}
    for number in range(3)
}


class FalseAlarmTests(SynchronousTestCase):
    """Clusters whose hooks all succeed, with at most one fault."""

    def play(self, data: int, hooks: Uniform, duration: float, fault: str = "", **more: Any) -> Any:
        """Run a schedule, and return the first line of its violation, or ""."""
        config = system(data=[f"d{number}" for number in range(data)], **more)
        config["servers"] = SERVERS
        faults = (fault,) if fault else ()
        found = record_run(Schedule(config, 1, duration, faults), hook_time=hooks)
        return (found.answers.violation or "").partition("\n")[0]

    def test_slow_hooks_cause_no_violation(self) -> None:
        assert_that(self.play(2, Uniform(4, 5), 30), equal_to(""))
        assert_that(self.play(20, Uniform(0.5, 1.5), 60, "kill n1@30"), equal_to(""))
        slow = self.play(6, Uniform(20, 60), 400, "leave n2@150-200", hook_timeout=90_000)
        assert_that(slow, equal_to(""))

    def test_long_hook_queue_causes_no_violation(self) -> None:
        many = self.play(300, Uniform(0.05, 0.1), 30, "freeze n0@15", hook_concurrency=1)
        assert_that(many, equal_to(""))

    def test_slow_hooks_cause_no_violation_under_other_policies(self) -> None:
        for type in ("failover", "replicate"):
            assert_that(
                self.play(20, Uniform(0.5, 1.5), 60, "reboot n0@30", type=type), equal_to("")
            )
        alone = self.play(20, Uniform(0.5, 1.5), 60, "cut n0@20-40", on_isolation="release")
        assert_that(alone, equal_to(""))

    def test_slow_hooks_cause_no_violation_in_an_exclusive_system(self) -> None:
        exclusive = self.play(
            12, Uniform(1, 2), 60, "kill n0@30", exclusive=True, hook_timeout=2500
        )  # fmt: skip
        assert_that(exclusive, equal_to(""))

    def test_waiting_while_a_dead_nodes_kernel_answers_is_no_violation(self) -> None:
        """With `on_conflict` set to "wait", the address stays without a live owner."""
        settings = {"interface": "eth0", "on_conflict": "wait", "kernel_lease": False}
        config = system(provider="address", config=settings)
        for event in ("alive", "down"):
            del config["cluster"]["system"]["ip"][event]
        answers = record_run(Schedule(config, 1, 40, ("kill flip1@10",))).answers
        assert_that(answers.violation, none())
        (gap,) = [point.gaps for point in answers.data if point.datum == TWO]
        assert_that(gap, equal_to([Interval(10.0, 40.0)]))

    def test_neglected_data_point_is_detected_despite_slow_hooks(self) -> None:
        consider = SystemReconciler._consider

        def forgetful(reconciler: SystemReconciler, datum: str, holding: Holding, now) -> None:
            if datum != "d7":
                consider(reconciler, datum, holding, now)

        self.patch(SystemReconciler, "_consider", forgetful)
        found = self.play(20, Uniform(0.5, 1.5), 60)
        assert_that(found, matches_regexp("Served: d7 .* unserved"))
