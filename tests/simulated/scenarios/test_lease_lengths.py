"""A change of a lease's length interrupts nothing: what the old lease covers is renewed in time."""

from itertools import permutations

from hamcrest import assert_that, equal_to, has_entries

from tests.simulated.laws import changes
from tests.simulated.scenarios.case import ClusterTestCase
from tests.simulated.scenarios.service_case import DB, PROVIDER, Steps, described
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

EXCLUSIVE = {**PROVIDER, "exclusive": True}
FENCED = {**EXCLUSIVE, "units": [DB], "fence": "watchdog"}


def with_kernel_lease(milliseconds):
    return PROVIDER | {"config": {"interface": "eth0", "kernel_lease": milliseconds}}


class LeaseLengthTests(ClusterTestCase):
    def expect_no_interruption(self, *variants):
        for before, after in permutations(variants, 2):
            world = self.cluster(described(**before))
            world.store_first_revision({})
            world.start()
            world.run_until(world["n0"].held, 120)
            world.run(2)
            steps = Steps(world)
            file = described(**after)
            assert_that(changes.apply(world, "n1", file), has_entries(outcome="decided"))
            world.agree(file)
            world.run(35)
            assert_that(steps.seen, equal_to([]), f"from {before} to {after}")

    def test_exclusive_vip(self):
        self.expect_no_interruption(EXCLUSIVE, EXCLUSIVE | {"lease": 30_000})

    def test_fenced_service(self):
        self.expect_no_interruption(FENCED | {"lease": 12_000}, FENCED | {"lease": 60_000})

    def test_ordinary_vip(self):
        self.expect_no_interruption(*map(with_kernel_lease, (False, 3000, 30_000)))
