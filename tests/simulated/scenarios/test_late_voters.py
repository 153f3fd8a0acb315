"""Voters that apply the removal of a fence late, when the owner may have a new claim (E13)."""

from hamcrest import assert_that, empty, equal_to, has_entries, has_length

from flip.simulation.hook_runs import HOOK_TIME
from tests.simulated.laws import changes
from tests.simulated.scenarios.case import ONE, system
from tests.simulated.scenarios.fence_case import FAILOVER, FENCED, HEIR, STOP, FenceTestCase
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

LATE = "flip2", "flip3"
TERMS = {"voters": [HEIR, *LATE], "lease": 12_000, "on_isolation": "hold"}
UNFENCED = {name: value for name, value in FENCED.items() if name != "fence"} | {
    "hook_timeout": 2000
}
MOVED = UNFENCED | {"data": [{"id": "web", "members": [ONE]}]}


def five_servers(settings):
    file = system(**settings | TERMS)
    for number in (3, 4):
        file["servers"][f"flip{number}"] = {"ip": f"10.9.9.{number}", "port": 2200}
    return file | {"quorum": 3}


class LateVoterTests(FenceTestCase):
    def setUp(self):
        self.start(five_servers(FENCED))
        self.world.run(30)

    def change(self, settings):
        file = five_servers(settings)
        assert_that(changes.apply(self.world, HEIR, file), has_entries(outcome="decided"))
        self.world.agree(file)

    def barriers(self):
        return self.heir.node.parts.consensus.revision.fences

    def remove_fence(self):
        for id in LATE:
            self.world[id].faults.cannot_switch = True
        self.change(UNFENCED)

    def catch_up(self):
        voters = [self.world[id] for id in LATE]
        for voter in voters:
            voter.faults.cannot_switch = False
        self.world.run_until(
            lambda: not any(voter.config.systems["ip"].fence for voter in voters), FAILOVER
        )

    def test_new_claim_does_not_block_the_next_change(self):
        self.remove_fence()
        self.world.run(5)
        self.catch_up()
        self.world.run(2 * FAILOVER)
        assert_that((self.barriers(), self.owner.held()), equal_to(((), {ONE})))
        self.change(MOVED)

    def test_new_claim_is_not_renewed_behind_a_later_barrier(self):
        """That barrier waits for one retention only, because the system has no fence by then."""
        self.remove_fence()
        self.world.run_until(lambda: not self.barriers(), FAILOVER)
        self.world.run(5)
        self.owner.faults.cannot_switch = True
        self.change(MOVED)
        self.catch_up()
        self.world.run_until(lambda: not self.barriers(), 2 * FAILOVER)
        assert_that(self.owner.held(), empty())

    def test_old_claim_keeps_its_barrier_and_its_renewals(self):
        self.slow(55)
        self.remove_fence()
        self.world.run(5)
        self.owner.hooks.duration = HOOK_TIME
        self.catch_up()
        self.world.run(STOP)
        assert_that(self.barriers(), has_length(1))
        self.world.run_until(lambda: not self.barriers(), 2 * STOP)
        assert_that(self.resets.machines, empty())
