"""The lease barrier of a fenced system lasts as long as the old lease, and no longer (E13).

These tests run without E15, because an older node may propose the changes.
"""

import copy

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, instance_of

from flip.errors import LeasesPending
from flip.simulation.distributions import Uniform
from flip.simulation.hook_runs import HOOK_TIME
from tests.simulated.laws import changes
from tests.simulated.scenarios.case import ONE, TWO, system
from tests.simulated.scenarios.fence_case import (
    FAILOVER,
    FENCED,
    HEIR,
    OWNER,
    STOP,
    FenceTestCase,
    without_stop_rule,
)
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

POINT = "ip", "web"


def with_members(*members):
    return system(**FENCED | {"data": [{"id": "web", "members": list(members)}]})


def with_voters(voters, **settings):
    file = system(**FENCED | {"voters": voters} | settings)
    file["servers"]["flip3"] = {"ip": "10.9.9.9", "port": 2200}
    return file | {"quorum": 3}


def renamed(file):
    file = copy.deepcopy(file)
    systems = file["cluster"]["system"]
    systems["db"] = systems.pop("ip") | {"order": [HEIR, OWNER]}
    for id in (OWNER, HEIR):
        file["servers"][id]["systems"] = ["db"]
    return file


class LeaseBarrierTests(FenceTestCase):
    def setUp(self):
        without_stop_rule(self)
        self.start(with_members(ONE, TWO))
        self.world.run(30)

    def change(self, *members):
        file = with_members(*members)
        assert_that(changes.apply(self.world, HEIR, file), has_entries(outcome="decided"))
        self.world.agree(file)

    def expect_service_without_barrier(self):
        self.world.run_until(lambda: not self.heir.config.systems["ip"].fenced, 3 * STOP)
        self.world.run_until(lambda: self.heir.resources.whole(POINT), FAILOVER)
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
        self.heir.hooks.duration = Uniform(STOP, STOP)
        self.inject(f"drain {OWNER}@T")
        self.world.run_until(self.heir.held, FAILOVER)
        self.heir.hooks.duration = HOOK_TIME
        self.change(ONE)
        self.change(ONE, TWO)
        self.expect_service_without_barrier()

    def test_change_that_is_undone_before_the_owner_activates_it(self):
        self.inject(f"drain {OWNER}@T")
        self.world.run_until(lambda: self.heir.resources.whole(POINT), FAILOVER)
        self.heir.faults.cannot_switch = True
        self.change(ONE)
        self.heir.faults.cannot_switch = False
        self.change(ONE, TWO)
        self.expect_service_without_barrier()


class SlowStopTests(FenceTestCase):
    """A change moves the resource to a new data point, and its owner stops slowly."""

    def start_with_slow_stop(self, file):
        without_stop_rule(self)
        self.start(file)
        self.world.run(30)
        self.slow(55)

    def change(self, file):
        assert_that(changes.apply(self.world, HEIR, file), has_entries(outcome="decided"))
        self.world.agree(file)
        self.world.run(2)

    def restart_voters(self, fault):
        self.start_with_slow_stop(system(**FENCED))
        self.change(renamed(system(**FENCED)))
        self.restart(self.world["flip2"], fault)
        self.world.run(20)
        self.restart(self.heir, fault)
        self.world.run(2)

    def restart(self, machine, fault):
        previous_run = machine.node
        self.inject(f"{fault} {machine.id}@T")
        self.world.run_until(lambda: machine.node not in (None, previous_run), 10)

    def test_barrier_outlasts_the_grants_of_a_previous_run(self):
        self.restart_voters("restart")
        self.inject(f"cut {OWNER}/flip1,flip2@T")
        self.world.run_until(lambda: self.heir.resources.served, 2 * FAILOVER)
        assert_that(self.resets.machines, equal_to([OWNER]))

    def test_graceful_restarts_cause_no_reset(self):
        self.restart_voters("upgrade")
        self.world.run_until(lambda: self.heir.resources.served, 4 * STOP)
        assert_that(self.resets.machines, empty())

    def test_move_is_refused_until_the_claim_under_a_removed_fence_has_ended(self):
        """The new barrier would not wait for the renewals, because the system has no fence now."""
        self.start_with_slow_stop(system(**FENCED))
        unfenced = system(**FENCED | {"lease": 12_000, "hook_timeout": 2000})
        del unfenced["cluster"]["system"]["ip"]["fence"]
        self.change(unfenced)
        self.owner.hooks.duration = HOOK_TIME
        refusal = changes.apply(self.world, HEIR, renamed(unfenced))
        assert_that(str(refusal), contains_string("still releasing"))
        assert_that(refusal, instance_of(LeasesPending))
        self.world.run(60)
        self.change(renamed(unfenced))

    def test_barrier_outlasts_renewals_by_a_smaller_list_of_voters(self):
        remaining = [OWNER, HEIR, "flip2"]
        self.start_with_slow_stop(with_voters([*remaining, "flip3"]))
        self.change(with_voters(remaining, data=[{"id": "web", "members": [ONE]}]))
        self.restart(self.world["flip2"], "restart")
        self.world.run(25)
        self.inject(f"cut {OWNER}/flip1,flip2,flip3@T")
        self.world.run_until(lambda: self.heir.resources.served, 2 * FAILOVER)
        assert_that(self.resets.machines, equal_to([OWNER]))

    def test_barrier_outlasts_the_last_renewal_by_a_list_that_has_grown_again(self):
        voters = [OWNER, HEIR, "flip2", "flip3"]
        moved = {"data": [{"id": "web", "members": [ONE]}], "order": [HEIR, OWNER]}
        self.start_with_slow_stop(with_voters(voters))
        self.change(with_voters(voters[:3], **moved))
        self.restart(self.world["flip2"], "restart")
        self.world.run(16)
        self.change(with_voters(voters, **moved))
        self.owner.kill()
        self.world.run_until(lambda: self.heir.resources.served, 2 * FAILOVER)
        assert_that(self.resets.machines, equal_to([OWNER]))

    def test_barrier_outlasts_the_last_promise_of_a_removed_voter(self):
        voters = [OWNER, HEIR, "flip2"]
        self.start_with_slow_stop(system(**FENCED, voters=voters))
        file = renamed(system(**FENCED, voters=voters[1:]))
        file["cluster"]["system"]["db"]["order"] = [HEIR]
        del file["servers"][OWNER]
        self.change(file)
        self.restart(self.world["flip2"], "restart")
        self.world.run(20)
        self.owner.kill()
        self.world.run_until(lambda: self.heir.resources.served, 3 * FAILOVER)
        assert_that(self.resets.machines, equal_to([OWNER]))
