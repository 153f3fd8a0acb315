"""Evidence for failure verdicts: delayed gossip, stale votes, and quorums of every size."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, less_than

from flip.cluster.membership.member import State
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    DETECTION,
    EXAMPLE_CONFIG,
    FLIP1_DOWN,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    holdings,
    is_converged,
    larger,
)
from tests.simulated.steps import await_served
from tests.support.marks import first_tier

MARKS = [first_tier]  # safety

PROBE = 1.5


class DelayedRefutationTests(ClusterTestCase):
    """A refutation arrives long after its sender has died (M6)."""

    def late_refutation(self, receivers: list[str]) -> World:
        """Let flip1 refute a verdict and die; deliver the refutation to `receivers` 60 s later."""
        world = self.example_cluster()
        world.cut(["flip1"], world.others("flip1"))
        self.await_holdings(world, {"flip": {ONE, TWO}, "flip1": {TWO}, "flip2": set()})
        world.run(3)
        world.network.hold_up(world.addresses("flip1"), world.addresses("flip", "flip2"))
        world.network.udp_only = True
        world.heal()
        refuted = world["flip1"].running_node.parts.membership.own.record.incarnation
        world.run(0.6)
        assert_that(
            world["flip1"].running_node.parts.membership.own.record.incarnation > refuted,
            equal_to(True),
        )
        world["flip1"].reboot()
        world.run(60)
        self.expect(world, FLIP1_DOWN)
        others = [id for id in ("flip", "flip2") if id not in receivers]
        world.cut(["flip1"], others)
        world.network.let_through()
        return world

    def test_late_refutation_revives_briefly_and_moves_nothing(self) -> None:
        world = self.late_refutation(["flip", "flip2"])
        world.run(0.1)
        assert_that(world["flip"].state("flip1") is State.DOWN, equal_to(False))
        for _ in range(30):
            world.run(0.1)
            assert_that(holdings(world), equal_to(FLIP1_DOWN))
        for id in ("flip", "flip2"):
            assert_that(world[id].state("flip1"), equal_to(State.DOWN))

    def test_peer_votes_at_once_against_a_relayed_refutation(self) -> None:
        """The peer relies on its own failed probes (D10)."""
        world = self.late_refutation(["flip2"])
        world.run(0.1)
        roster = world["flip2"].running_node.parts.membership.roster
        assert_that(roster["flip1"].votes, equal_to(frozenset({"flip"})))
        took = world.run_until(lambda: world["flip2"].state("flip1") is State.DOWN, SETTLING)
        assert_that(took, less_than(PROBE + 0.2))


class LastPacketTests(ClusterTestCase):
    """One peer has received a single packet of a new run, and no peer has its record.

    A node with much to gossip does not include its own record in every packet.
    """

    def test_run_known_from_one_packet_is_voted_down(self) -> None:
        world = self.example_cluster()
        world["flip1"].reboot()
        hear_of_next_run(world, "flip1")
        await_served(world, "flip", {ONE, TWO}, DETECTION + PROBE)
        world.run(1)
        self.expect(world, FLIP1_DOWN)

    def test_brief_run_of_a_stopped_node_is_voted_down(self) -> None:
        world = self.example_cluster()
        world["flip1"].leave()
        world.run(SETTLING)
        hear_of_next_run(world, "flip1")
        world.run(SETTLING)
        self.expect(world, FLIP1_DOWN)
        for id in ("flip", "flip2"):
            assert_that(world[id].state("flip1"), equal_to(State.DOWN))


class OldVotesTests(ClusterTestCase):
    """Failure votes require fresh evidence (M7)."""

    def test_isolated_node_suspects_no_peer_even_after_healing(self) -> None:
        world = self.example_cluster()
        world.cut(["flip1"], world.others("flip1"))
        world.run(300)
        roster = world["flip1"].running_node.parts.membership.roster
        assert_that([m.id for m in roster if m.votes], equal_to([]))
        world.heal()
        for _ in range(50):
            world.run(0.1)
            for id, other in (("flip", "flip2"), ("flip2", "flip")):
                assert_that(world[id].state(other), equal_to(State.ALIVE))
        self.await_holdings(world, ALL_ACTIVE)

    def test_last_survivor_loses_quorum_and_acquires_nothing(self) -> None:
        world = self.example_cluster()
        world["flip2"].reboot()
        world.run(60)
        self.expect(world, ALL_ACTIVE)
        assert_that(world["flip"].state("flip2"), equal_to(State.DOWN))
        world["flip1"].reboot()
        world.run(60)
        assert_that(world["flip"].held(), equal_to({ONE}))
        assert_that(world["flip"].running_node.parts.membership.has_quorum, equal_to(False))


class QuorumTests(ClusterTestCase):
    """Quorums other than two of three (S3)."""

    def test_three_of_five_take_over_from_two_dead_nodes(self) -> None:
        world = self.cluster(larger(5, 10))
        world.start()
        world.run_until(lambda: is_converged(world) and _served(world) == 10, 20)
        for id in ("n0", "n1"):
            world[id].reboot()
        world.run_until(lambda: _served(world) == 10 and is_converged(world), 20)
        assert_that(sorted(len(world[id].held()) for id in ("n2", "n3", "n4")), equal_to([3, 3, 4]))

    def test_pair_without_a_tiebreaker_never_fails_over(self) -> None:
        world = self.cluster(larger(2, 4))
        world.start()
        world.run_until(lambda: is_converged(world) and _served(world) == 4, 20)
        before = holdings(world)
        world["n1"].reboot()
        world.run(60)
        assert_that(world["n0"].held(), equal_to(before["n0"]))

    def test_quorum_of_one_splits_in_a_partition_and_recovers(self) -> None:
        world = self.cluster(larger(2, 4, quorum=1))
        world.start()
        world.run_until(lambda: is_converged(world) and _served(world) == 4, 20)
        world.cut(["n0"], ["n1"])
        world.run_until(lambda: _served(world) == 8, 20)
        world.heal()
        world.run_until(lambda: is_converged(world) and _served(world) == 4, 20)

    def test_single_server_serves_everything(self) -> None:
        world = self.cluster(larger(1, 4))
        world.start()
        world.run_until(lambda: _served(world) == 4, 5)

    def test_only_the_majority_side_of_a_partition_has_quorum(self) -> None:
        for alone in EXAMPLE_CONFIG["servers"]:
            world = self.example_cluster()
            world.cut([alone], world.others(alone))
            world.run(20)
            with_quorum = [
                m.id for m in world.machines.values() if m.running_node.parts.membership.has_quorum
            ]
            assert_that(sorted(with_quorum), equal_to(sorted(world.others(alone))))


def hear_of_next_run(world: World, id: str) -> None:
    """Simulate that flip2 gets a packet, without a record, from a later run of `id`."""
    roster = world["flip2"].running_node.parts.membership.roster
    roster.witness(id, roster[id].incarnation + 1000)


def _served(world: World) -> int:
    return sum(map(len, holdings(world).values()))
