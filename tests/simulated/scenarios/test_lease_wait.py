"""`wait_for_lease` and configuration changes."""

from hamcrest import assert_that, close_to, greater_than

from flip.cluster.leases.lease import LeaseTerms
from flip.simulation.lifetimes import longest_delay
from tests.simulated.scenarios.case import ONE, TWO, system
from tests.simulated.scenarios.reload_case import ReloadTestCase
from tests.simulated.steps import await_served
from tests.support.marks import quick
from tests.support.samples import sampled

MARKS = [quick]


def waiting(lease):
    config = {"interface": "eth0", "kernel_lease": lease, "wait_for_lease": True}
    description = system(provider="address", config=config)
    for hook in ("alive", "down"):
        del description["cluster"]["system"]["ip"][hook]
    return description


class ChangeTests(ReloadTestCase):
    def test_lease_changed_during_the_wait_counts_from_the_detection(self):
        for lease in (2000, 6000):
            world = self.running(waiting(4000))
            world["flip1"].reboot()
            world.run_until(lambda world=world: not world["flip"].state("flip1").present, 5)
            self.reload(world, waiting(lease), pause=0)
            waited = await_served(world, "flip", {ONE, TWO}, 10)
            assert_that(waited, close_to(lease / 1000 + 1.2, 0.3))


class LateExpiryTests(ReloadTestCase):
    """The invariants fail if a VIP is acquired while a dead daemon's kernel still has it."""

    @sampled(range(12), small=(1,))
    def test_wait_for_lease_covers_a_coarse_timer(self, seeds):
        for seed in seeds:
            world = self.cluster(waiting(60_000), seed)
            world.start()
            await_served(world, "flip1", {TWO}, 10)
            world.run(3 + seed)
            world["flip1"].kill()
            world.run_until(lambda world=world: not world["flip"].state("flip1").present, 5)
            waited = await_served(world, "flip", {ONE, TWO}, 80)
            assert_that(waited, greater_than(60 + longest_delay(60)))

    def test_exclusive_margin_covers_a_coarse_timer(self):
        for lease in (4, 14, 20, 60, 110):
            description = waiting(False)
            system = description["cluster"]["system"]["ip"]
            system |= {"exclusive": True, "lease": lease * 1000, "config": {"interface": "eth0"}}
            terms = LeaseTerms.of(self.cluster(description).base.systems["ip"])
            assert_that(terms.margin, greater_than(longest_delay(lease)))
