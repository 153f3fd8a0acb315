"""Re-announcement after a split brain (R6): the remaining owner runs `alive` again."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, greater_than, has_length, less_than

from tests.simulated.scenarios.case import ALL_ACTIVE, TWO, ClusterTestCase
from tests.simulated.steps import await_served
from tests.support.marks import quick
from tests.support.samples import sampled

MARKS = [quick]


class ReannouncementTests(ClusterTestCase):
    """flip1 is partitioned, flip takes over its resources, and the partition heals."""

    @sampled(range(10))
    def test_only_the_remaining_owner_reannounces(self, seeds) -> None:
        """An announcement by the losing owner would draw traffic away from the winner, and that
        traffic would be lost after the release (K9).
        """
        for seed in seeds:
            world = self.example_cluster(seed)
            world.cut(("flip1",), world.others("flip1"))
            await_served(world, "flip", {*ALL_ACTIVE["flip"], TWO}, 10)
            world.run(1)
            healed = world.now
            world.heal()
            self.await_holdings(world, ALL_ACTIVE)
            world.run(3)
            loser = [run for run in world["flip"].hooks.runs if run[0] >= healed and run[2] == TWO]
            assert_that(
                [event for _, event, _ in loser], equal_to(["down"]), "\n".join(world.history)
            )
            [(released_at, _, _)] = loser
            winner = [
                run for run in world["flip1"].hooks.runs if run[0] >= healed and run[2] == TWO
            ]
            assert_that([event for _, event, _ in winner], equal_to(["alive", "alive"]))
            # Once when the partition heals, and again when it is the only owner.
            assert_that(winner[0][0], less_than(released_at))
            assert_that(winner[1][0], greater_than(released_at))

    def test_new_owner_reannounces_if_it_keeps_the_resource(self) -> None:
        world = self.example_cluster()
        for _ in range(2):  # voted down twice in ten minutes, flip1 is ineligible for a while
            world.cut(("flip1",), world.others("flip1"))
            await_served(world, "flip", {*ALL_ACTIVE["flip"], TWO}, 10)
            world.run(1)
            healed = world.now
            world.heal()
            world.run_until(lambda: world["flip1"].held() in (set(), {TWO}), 3)
            world.run(0.5)
        runs = [
            run
            for run in world["flip"].hooks.runs
            if healed <= run[0] < healed + 1 and run[2] == TWO
        ]
        assert_that([event for _, event, _ in runs if event == "alive"], has_length(2))
