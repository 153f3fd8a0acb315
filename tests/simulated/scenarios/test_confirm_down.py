"""`flip confirm-down` in simulated clusters: an operator's confirmation replaces a quorum."""

from __future__ import annotations

from hamcrest import (
    assert_that,
    calling,
    contains_string,
    equal_to,
    has_entries,
    has_length,
    less_than,
    raises,
    string_contains_in_order,
)

from flip.cluster.membership.member import OUTSIDERS, State
from flip.config.quorum import OPERATOR
from flip.errors import BadRequest, CannotConfirm
from flip.monitoring.reports.status import status
from flip.simulation.world import World
from tests.simulated.scenarios.case import (
    ALL_ACTIVE,
    DETECTION,
    ONE,
    SETTLING,
    TWO,
    ClusterTestCase,
    confirm,
    larger,
)
from tests.simulated.steps import await_served
from tests.support import phrases
from tests.support.marks import first_tier, quick
from tests.support.matchers import has_item

MARKS = [first_tier]  # safety


@quick
class SurvivorTests(ClusterTestCase):
    """Three nodes, of which two are lost."""

    def lose_majority(self) -> World:
        world = self.example_cluster()
        for id in ("flip1", "flip2"):
            world[id].reboot()
        world.run(10)
        assert_that(world["flip"].held(), equal_to({ONE}))
        return world

    def test_survivor_acquires_everything_after_confirmation(self) -> None:
        world = self.lose_majority()
        confirm(world, "flip", "flip1", "flip2")
        await_served(world, "flip", {ONE, TWO}, DETECTION)

    def test_survivor_with_a_new_disk_acquires_after_confirmation(self) -> None:
        """The survivor knows no incarnation of its peers."""
        world = self.lose_majority()
        world["flip"].reboot()
        world["flip"].lose_disk()
        world["flip"].start()
        world.run(10)
        assert_that(world["flip"].held(), equal_to(set()))
        confirm(world, "flip", "flip1", "flip2")
        await_served(world, "flip", {ONE, TWO}, DETECTION)

    def test_confirming_one_peer_restores_quorum_but_moves_nothing(self) -> None:
        """The unconfirmed peer may still be running."""
        world = self.lose_majority()
        confirm(world, "flip", "flip2")
        world.run(10)
        assert_that(world["flip"].running_node.parts.membership.has_quorum, equal_to(True))
        assert_that(world["flip"].held(), equal_to({ONE}))

    def test_confirmation_ends_when_the_node_rejoins(self) -> None:
        world = self.lose_majority()
        confirm(world, "flip", "flip1", "flip2")
        world.run(5)
        world.start("flip1", "flip2")
        self.await_holdings(world, ALL_ACTIVE)
        for machine in world.machines.values():
            roster = machine.running_node.parts.membership.roster
            assert_that(roster.confirmed, equal_to(set()))
        alarms = status(world["flip"].running_node.parts)["alarms"]
        assert_that(alarms, equal_to([]))

    def test_stopped_nodes_can_be_confirmed_down(self) -> None:
        """Otherwise they count as unreachable for the quorum."""
        world = self.example_cluster()
        for id in ("flip1", "flip2"):
            world[id].leave()
            world.run(1)
        world.run(5)
        assert_that(world["flip"].running_node.parts.membership.has_quorum, equal_to(False))
        confirm(world, "flip", "flip1", "flip2")
        await_served(world, "flip", {ONE, TWO}, DETECTION)

    def test_confirmation_raises_an_alarm_and_logs_the_operator(self) -> None:
        world = self.lose_majority()
        confirm(world, "flip", "flip1")
        report = status(world["flip"].running_node.parts)
        alarm = has_entries(code="node-confirmed-down", message=contains_string("flip1"))
        assert_that(report["active_alarms"], has_item(alarm))
        texts = [event["text"] for event in report["events"] if event["kind"] == "confirmed-down"]
        assert_that(texts, has_item(string_contains_in_order("alice (as root)", "flip1")))
        assert_that(report["members"]["flip1"]["state"], equal_to("down"))


class RefusalTests(ClusterTestCase):
    """Confirmations that are refused."""

    def refused(self, world: World, *ids: str) -> str:
        with self.assertRaises(CannotConfirm) as caught:
            confirm(world, "flip", *ids)
        return str(caught.exception)

    def test_responding_member_refuses_the_whole_request(self) -> None:
        world = self.example_cluster()
        world["flip1"].reboot()
        world.run(5)
        assert_that(self.refused(world, "flip1", "flip2"), contains_string("flip2 still responds"))
        votes = world["flip"].running_node.parts.membership.roster["flip1"].votes
        assert_that(OPERATOR in votes, equal_to(False))

    def test_node_cannot_confirm_itself_down(self) -> None:
        assert_that(
            self.refused(self.example_cluster(), "flip"),
            contains_string(f"flip {phrases.CONFIRMS_ITSELF}"),
        )

    def test_unknown_id_is_refused_with_a_list_of_peers(self) -> None:
        error = self.refused(self.example_cluster(), "flip3")
        assert_that(error, string_contains_in_order("flip3", "flip1, flip2"))

    def test_member_that_was_not_probed_yet_is_refused(self) -> None:
        world = self.cluster()
        world.start("flip")
        world.run(0.2)
        assert_that(self.refused(world, "flip1"), contains_string("not probed flip1"))

    def test_confirmation_requires_force_to_be_true(self) -> None:
        world = self.example_cluster()
        world["flip1"].reboot()
        world.run(5)
        for force in (False, None, 1, "yes"):
            assert_that(
                calling(confirm).with_args(world, "flip", "flip1", force=force),
                raises(CannotConfirm, "--force"),
            )

    def test_missing_or_non_string_ids_are_a_bad_request(self) -> None:
        world = self.example_cluster()
        for ids in ((), (7,), ("flip1", None)):
            assert_that(
                calling(confirm).with_args(world, "flip", *ids), raises(BadRequest, "list of")
            )


class LargerTests(ClusterTestCase):
    """Five nodes, of which three are lost."""

    def test_confirmation_spreads_and_both_survivors_share_everything(self) -> None:
        world = self.cluster(larger(5, 10))
        world.start()
        world.run(SETTLING)
        gone = ("n2", "n3", "n4")
        for id in gone:
            world[id].reboot()
        world.run(10)
        confirm(world, "n0", *gone)
        both = {f"d{n}" for n in range(10)}
        seconds = world.run_until(lambda: world["n0"].held() | world["n1"].held() == both, 10)
        assert_that(seconds, less_than(DETECTION))
        assert_that([len(world[id].held()) for id in ("n0", "n1")], equal_to([5, 5]))

    def test_confirmation_covers_incarnations_that_are_learned_later(self) -> None:
        world = self.cluster(larger(5, 10))
        world.start()
        world.run(SETTLING)
        gone = ("n2", "n3", "n4")
        for id in (*gone, "n0"):
            world[id].reboot()
        world["n0"].lose_disk()
        world.cut(["n0"], ["n1"])
        world["n0"].start()
        world.run(5)
        confirm(world, "n0", *gone)
        world.heal()
        world.run_until(lambda: len(world["n0"].held()) == len(world["n1"].held()) == 5, 15)

    def test_live_node_refutes_a_mistaken_confirmation(self) -> None:
        world = self.cluster(larger(5, 10))
        world.start()
        world.run(SETTLING)
        world.cut(["n0"], ["n4"])
        world.cut(["n0"], ["n1"])
        world.cut(["n0"], ["n2"])
        world.cut(["n0"], ["n3"])
        world.run(5)
        confirm(world, "n0", "n4")
        for id in ("n1", "n2", "n3"):
            world.heal(["n0"], [id])
        world.run(10)
        for id in ("n0", "n1", "n2", "n3"):
            assert_that(world[id].state("n4"), equal_to(State.ALIVE))
        held = [machine.held() for machine in world.machines.values()]
        assert_that(sorted(len(some) for some in held), equal_to([2] * 5))
        assert_that(set().union(*held), equal_to({f"d{n}" for n in range(10)}))


class MixedTests(ClusterTestCase):
    """A rolling upgrade: some nodes do not recognize failure votes from non-members."""

    def test_older_nodes_ignore_a_confirmation_and_stay_ready(self) -> None:
        world = self.cluster(larger(5, 10))
        world.start()
        for id in ("n1", "n2"):
            roster = world[id].running_node.parts.membership.roster
            roster._voters -= OUTSIDERS
        world.run(SETTLING)
        for id in ("n3", "n4"):
            world[id].leave()
        world.run(5)
        confirm(world, "n0", "n3", "n4")
        world.run(30)
        three = ("n0", "n1", "n2")
        for id in three:
            membership = world[id].running_node.parts.membership
            assert_that((membership.has_quorum, membership.ready), equal_to((True, True)))
            for other in three:
                assert_that(world[id].state(other), equal_to(State.ALIVE))
        assert_that(set().union(*(world[id].held() for id in three)), has_length(10))
        world.start("n3", "n4")
        world.run(SETTLING)
        digests = {
            machine.running_node.parts.membership.roster.digest
            for machine in world.machines.values()
        }
        assert_that(digests, has_length(1))
