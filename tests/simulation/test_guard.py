"""A machine's guard on virtual time: it survives its daemon, and is survived by its hooks."""

from __future__ import annotations

import copy
from typing import Any

from hamcrest import assert_that, close_to, empty, equal_to, greater_than, has_length, less_than

from flip.guard.daemon import ABSENCE, SILENCE
from flip.guard.interface import RESOLUTION
from flip.guard.running import grace
from flip.guard.takeover import EVICTION
from flip.simulation.hooks import NARROWLY
from flip.simulation.machine import Machine
from tests.cluster.case import ClusterTestCase

HOOK_TIMEOUT = 1.0
LEASE = 5.0
MARGIN = 1.3
DESCRIPTION: dict[str, Any] = {
    "id": "one",
    "key": "secret",
    "servers": {
        "one": {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]},
        "two": {"ip": "10.0.0.2", "port": 2200, "systems": ["ip"]},
        "arbiter": {"ip": "10.0.0.3", "port": 2200},
    },
    "cluster": {
        "config": {},
        "system": {
            "ip": {
                "alive": "up",
                "down": "down",
                "type": "shard",
                "config": {},
                "data": ["a", "b"],
                "exclusive": True,
                "remove_on_start": False,
            }
        },
    },
}


class GuardTests(ClusterTestCase):
    """An exclusive system of two servers and an arbiter, all active: each holds one data point."""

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
        """Seconds until the other one has everything, and nobody else anything."""
        return self.world.run_until(lambda: self.two.held() == {"a", "b"}, 30)

    def frozen(self) -> list[bool]:
        """Of each guard, whether it stands still."""
        return [guard.frozen for guard in self.one.guards.values()]

    def test_who_has_one(self) -> None:
        """Servers with an exclusive system."""
        guards = {id: len(machine.guards) for id, machine in self.world.machines.items()}
        assert_that(guards, equal_to({"one": 1, "two": 1, "arbiter": 0}))

    def test_killed(self) -> None:
        """The daemon's death is enough to let go; the guard then ends."""
        self.one.kill()
        assert_that(self.world.run_until(lambda: not self.one.held(), 5), less_than(0.1))
        self.taken_over()
        assert_that(self.one.guards, empty())

    def test_frozen(self) -> None:
        """The guard lets go at the deadline, before anybody else may begin."""
        self.one.freeze()
        took = self.world.run_until(lambda: not self.one.held(), 10)
        assert_that(took, greater_than((LEASE - MARGIN) / 2))
        assert_that(took, less_than(LEASE - MARGIN + 0.1))
        self.taken_over()
        self.one.thaw()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_guarded(self) -> None:
        """Either of the two is enough for the promise to hold."""
        assert_that(self.one.guarded, equal_to(True))
        self.one.freeze()
        assert_that(self.one.guarded, equal_to(True))
        self.one.freeze_guard()
        assert_that(self.one.guarded, equal_to(False))
        self.one.thaw_guard()
        assert_that(self.one.guarded, equal_to(True))

    def test_both_frozen(self) -> None:
        """Nobody lets go: the time of two owners is counted apart."""
        self.one.freeze_guard()
        self.one.freeze()
        self.taken_over()
        assert_that(self.one.held(), equal_to({"a"}))
        self.one.thaw_guard()
        assert_that(self.world.run_until(lambda: not self.one.held(), 1), less_than(0.1))

    def test_guard_killed(self) -> None:
        """There is another one, armed; nothing moves."""
        runs, killed = len(self.one.runs), set(self.one.guards)
        self.one.kill_guard()
        self.world.run(0.1)
        assert_that(self.one.guards, has_length(1))
        assert_that(killed.isdisjoint(self.one.guards), equal_to(True))
        self.world.run(20)
        assert_that((self.one.held(), len(self.one.runs)), equal_to(({"a"}, runs)))
        self.one.kill()
        assert_that(self.world.run_until(lambda: not self.one.held(), 5), less_than(0.1))

    def test_guard_frozen(self) -> None:
        """The daemon misses its answers, starts another one beside it, and then replaces it."""
        runs = len(self.one.runs)
        self.one.freeze_guard()
        self.world.run(SILENCE - 0.1)
        assert_that(self.frozen(), equal_to([True]))
        self.world.run(LEASE / 4 + 0.5)
        assert_that(self.frozen(), equal_to([False]))
        self.world.run(20)
        assert_that((self.one.held(), len(self.one.runs)), equal_to(({"a"}, runs)))

    def test_guard_slow(self) -> None:
        """One that gets no processor for seconds stays, and so does what it guards."""
        runs, guards = len(self.one.runs), self.one.guards
        for _ in range(5):
            self.one.starve_guards()
            self.world.run(SILENCE - 0.5)
            self.one.feed_guards()
            self.world.run(1)
        assert_that((self.one.guards, self.one.held()), equal_to((guards, {"a"})))
        assert_that(self.one.runs, has_length(runs))

    def cut_off(self) -> float:
        """Seconds until a node that hears nobody has let go."""
        self.world.cut(["one"], self.world.others("one"))
        return self.world.run_until(lambda: not self.one.held(), 10)

    def test_deadline_of_a_slow_guard(self) -> None:
        """The daemon lets go in its place, in time, and the next one goes on from there."""
        self.one.starve_guards()
        assert_that(self.cut_off(), less_than(LEASE - MARGIN + RESOLUTION))
        self.taken_over()
        self.world.heal()
        self.one.feed_guards()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_slow_start(self) -> None:
        """While no guard is there what is held stays, and is let go of in time all the same."""
        self.one.starve_guards()
        self.one.kill_guard()
        self.world.run(ABSENCE - 2)
        assert_that((self.one.held(), len(self.one.guards)), equal_to(({"a"}, 1)))
        assert_that(self.cut_off(), less_than(LEASE - MARGIN + RESOLUTION))
        self.taken_over()

    def test_restarted_with_a_slow_guard(self) -> None:
        """What an earlier life left is let go of all the same, when its guard has had its time."""
        self.one.starve_guards()
        self.one.kill()
        self.one.start()
        took = self.world.run_until(lambda: not self.one.held(), 10)
        assert_that(took, less_than(HOOK_TIMEOUT + EVICTION + 0.5))
        self.taken_over()

    def test_no_guard(self) -> None:
        """Who has none for long hands over to those that have one, and comes back with one."""
        self.one.starve_guards()
        self.one.kill_guard()
        assert_that(self.taken_over(), greater_than(ABSENCE - 1))
        self.world.run(5)
        assert_that((self.one.held(), self.two.held()), equal_to((set(), {"a", "b"})))
        self.one.feed_guards()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 90)

    def test_no_guard_for_a_new_system(self) -> None:
        """What comes while there is none goes to the others, too."""
        self.one.starve_guards()
        self.one.kill_guard()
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

    def test_guard_killed_while_down_runs(self) -> None:
        """The hook goes on to its end, and the next guard runs none before; but soon after."""
        self.one.slow.add(("down", "a"))
        self.one.runs.clear()
        leaving = self.one.leave()
        self.world.run(0.2)
        self.one.kill_guard()
        self.world.await_fired(leaving, 20)
        self.taken_over()
        (first, second) = [
            at for at, event, datum in self.one.runs if (event, datum) == ("down", "a")
        ]
        took = NARROWLY * (HOOK_TIMEOUT - grace(HOOK_TIMEOUT))
        assert_that(second - first, close_to(took, 0.02))

    def test_restarted_while_letting_go(self) -> None:
        """The new guard waits for the old one: hooks of a data point never overlap."""
        self.one.slow.add(("down", "a"))
        self.one.runs.clear()
        self.one.kill()
        self.world.run(0.1)
        self.one.start()
        self.world.run(0.2)
        assert_that(self.one.guards, has_length(2))
        self.world.run_until(lambda: len(self.one.guards) == 1, 5)
        self.one.slow.clear()
        self.world.run(10)
        downs = [at for at, event, datum in self.one.runs if (event, datum) == ("down", "a")]
        assert_that(downs[1] - downs[0], greater_than(0.7))
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_reboot(self) -> None:
        """Neither guard nor hooks survive that."""
        self.one.reboot()
        assert_that((self.one.guards, self.one.held()), equal_to(({}, set())))
        self.taken_over()
        self.one.start()
        self.world.run_until(lambda: self.one.held() == {"a"} and self.two.held() == {"b"}, 40)

    def test_hanging(self) -> None:
        """A hook that hangs is killed at its timeout: it keeps the data point, and fails."""
        self.one.hanging.add(("down", "a"))
        self.one.runs.clear()
        self.one.kill()
        self.world.run(2.4)
        downs = [at for at, event, _ in self.one.runs if event == "down"]
        assert_that(downs, has_length(2))
        assert_that(downs[1] - downs[0], close_to(HOOK_TIMEOUT + 0.5, 0.05))
        assert_that(self.one.held(), equal_to({"a"}))
