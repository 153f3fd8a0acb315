"""No claim keeps the lease barrier of a fenced system up by renewing its grants forever (E13)."""

from hamcrest import assert_that, empty, has_entries

from flip.simulation.distributions import Uniform
from flip.simulation.machine import HOOK_TIME
from tests.cluster.case import ONE, TWO, system
from tests.cluster.fence_case import FAILOVER, FENCED, HEIR, OWNER, STOP, FenceTestCase
from tests.laws import changes

POINT = "ip", "web"


def with_members(*members):
    return system(**FENCED | {"data": [{"id": "web", "members": list(members)}]})


class LeaseBarrierTests(FenceTestCase):
    def setUp(self):
        self.start(with_members(ONE, TWO))
        self.world.run(30)

    def change(self, *members):
        file = with_members(*members)
        assert_that(changes.apply(self.world, HEIR, file), has_entries(outcome="decided"))
        self.world.agree(file)

    def expect_service_without_barrier(self):
        self.world.run_until(lambda: not self.heir.config.systems["ip"].fenced, 3 * STOP)
        self.world.run_until(lambda: self.heir.whole(POINT), FAILOVER)
        assert_that(self.resets.machines, empty())

    def test_change_while_the_next_owner_waits_for_its_grants(self):
        claimant = self.heir.node.parts.lease_client.permits["ip"].claimant
        lost_grants = self.patch(claimant, "_find_request", lambda voter, nonce: None)
        self.inject(f"drain {OWNER}@T")
        self.world.run_until(lambda: claimant.number("web"), FAILOVER)
        self.world.run(0.1)
        self.change(ONE)
        self.world.run_until(lambda: self.heir.config.systems["ip"].fenced, 1)
        lost_grants.restore()
        self.expect_service_without_barrier()

    def test_change_that_is_undone_during_a_slow_start(self):
        self.heir.hook_time = Uniform(STOP, STOP)
        self.inject(f"drain {OWNER}@T")
        self.world.run_until(self.heir.held, FAILOVER)
        self.heir.hook_time = HOOK_TIME
        self.change(ONE)
        self.change(ONE, TWO)
        self.expect_service_without_barrier()

    def test_change_that_is_undone_before_the_owner_activates_it(self):
        self.inject(f"drain {OWNER}@T")
        self.world.run_until(lambda: self.heir.whole(POINT), FAILOVER)
        self.heir.cannot_switch = True
        self.change(ONE)
        self.heir.cannot_switch = False
        self.change(ONE, TWO)
        self.expect_service_without_barrier()
