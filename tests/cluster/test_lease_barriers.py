"""The lease barrier of a fenced system lasts as long as the old lease, and no longer (E13)."""

from hamcrest import assert_that, empty, equal_to, has_entries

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


class VoterRestartTests(FenceTestCase):
    """Both of the owner's peers restart while it slowly releases a renamed system."""

    def setUp(self):
        self.start()
        self.world.run(30)
        self.slow(55)
        file = system(**FENCED | {"order": [HEIR, OWNER]})
        systems = file["cluster"]["system"]
        systems["db"] = systems.pop("ip")
        for id in (OWNER, HEIR):
            file["servers"][id]["systems"] = ["db"]
        assert_that(changes.apply(self.world, HEIR, file), has_entries(outcome="decided"))
        self.world.agree(file)
        self.world.run(2)

    def restart_voters(self, fault):
        for id, pause in (("flip2", 20), (HEIR, 2)):
            self.restart(self.world[id], fault)
            self.world.run(pause)

    def restart(self, machine, fault):
        previous_run = machine.node
        self.inject(f"{fault} {machine.id}@T")
        self.world.run_until(lambda: machine.node not in (None, previous_run), 10)

    def test_barrier_outlasts_the_grants_of_a_previous_run(self):
        self.restart_voters("restart")
        self.inject(f"cut {OWNER}/flip1,flip2@T")
        self.world.run_until(lambda: self.heir.served, 2 * FAILOVER)
        assert_that(self.resets.machines, equal_to([OWNER]))

    def test_graceful_restarts_cause_no_reset(self):
        self.restart_voters("upgrade")
        self.world.run_until(lambda: self.heir.served, 4 * STOP)
        assert_that(self.resets.machines, empty())
