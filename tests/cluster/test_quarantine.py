"""A server that cannot hold what it is given, in whole clusters on virtual time."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_string, equal_to, less_than

from flip.simulation.world import World
from tests.cluster.case import (
    ALL_ACTIVE,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    at_rest,
    holdings,
    system,
)

RETRY = 5.0  # seconds, `retry_after` of these tests


class QuarantineCase(ClusterTestCase):
    """The story, with a short `retry_after`."""

    def broken(self, *data: str, **settings: Any) -> World:
        """flip1 has never been able to take these; the other server has them by now."""
        world = self.cluster(system(retry_after=RETRY * 1000, **settings))
        for datum in data or (ONE, TWO):
            world["flip1"].failing.add(("alive", datum))
        world.start()
        self.await_holdings(world, FLIP1_DOWN)
        world.run(1)
        return world

    def moves(self, world: World, seconds: float, id: str = "flip") -> int:
        """How often a machine lets go of something meanwhile."""
        before = len(world[id].runs)
        world.run(seconds)
        return sum(event == "down" for _, event, _ in world[id].runs[before:])


class HookTests(QuarantineCase):
    """An `alive` that fails."""

    def test_for_good(self) -> None:
        """Whoever serves well is left in peace."""
        world = self.broken()
        assert_that(self.moves(world, 20 * RETRY), equal_to(0))
        (alarm,) = map(str, world["flip1"].running_node.parts.alarms.active())
        assert_that(alarm, contains_string("flip retry ip"))

    def test_some_data(self) -> None:
        """So it is where it fails for one data point of two."""
        assert_that(self.moves(self.broken(TWO), 20 * RETRY), equal_to(0))

    def test_hangs(self) -> None:
        """So it is where it hangs until it is killed, and where a system is exclusive."""
        for settings in ({}, {"exclusive": True}):
            world = self.cluster(system(retry_after=RETRY * 1000, hook_timeout=2000, **settings))
            world["flip1"].hanging |= {("alive", ONE), ("alive", TWO)}
            world.start()
            self.await_holdings(world, FLIP1_DOWN, 30)
            world.run(1)
            assert_that(self.moves(world, 20 * RETRY), equal_to(0))

    def test_group(self) -> None:
        """A group goes as a whole, whichever member cannot be set; the others are undone."""
        world = self.cluster(system(retry_after=RETRY * 1000, data=[[ONE, TWO], "x"]))
        world["flip1"].failing.add(("alive", TWO))
        world.start()
        everything = {"flip": {ONE, "x"}, "flip1": set[str](), "flip2": set[str]()}
        self.await_holdings(world, everything)
        world.run(1)
        assert_that(self.moves(world, 20 * RETRY), equal_to(0))

    def test_flapping_check(self) -> None:
        """A health check that comes and goes lets it in once."""
        check = {"tcp": "127.0.0.1:80", "interval": 500, "timeout": 400, "rise": 1, "fall": 1}
        world = self.broken(check=check)
        moves = []
        for _ in range(6):
            world["flip1"].ailing.fails.add("ip")
            world.run(5)
            world["flip1"].ailing.fails.clear()
            moves.append(self.moves(world, 20))
        assert_that(moves, equal_to([1, 0, 0, 0, 0, 0]))

    def test_restarted_all_the_time(self) -> None:
        """A start may have mended it, but not each one."""
        world = self.broken()
        moves = []
        for _ in range(6):
            world["flip1"].kill()
            world.run(0.2)
            world["flip1"].start()
            moves.append(self.moves(world, 20))
        assert_that(sum(moves[1:]), equal_to(0))

    def test_down_fails_too(self) -> None:
        """Who cannot even let go for a while has not given the others their time."""
        world = self.cluster(system(retry_after=1000, type="failover"))
        world["flip1"].failing |= {
            (event, one) for event in ("alive", "down") for one in (ONE, TWO)
        }
        world.start()
        world.run(30)
        world["flip1"].failing -= {("down", ONE), ("down", TWO)}
        self.await_holdings(world, FLIP1_DOWN, 31)
        assert_that(self.moves(world, 60), equal_to(0))

    def test_retry(self) -> None:
        """An operator knows."""
        world = self.broken()
        world["flip1"].failing.clear()
        world["flip1"].running_node.parts.reconciler.retry()
        self.await_holdings(world, ALL_ACTIVE, 2)

    def test_new_start(self) -> None:
        """So may a new start, once more after many."""
        world = self.broken()
        world["flip1"].kill()
        world["flip1"].failing.clear()
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE)

    def test_becomes_exclusive(self) -> None:
        """That is no evidence of recovery, but `flip retry` still ends the quarantine."""
        for mended, expected in ((True, ALL_ACTIVE), (False, FLIP1_DOWN)):
            world = self.broken()
            if mended:
                world["flip1"].failing.clear()
            changed = system(retry_after=RETRY * 1000, exclusive=True) | {"config_version": 1}
            base = world.configure(changed)
            for id in world.machines:
                world.reload(id, base)
            world.run(30)
            assert_that(holdings(world), equal_to(FLIP1_DOWN))
            world["flip1"].running_node.parts.reconciler.retry()
            world.run(30)
            assert_that(holdings(world), equal_to(expected), "\n".join(world.history))
            assert_that(self.moves(world, 20 * RETRY), equal_to(0))

    def test_held_it_before(self) -> None:
        """Who held it for long is given one more try, of one `alive`, and no other."""
        world = self.story(retry_after=RETRY * 1000)
        world.run(70)
        world["flip1"].failing.add(("alive", TWO))
        world["flip1"].reboot()
        world.run(0.3)
        world["flip1"].start()
        world.await_served("flip", {ONE, TWO}, 20)
        assert_that(self.moves(world, 20 * RETRY), equal_to(1))

    def test_other_dies(self) -> None:
        """Where nobody else can serve it tries at once, and goes on; once it can it serves."""
        world = self.broken()
        world["flip"].reboot()
        world.run(10)
        world["flip1"].failing.clear()
        everything = {"flip": set[str](), "flip1": {ONE, TWO}, "flip2": set[str]()}
        world.run(31)
        assert_that(holdings(world), equal_to(everything))
        assert_that(world["flip1"].standing("ip").name, equal_to("FIT"))

    def test_all_broken(self) -> None:
        """While all fail all try, again and again: whoever can first serves."""
        for first, other in (("flip", "flip1"), ("flip1", "flip")):
            world = self.cluster(system(retry_after=RETRY * 1000))
            for id in (first, other):
                world[id].failing |= {("alive", ONE), ("alive", TWO)}
            world.start()
            world.run(100)
            world[first].failing.clear()
            world.run_until(lambda first=first, world=world: len(world[first].held()) == 2, 60)
            assert_that(self.moves(world, 60, first), equal_to(0))

    def test_fails_nowhere_else(self) -> None:
        """A data point that nobody can bring up does not make the others move for ever."""
        world = self.cluster(system(retry_after=RETRY * 1000, data=["x", "y", "z"]))
        for id in ("flip", "flip1"):
            world[id].failing.add(("alive", "x"))
        world.start()
        world.run(100)
        moves = self.moves(world, 150) + self.moves(world, 150, "flip1")
        assert_that(moves, less_than(8))


class VanishingTests(QuarantineCase):
    """What is held goes away again and again."""

    def provided(self) -> World:
        """The story, whose addresses flip itself puts."""
        described = system(provider="address", config={"interface": "eth0"})
        for event in ("alive", "down"):
            del described["cluster"]["system"]["ip"][event]
        world = self.cluster(described)
        world.start()
        world.run_until(lambda: holdings(world) == ALL_ACTIVE and at_rest(world), SETTLING)
        return world

    def remove(self, world: World, id: str, times: int, pause: float) -> None:
        """Something on this machine removes what it holds."""
        for _ in range(times):
            for point in sorted(world[id].served):
                world[id].take_away(point)
            world.run(pause)

    def test_addresses(self) -> None:
        """It yields to a server that keeps them, and stays out."""
        world = self.provided()
        self.remove(world, "flip1", 4, 3)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        assert_that(self.moves(world, 300), equal_to(0))

    def test_now_and_then(self) -> None:
        """What happens now and then is put back."""
        world = self.provided()
        self.remove(world, "flip1", 4, 70)
        assert_that(holdings(world), equal_to(ALL_ACTIVE))

    def test_verify(self) -> None:
        """So it is for what a hook looks after."""
        world = self.story(verify="looks", check_interval=5000)
        self.remove(world, "flip1", 10, 7)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))

    def test_everywhere(self) -> None:
        """Where all are equally bad it stays with the last."""
        world = self.provided()
        for _ in range(10):
            self.remove(world, "flip1", 1, 2)
            self.remove(world, "flip", 1, 2)
        before = holdings(world)
        moves = []
        for _ in range(60):
            for id in ("flip", "flip1"):
                before = holdings(world)[id]
                self.remove(world, id, 1, 2)
                moves.append(holdings(world)[id] != before)
        assert_that(sum(moves), less_than(3))

    def test_not_put_back(self) -> None:
        """What the kernel refuses to put back goes to who can hold it."""
        world = self.provided()
        world["flip1"].failing.add(("alive", TWO))
        self.remove(world, "flip1", 1, 5)
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
