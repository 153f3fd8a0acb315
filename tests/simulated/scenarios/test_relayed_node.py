"""A node without quorum that its only neighbour keeps from being voted down."""

from hamcrest import assert_that, calling, contains_string, empty, equal_to, is_in, raises

from flip.base.steps import at_once
from flip.cluster.wire.claims import Phase
from flip.monitoring.progress.drain_progress import drain_progress
from flip.reconciler.per_system.system_gates import GivingWay
from flip.reconciler.relay_watch import RelayWatch
from flip.simulation.world import Violation
from tests.simulated.scenarios.case import CHECK, SETTLING, holdings, larger
from tests.simulated.scenarios.service_case import (
    DB,
    MOUNT,
    PROVIDER,
    UNITS,
    VIP,
    ServiceCase,
    Steps,
)
from tests.simulated.steps import await_served, cut_all
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees

HOOKS = {"alive": "ip_up", "down": "ip_down"}
BOUND = 13.1  # seconds; see docs/internals/guarantee-tests.md
LONG = 2 * BOUND


class RelayedCase(ServiceCase):
    """n0 is the first owner, and will reach only n1."""

    def build(self, kind=HOOKS, *, nodes=4, arbiters=(), **settings):
        self.file = larger(nodes, 0)
        self.file["cluster"]["system"]["ip"] = {"type": "failover", "data": [VIP]} | kind | settings
        for id in arbiters:
            self.file["servers"][id]["systems"] = []
        self.world = self.cluster(self.file)
        self.steps = Steps(self.world)

    def serving(self, *args, **settings):
        self.build(*args, **settings)
        self.world.start()
        self.world.run(SETTLING)
        self.steps.seen.clear()

    def cut(self, id="n0", relay="n1"):
        self.world.cut([id], [peer for peer in self.world.others(id) if peer != relay])

    def crash(self, id="n0", relay="n1", config=None):
        self.cut(id, relay)
        self.world.run(3)
        self.world[id].kill()
        self.world[id].start(config)

    def outage(self):
        """Cut all links, and repair all but those of n0 to its remote peers."""
        cut_all(self.world)
        self.world.run(8)
        self.world.heal()
        self.cut()

    def parts(self, id="n0"):
        return self.world[id].running_node.parts

    def await_owner(self, id, limit=BOUND):
        await_served(self.world, id, {VIP}, limit)
        assert_that([id for id, held in holdings(self.world).items() if held], equal_to([id]))

    def expect_no_move(self, seconds=LONG):
        before = holdings(self.world)
        end = self.world.now + seconds
        self.world.run_until(
            lambda: self.world.now >= end or holdings(self.world) != before, 2 * seconds
        )
        assert_that(holdings(self.world), equal_to(before))


class GivingWayTests(RelayedCase):
    def test_crashed_owner_gives_way_until_the_network_is_repaired(self):
        unrestored = PROVIDER | {"on_isolation": "release"}
        for kind in HOOKS, unrestored, HOOKS | {"exclusive": True, "voters": ["n0", "n1", "n2"]}:
            self.serving(kind)
            self.crash()
            self.await_owner("n1", BOUND if "exclusive" in kind else 7)
            self.expect_no_move()
            self.world.heal()
            self.await_owner("n0")

    def test_crashed_owner_of_an_ordinary_vip_restores_and_keeps_it(self):
        self.serving(PROVIDER)
        self.crash()
        self.world.run(3)
        self.await_owner("n0", 0)
        self.expect_no_move()
        self.world.heal()
        self.expect_no_move()

    def test_units_stop_before_the_peer_starts_them(self):
        self.serving(UNITS)
        self.crash()
        self.await_owner("n1")
        self.world.run(3)
        assert_that({*self.steps.seen[:3]}, equal_to({f"n0 -{DB}", f"n0 -{MOUNT}", "n0 -VIP"}))

    def test_relay_may_be_an_arbiter(self):
        self.serving(arbiters=["n1"])
        self.crash()
        self.await_owner("n2")

    def test_next_owner_may_be_out_of_the_relays_reach(self):
        self.serving(nodes=5)
        self.world.cut(["n1"], ["n2"])
        self.crash(relay="n2")
        self.await_owner("n1", LONG)

    def test_owner_that_released_in_an_outage_gives_way(self):
        self.serving(on_isolation="release", failback="manual")
        self.outage()
        self.await_owner("n1")
        self.world.heal()
        self.expect_no_move()

    def test_standby_does_not_delay_a_failover(self):
        self.serving(nodes=6)
        self.crash("n1", "n2")
        self.world.run(LONG)
        assert_that(self.parts("n1").reconciler.eligibility.ineligible, equal_to(("ip",)))
        self.world["n0"].leave()
        self.await_owner("n2", 1)

    def test_owner_keeps_its_share_but_blocks_no_other(self):
        self.serving(type="shard", data=[f"d{n}" for n in range(12)])
        share = self.world["n0"].held()
        self.outage()
        self.expect_no_move()
        self.parts("n3").reconciler.failback.drain()
        await_served(self.world, "n3", set(), 5)
        self.world.run(5)
        assert_that(self.world["n0"].held(), equal_to(share))
        assert_that(sum(map(len, holdings(self.world).values())), equal_to(12))

    def test_leftover_of_a_former_system_is_released(self):
        self.serving()
        self.file["servers"]["n0"]["systems"] = []
        self.crash(config=self.world.configuration_of("n0", self.world.configure(self.file)))
        await_served(self.world, "n0", set(), BOUND)

    def test_node_that_never_joined_waits_for_a_failback(self):
        self.build(failback="manual", delay=2000)
        self.cut()
        self.world.start()
        self.await_owner("n1", LONG)
        self.world.run(LONG)
        self.world.heal()
        self.expect_no_move()

    def test_restart_does_not_end_the_exclusion(self):
        self.serving()
        self.crash()
        self.await_owner("n1")
        node = self.world["n0"].node
        self.fault("upgrade n0")
        self.world.run_until(lambda: self.world["n0"].node not in (None, node), LONG)
        self.world.run(0.2)
        assert_that("ip", is_in(self.parts().reconciler.eligibility.ineligible))

    def test_drained_owner_hands_over(self):
        self.serving()
        self.outage()
        self.expect_no_move()
        self.parts().reconciler.failback.drain()
        assert_that(
            at_once(drain_progress(self.parts(), None, 0)).text, contains_string("not released")
        )
        self.await_owner("n1", 1)
        assert_that(
            at_once(drain_progress(self.parts(), None, 1)).text, contains_string("claims nothing")
        )

    def test_unhealthy_owner_hands_over(self):
        self.serving(check=CHECK)
        self.outage()
        self.fault("fail-check n0")
        self.await_owner("n1")

    def test_invariant_finds_a_node_that_stays_assigned(self):
        self.patch(RelayWatch, "_exclude", lambda watch: None)
        self.serving(on_isolation="release")
        self.outage()
        assert_that(calling(self.world.run).with_args(60), raises(Violation, "n0 has blocked"))

    def test_invariant_finds_an_unsure_claim_that_stays(self):
        self.patch(RelayWatch, "giving_way", lambda watch, name: GivingWay.NOTHING)
        self.serving()
        self.crash()
        assert_that(calling(self.world.run).with_args(60), raises(Violation, "n0 has blocked"))


class StayingTests(RelayedCase):
    def test_working_owner_keeps_serving_through_a_restart_and_the_repair(self):
        self.serving(type="shard", data=["d0", "d1", "d2", "d3"], failback="manual")
        self.outage()
        self.expect_no_move()
        self.fault("upgrade n0")
        self.expect_no_move()
        self.world.heal()
        self.expect_no_move()

    def test_leftover_stays_if_no_peer_could_serve(self):
        self.serving(arbiters=["n1", "n2", "n3"])
        self.crash()
        self.expect_no_move()
        self.expect_claim("n0", Phase.UNSURE)

    def test_leftover_stays_until_a_peer_is_healthy(self):
        for all_unfit in "stay", "divide", "release":
            self.serving(check=CHECK, all_unfit=all_unfit)
            for id in self.world.others("n0"):
                self.fault(f"fail-check {id}")
            self.crash()
            self.expect_no_move()
            self.lift("fail-check n2")
            self.await_owner("n2")

    def test_drained_owner_stays_once_it_is_fully_cut_off(self):
        self.serving()
        self.outage()
        self.expect_no_move()
        cut_all(self.world)
        self.expect_no_move()
        self.parts().reconciler.failback.drain()
        self.expect_no_move()

    def test_partition_that_heals_in_steps_moves_nothing(self):
        self.serving(failback="manual")
        for _ in range(2):
            self.crash()
            self.expect_no_move(3.5)
            self.world.heal()
            self.expect_no_move()

    def test_common_outage_excludes_no_node(self):
        self.serving(on_isolation="release", failback="manual")
        self.world.cut(["n0", "n1"], ["n2", "n3"])
        self.world.run(LONG)
        assert_that(self.parts().reconciler.eligibility.ineligible, empty())
        self.world.heal()
        self.await_owner("n0")

    def test_neighbour_that_is_slow_to_notice_a_common_outage_causes_no_release(self):
        self.serving(failback="manual")
        self.patch(type(self.parts("n1").membership.health), "multiplier", 4)
        self.world.cut(["n0", "n1"], ["n2", "n3"])
        self.world["n0"].kill()
        self.world.start("n0")
        self.expect_no_move()

    def test_slow_cold_start_releases_nothing(self):
        self.serving(failback="manual")
        for machine in self.world.machines.values():
            machine.kill()
        self.world.start("n0", "n1")
        self.expect_no_move()
        self.world.start("n2", "n3")
        self.expect_no_move()
