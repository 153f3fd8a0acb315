"""The simulated lease watchdog (guard), which outlives its daemon and is outlived by its hooks."""

from __future__ import annotations

import copy

from hamcrest import assert_that, close_to, empty, equal_to, greater_than, has_length, less_than

from flip.guard.interface import RESOLUTION
from flip.guard.remote import ABSENCE, STANDBY_AFTER
from flip.guard.running import grace
from flip.guard.takeover import EVICTION
from flip.simulation.hooks import NARROWLY
from flip.simulation.machine import Machine
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.steps import await_fired
from tests.support.marks import first_tier
from tests.unit.simulation.guarded import DESCRIPTION

HOOK_TIMEOUT = 1.0
LEASE = 5.0
MARGIN = 1.3


class GuardTests(ClusterTestCase):
    """An exclusive system on two servers, each holding one data point, and an arbiter."""

    def setUp(self) -> None:
        self.world = self.cluster(DESCRIPTION, seed=3)
        self.world.start()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 30)
        self.world.run(5)

    @property
    def one(self) -> Machine:
        return self.world["one"]

    @property
    def two(self) -> Machine:
        return self.world["two"]

    def taken_over(self) -> float:
        """Run until node two holds both data points, and return the seconds taken."""
        return self.world.run_until(lambda: self.two.held() == {"a", "b"}, 30)

    def frozen(self) -> list[bool]:
        """Return whether each of node one's guards is frozen."""
        return [guard.frozen for guard in self.one.processes.guards.values()]

    def test_only_servers_with_an_exclusive_system_run_a_guard(self) -> None:
        guards = {id: len(machine.processes.guards) for id, machine in self.world.machines.items()}
        assert_that(guards, equal_to({"one": 1, "two": 1, "arbiter": 0}))

    def test_guard_releases_and_exits_when_the_daemon_is_killed(self) -> None:
        self.one.kill()
        assert_that(self.world.run_until(lambda: not self.one.held(), 5), less_than(0.1))
        self.taken_over()
        assert_that(self.one.processes.guards, empty())

    def test_guard_releases_at_the_deadline_when_the_daemon_is_frozen(self) -> None:
        self.one.freeze()
        took = self.world.run_until(lambda: not self.one.held(), 10)
        assert_that(took, greater_than((LEASE - MARGIN) / 2))
        assert_that(took, less_than(LEASE - MARGIN + 0.1))
        self.taken_over()
        self.one.thaw()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_machine_is_guarded_unless_daemon_and_guard_are_both_frozen(self) -> None:
        assert_that(self.one.guarded, equal_to(True))
        self.one.freeze()
        assert_that(self.one.guarded, equal_to(True))
        self.one.processes.freeze_guard()
        assert_that(self.one.guarded, equal_to(False))
        self.one.processes.thaw_guard()
        assert_that(self.one.guarded, equal_to(True))

    def test_resource_stays_held_while_daemon_and_guard_are_frozen(self) -> None:
        """The invariants count this overlap separately."""
        self.one.processes.freeze_guard()
        self.one.freeze()
        self.taken_over()
        assert_that(self.one.held(), equal_to({"a"}))
        self.one.processes.thaw_guard()
        assert_that(self.world.run_until(lambda: not self.one.held(), 1), less_than(0.1))

    def test_killed_guard_is_replaced_and_armed_without_running_hooks(self) -> None:
        runs, killed = len(self.one.hooks.runs), set(self.one.processes.guards)
        self.one.processes.kill_guard()
        self.world.run(0.1)
        assert_that(self.one.processes.guards, has_length(1))
        assert_that(killed.isdisjoint(self.one.processes.guards), equal_to(True))
        self.world.run(20)
        assert_that((self.one.held(), len(self.one.hooks.runs)), equal_to(({"a"}, runs)))
        self.one.kill()
        assert_that(self.world.run_until(lambda: not self.one.held(), 5), less_than(0.1))

    def test_frozen_guard_is_replaced_without_running_hooks(self) -> None:
        runs = len(self.one.hooks.runs)
        self.one.processes.freeze_guard()
        self.world.run(STANDBY_AFTER - 0.1)
        assert_that(self.frozen(), equal_to([True]))
        self.world.run(LEASE / 4 + 0.5)
        assert_that(self.frozen(), equal_to([False]))
        self.world.run(20)
        assert_that((self.one.held(), len(self.one.hooks.runs)), equal_to(({"a"}, runs)))

    def test_briefly_starved_guard_is_kept_with_its_resources(self) -> None:
        runs, guards = len(self.one.hooks.runs), self.one.processes.guards
        for _ in range(5):
            self.one.processes.starve_guards()
            self.world.run(STANDBY_AFTER - 0.5)
            self.one.processes.feed_guards()
            self.world.run(1)
        assert_that((self.one.processes.guards, self.one.held()), equal_to((guards, {"a"})))
        assert_that(self.one.hooks.runs, has_length(runs))

    def isolate(self) -> float:
        """Isolate node one, and return the seconds until it has released."""
        self.world.cut(["one"], self.world.others("one"))
        return self.world.run_until(lambda: not self.one.held(), 10)

    @first_tier  # rule E11-turn
    def test_daemon_releases_in_time_when_the_guard_is_starved(self) -> None:
        self.one.processes.starve_guards()
        assert_that(self.isolate(), less_than(LEASE - MARGIN + RESOLUTION))
        self.taken_over()
        self.world.heal()
        self.one.processes.feed_guards()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_resource_is_kept_and_released_in_time_while_a_guard_starts(self) -> None:
        self.one.processes.starve_guards()
        self.one.processes.kill_guard()
        self.world.run(ABSENCE - 2)
        assert_that((self.one.held(), len(self.one.processes.guards)), equal_to(({"a"}, 1)))
        assert_that(self.isolate(), less_than(LEASE - MARGIN + RESOLUTION))
        self.taken_over()

    def test_restarted_daemon_releases_leftovers_of_a_starved_guard(self) -> None:
        self.one.processes.starve_guards()
        self.one.kill()
        self.one.start()
        took = self.world.run_until(lambda: not self.one.held(), 10)
        assert_that(took, less_than(HOOK_TIMEOUT + EVICTION + 0.5))
        self.taken_over()

    def test_node_without_a_guard_hands_over_until_it_has_one_again(self) -> None:
        self.one.processes.starve_guards()
        self.one.processes.kill_guard()
        assert_that(self.taken_over(), greater_than(ABSENCE - 1))
        self.world.run(5)
        assert_that((self.one.held(), self.two.held()), equal_to((set(), {"a", "b"})))
        self.one.processes.feed_guards()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 90)

    def test_node_without_a_guard_is_ineligible_for_an_added_system(self) -> None:
        self.one.processes.starve_guards()
        self.one.processes.kill_guard()
        self.taken_over()
        changed = copy.deepcopy(DESCRIPTION) | {"config_version": 1}
        systems = changed["cluster"]["system"]
        systems["job"] = systems["ip"] | {"data": ["x", "y"]}
        for id in ("one", "two"):
            changed["servers"][id]["systems"].append("job")
        base = self.world.configure(changed)
        for id in self.world.machines:
            self.world.reload(id, base)
        eligibility = self.one.running_node.parts.reconciler.eligibility
        assert_that(eligibility.reasons("job"), equal_to("the lease watchdog is not running"))

    def test_new_guard_waits_for_the_down_hook_of_a_killed_guard(self) -> None:
        self.one.faults.slow_hooks.add(("down", "a"))
        self.one.hooks.runs.clear()
        leaving = self.one.leave()
        self.world.run(0.2)
        self.one.processes.kill_guard()
        await_fired(self.world, leaving, 20)
        self.taken_over()
        (first, second) = [
            at for at, event, datum in self.one.hooks.runs if (event, datum) == ("down", "a")
        ]
        took = NARROWLY * (HOOK_TIMEOUT - grace(HOOK_TIMEOUT))
        assert_that(second - first, close_to(took, 0.02))

    def test_guard_of_a_restarted_daemon_waits_for_the_old_guard(self) -> None:
        """Hooks of one data point must never overlap."""
        self.one.faults.slow_hooks.add(("down", "a"))
        self.one.hooks.runs.clear()
        self.one.kill()
        self.world.run(0.1)
        self.one.start()
        self.world.run(0.2)
        assert_that(self.one.processes.guards, has_length(2))
        self.world.run_until(lambda: len(self.one.processes.guards) == 1, 5)
        self.one.faults.slow_hooks.clear()
        self.world.run(10)
        downs = [at for at, event, datum in self.one.hooks.runs if (event, datum) == ("down", "a")]
        assert_that(downs[1] - downs[0], greater_than(0.7))
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_reboot_ends_the_guard_and_clears_resources(self) -> None:
        self.one.reboot()
        assert_that((self.one.processes.guards, self.one.held()), equal_to(({}, set())))
        self.taken_over()
        self.one.start()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_hanging_down_hook_is_killed_at_its_timeout_and_retried(self) -> None:
        self.one.faults.hanging_hooks.add(("down", "a"))
        self.one.hooks.runs.clear()
        self.one.kill()
        self.world.run(2.4)
        downs = [at for at, event, _ in self.one.hooks.runs if event == "down"]
        assert_that(downs, has_length(2))
        assert_that(downs[1] - downs[0], close_to(HOOK_TIMEOUT + 0.5, 0.05))
        assert_that(self.one.held(), equal_to({"a"}))
