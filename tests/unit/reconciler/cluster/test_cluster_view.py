"""Tests for `flip.reconciler.cluster.cluster_view`."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_inanyorder, empty, equal_to, none
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import Change, Claims
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.messages import Status
from flip.config import System
from flip.config.values import Point
from flip.reconciler.cluster.cluster_view import ClusterView
from tests.support.configuration import config, system
from tests.unit.reconciler.fakes import FakePeers, roster_of

OTHER = b"another!"
ALL = frozenset({"me", "flip1", "flip2"})


class ClusterViewTestCase(SynchronousTestCase):
    """The view of the node "me"; flip1 and flip2 also serve the system "ip"."""

    def setUp(self) -> None:
        self.build()

    def build(self, **settings: Any) -> None:
        self.config = config(self.system(), **settings)
        self.roster = roster_of(self.config)
        self.reachable = dict.fromkeys(self.roster.others, True)
        self.cluster_view = ClusterView(self.config, self.roster, self.reachable)
        self.peers = FakePeers(self.config, self.roster)
        self.touched: list[tuple[str, str]] = []
        self.roster.subscribe(self.learn)

    def system(self) -> System:
        return system(data="abc")

    def learn(self, change: Change) -> None:
        self.touched += self.cluster_view.learn(change)

    def claims(self, datum: str = "a") -> dict[str, Phase | None]:
        return self.cluster_view.claims("ip", datum)


class ClaimTests(ClusterViewTestCase):
    def test_peer_without_a_record_may_claim_anything(self) -> None:
        assert_that(self.claims(), equal_to({"flip1": None, "flip2": None}))
        self.peers.publish("flip1")
        assert_that(self.claims(), equal_to({"flip2": None}))

    def test_peer_with_undelivered_claims_may_claim_anything(self) -> None:
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}}, hidden=True)
        self.peers.publish("flip2")
        assert_that(self.claims(), equal_to({"flip1": None}))

    def test_arbiter_claims_nothing_even_without_a_record(self) -> None:
        self.build(servers={"me": ("ip",), "flip1": ("ip",), "flip2": ()})
        assert_that(self.claims(), equal_to({"flip1": None}))

    def test_claims_of_present_peers_count_in_every_phase(self) -> None:
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.peers.publish("flip2", {"ip": {"a": Phase.TAKING, "b": Phase.UNSURE}})
        expected = {"flip1": Phase.HELD, "flip2": Phase.TAKING}
        assert_that(self.claims(), equal_to(expected))
        assert_that(self.claims("b"), equal_to({"flip2": Phase.UNSURE}))
        assert_that(self.claims("c"), empty())

    def test_claims_do_not_count_while_a_peer_is_down_or_has_left(self) -> None:
        self.peers.publish("flip2")
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.peers.accuse("flip1", "me", "flip2")
        assert_that(self.claims(), empty())
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}}, incarnation=2)
        assert_that(self.claims(), equal_to({"flip1": Phase.HELD}))
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}}, incarnation=2, status=Status.LEFT)
        assert_that(self.claims(), empty())

    def test_change_reports_only_data_points_whose_claims_changed(self) -> None:
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD, "b": Phase.HELD}})
        assert_that(self.touched, equal_to([("ip", "a"), ("ip", "b")]))
        self.touched.clear()
        self.peers.publish("flip1", {"ip": {"b": Phase.RELEASING, "a": Phase.HELD}})
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        assert_that(self.touched, equal_to([("ip", "b"), ("ip", "b")]))

    def test_own_claims_are_excluded(self) -> None:
        self.peers.publish("me", {"ip": {"a": Phase.HELD}})
        assert_that([self.touched, "me" in self.claims()], equal_to([[], False]))

    @settings(max_examples=50)
    @given(
        st.lists(
            st.tuples(
                st.sampled_from(("flip1", "flip2")),
                st.dictionaries(st.sampled_from("abc"), st.sampled_from(Phase)),
            ),
            max_size=12,
        )
    )
    def test_claim_index_always_matches_the_roster(
        self, records: list[tuple[str, dict[str, Phase]]]
    ) -> None:
        self.build()
        for member, phases in records:
            self.peers.publish(member, {"ip": phases})
        for datum in "abc":
            expected: dict[str, Phase | None] = {}
            for member in ("flip1", "flip2"):
                known: Claims | None = self.roster[member].claims
                if known is None:
                    expected[member] = None
                elif datum in known.get("ip", {}):
                    expected[member] = known["ip"][datum]
            assert_that(self.claims(datum), equal_to(expected))


class UnsureTests(ClusterViewTestCase):
    """R4: unsure claims of an ineligible peer."""

    def test_unsure_claim_of_an_ineligible_peer_can_be_outranked(self) -> None:
        """An eligible peer is still awaited, and so is a peer whose claims are unknown."""
        self.peers.publish("flip2")
        self.peers.publish("flip1", {"ip": {"a": Phase.UNSURE}})
        assert_that(self.cluster_view.rivals("ip", "a").vacant, equal_to(False))
        self.peers.publish("flip1", {"ip": {"a": Phase.UNSURE}}, ineligible=("ip",))
        rivals = self.cluster_view.rivals("ip", "a")
        assert_that((rivals.vacant, rivals.outranking, rivals.blocked), equal_to((True,) * 3))
        self.peers.publish("flip2", {"ip": {"a": Phase.HELD}}, hidden=True)
        assert_that(self.cluster_view.rivals("ip", "a").vacant, equal_to(False))


class EligibilityTests(ClusterViewTestCase):
    def test_peer_without_a_record_is_a_candidate(self) -> None:
        """Nothing moves without a quorum of failure votes."""
        assert_that(self.cluster_view.candidates("ip").servers, equal_to(ALL))

    def test_down_and_leaving_peers_are_not_candidates(self) -> None:
        self.peers.accuse("flip1", "me", "flip2", incarnation=0)
        assert_that(self.cluster_view.candidates("ip").servers, equal_to(ALL - {"flip1"}))
        self.peers.publish("flip1", status=Status.LEAVING)
        assert_that(self.cluster_view.candidates("ip").servers, equal_to(ALL - {"flip1"}))

    def test_ineligible_peer_is_a_candidate_only_if_all_are_ineligible(self) -> None:
        self.peers.publish("flip1", ineligible=("ip",))
        assert_that(self.cluster_view.candidates("ip").servers, equal_to(ALL - {"flip1"}))
        self.peers.publish("flip2", ineligible=("ip",))
        self.peers.publish("me", ineligible=("ip",))
        assert_that(self.cluster_view.candidates("ip").servers, equal_to(ALL))

    def test_server_is_lost_if_it_is_broken_or_leaving(self) -> None:
        lost = []
        for state in list(EligibilityState)[1:]:
            self.peers.publish("flip1", ineligible=("ip",), state=state)
            lost += [state.name] * self.cluster_view.is_lost("ip", "flip1")
        assert_that(lost, equal_to(["FAILING", "UNFIT", "EXCLUDED"]))
        self.peers.publish("flip1", status=Status.LEAVING)
        self.assertTrue(self.cluster_view.is_lost("ip", "flip1"))

    def test_server_that_the_configuration_omits_is_not_lost(self) -> None:
        self.assertFalse(self.cluster_view.is_lost("ip", "former"))
        self.assertFalse(self.cluster_view.is_lost("former", "flip1"))

    def test_holders_are_the_present_nodes_with_a_serving_claim(self) -> None:
        for id, phase in (("me", Phase.TAKING), ("flip1", Phase.HELD), ("flip2", Phase.UNSURE)):
            self.peers.publish(id, {"ip": {"a": phase}})
        assert_that({*self.cluster_view.holders()}, equal_to({("ip", "me"), ("ip", "flip1")}))
        self.peers.accuse("flip1", "me", "flip2")
        assert_that({*self.cluster_view.holders()}, equal_to({("ip", "me")}))

    def test_node_is_alone_when_no_peer_could_take_over(self) -> None:
        assert_that(self.cluster_view.alone("ip"), equal_to(False))
        self.peers.publish("flip1", ineligible=("ip",))
        self.peers.publish("flip2", status=Status.LEAVING)
        assert_that(self.cluster_view.alone("ip"), equal_to(True))

    def test_next_owner_is_ready_when_active_or_already_holding(self) -> None:
        ready = [self.cluster_view.ready("flip1", "ip", "a")]
        for status, phase in (
            (Status.JOINING, Phase.TAKING),
            (Status.JOINING, Phase.HELD),
            (Status.ACTIVE, Phase.TAKING),
        ):
            self.peers.publish("flip1", {"ip": {"a": phase}}, status=status)
            ready.append(self.cluster_view.ready("flip1", "ip", "a"))
        assert_that(ready, equal_to([False, False, True, True]))

    def test_outdated_peer_is_ready_only_for_what_it_holds(self) -> None:
        """R7: a node with an earlier configuration acquires nothing."""
        self.build(config_version=1)
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}}, digest=OTHER)
        assert_that(
            [self.cluster_view.ready("flip1", "ip", datum) for datum in "ab"],
            equal_to([True, False]),
        )

    def test_unsure_claims_mean_a_lost_holder_unless_it_is_still_catching_up(self) -> None:
        self.build(config_version=1)
        lost = []
        for fields in ({}, {"digest": OTHER}):
            self.peers.publish("flip1", {"ip": {"a": Phase.UNSURE}}, **fields)
            lost.append(self.cluster_view.is_lost("ip", "flip1"))
        assert_that(lost, equal_to([True, False]))

    def test_unreadable_claims_supersede_only_if_their_nodes_can_serve(self) -> None:
        self.peers.publish("flip2")
        later = {"digest": OTHER, "config_version": 1, "hidden": True}
        superseded = []
        for ineligible in ((), ("ip",)):
            state = {"ineligible": ineligible, "state": EligibilityState.EXCLUDED}
            self.peers.publish("flip1", {"ip": {"a": Phase.HELD}}, **later, **state)
            superseded.append(self.cluster_view.precedence._unseen.superseded("ip"))
        assert_that(superseded, equal_to([True, False]))

    def test_unchecked_peer_is_ready_only_for_what_it_holds(self) -> None:
        ready = []
        for phase in (Phase.TAKING, Phase.HELD):
            claims = {"ip": {"a": phase}}
            self.peers.publish("flip1", claims, ineligible=("ip",), state=EligibilityState.UNKNOWN)
            ready.append(self.cluster_view.ready("flip1", "ip", "a"))
        assert_that(ready, equal_to([False, True]))

    def test_only_eligible_peers_that_acquire_or_hold_are_serving(self) -> None:
        self.peers.publish("flip1", {"ip": {"a": Phase.TAKING}})
        self.peers.publish("flip2", {"ip": {"b": Phase.HELD}}, ineligible=("ip",))
        assert_that(self.cluster_view.serving("ip"), equal_to({"flip1"}))
        self.peers.publish("flip1", {"ip": {"a": Phase.RELEASING}})
        assert_that(self.cluster_view.serving("ip"), empty())

    def test_eligibility_states_follow_the_records_of_present_nodes(self) -> None:
        seen = []
        for state in (EligibilityState.UNFIT, EligibilityState.DRAINED):
            self.peers.publish("flip1", ineligible=("ip",), state=state)
            seen.append(self.cluster_view.eligibility_states("ip")["flip1"])
        self.peers.publish("flip1")
        seen.append(self.cluster_view.eligibility_states("ip")["flip1"])
        assert_that(
            seen, equal_to([EligibilityState.UNFIT, EligibilityState.DRAINED, EligibilityState.FIT])
        )
        self.peers.publish("flip2")
        self.peers.publish("flip1", status=Status.LEAVING)
        assert_that(sorted(self.cluster_view.eligibility_states("ip")), equal_to(["flip2", "me"]))
        self.peers.accuse("flip2", "me", "flip1", incarnation=1)
        assert_that(sorted(self.cluster_view.eligibility_states("ip")), equal_to(["me"]))

    def test_unreachable_next_owner_is_not_ready(self) -> None:
        """M6: a late datagram does not make it ready."""
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}})
        self.reachable["flip1"] = False
        assert_that(self.cluster_view.ready("flip1", "ip", "a"), equal_to(False))


class ConfigurationTests(ClusterViewTestCase):
    """R7: the configuration that decides the placement."""

    def test_node_plans_if_all_configurations_match(self) -> None:
        self.peers.publish("flip1")
        assert_that(
            [self.cluster_view.ranks.differing(), self.cluster_view.ranks.planning()],
            equal_to([[], True]),
        )

    def test_higher_version_plans_regardless_of_digest(self) -> None:
        self.build(config_version=1)
        self.peers.publish("flip1", digest=OTHER, config_version=0)
        assert_that(self.cluster_view.ranks.differing(), equal_to(["flip1"]))
        assert_that(self.cluster_view.ranks.planning(), equal_to(True))
        self.peers.publish("flip2", digest=OTHER, config_version=2)
        assert_that(self.cluster_view.ranks.differing(), contains_inanyorder("flip1", "flip2"))
        assert_that(self.cluster_view.ranks.planning(), equal_to(False))

    def test_greater_digest_plans_among_equal_versions(self) -> None:
        planning = []
        for digest in (b"00000000", b"99999999"):
            self.peers.publish("flip1", digest=digest)
            planning.append(self.cluster_view.ranks.planning())
        assert_that(planning, equal_to([True, False]))

    def test_configuration_of_a_down_peer_is_ignored_until_it_returns(self) -> None:
        self.peers.publish("flip1", digest=OTHER, config_version=2)
        assert_that(self.cluster_view.ranks.planning(), equal_to(False))
        self.peers.accuse("flip1", "me", "flip2")
        assert_that(
            [self.cluster_view.ranks.differing(), self.cluster_view.ranks.planning()],
            equal_to([[], True]),
        )
        self.peers.publish("flip1", digest=OTHER, config_version=2, incarnation=2)
        assert_that(self.cluster_view.ranks.planning(), equal_to(False))

    def test_peer_has_no_rank_until_its_record_arrives(self) -> None:
        assert_that(self.cluster_view.ranks.of("flip1"), none())
        self.peers.publish("flip1", config_version=3)
        assert_that(self.cluster_view.ranks.of("flip1"), equal_to((3, self.config.digest)))


class GroupTests(ClusterViewTestCase):
    """Group members that are separate data points in a peer's configuration."""

    def build(self, **settings: Any) -> None:
        self.group = Point("a", ("a", "x", "y"), None, {})
        super().build(**settings)
        self.peers.publish("flip1")
        self.peers.publish("flip2")
        self.touched.clear()

    def system(self) -> System:
        return system(data="abc", special={"a": self.group})

    def test_claim_on_a_member_counts_for_its_group(self) -> None:
        self.peers.publish("flip1", {"ip": {"x": Phase.TAKING}})
        assert_that(self.claims(), equal_to({"flip1": Phase.TAKING}))
        assert_that(self.touched, equal_to([("ip", "a")]))

    def test_most_obstructive_member_claim_counts(self) -> None:
        claims = {"a": Phase.TAKING, "x": Phase.HELD, "y": Phase.UNSURE}
        self.peers.publish("flip1", {"ip": claims})
        self.peers.publish("flip2", {"ip": {"y": Phase.UNSURE, "x": Phase.TAKING}})
        assert_that(self.claims(), equal_to({"flip1": Phase.HELD, "flip2": Phase.UNSURE}))

    def test_member_claim_does_not_affect_other_data_points(self) -> None:
        self.peers.publish("flip1", {"ip": {"x": Phase.HELD, "z": Phase.HELD}})
        assert_that([self.claims("b"), self.claims("z")], equal_to([{}, {"flip1": Phase.HELD}]))


class ObstacleTests(ClusterViewTestCase):
    """Obstacles to an acquisition other than claims."""

    def hindered(self, type: str, *, always: bool) -> list[object]:
        self.kind = type
        self.build()
        for other in ("flip1", "flip2"):
            self.peers.publish(other)
        self.cluster_view.add_obstacle(
            lambda system, datum: None, lambda system: False, always=True
        )
        self.cluster_view.add_obstacle(
            lambda system, datum: f"{system} {datum} is not free",
            lambda system: True,
            always=always,
        )
        rivals = self.cluster_view.obstacle_rivals("ip", "a")
        return [self.cluster_view.obstacle("ip", "a"), rivals.contested, rivals.blocked]

    def system(self) -> System:
        return system(data="abc", type=getattr(self, "kind", "shard"))

    def test_any_obstacle_blocks_a_single_owner_data_point(self) -> None:
        for kind in ("shard", "failover"):
            for always in (False, True):
                found = self.hindered(kind, always=always)
                assert_that(found, equal_to(["ip a is not free", True, True]))
                assert_that(self.cluster_view.rivals("ip", "a").blocked, equal_to(True))

    def test_only_unconditional_obstacles_block_a_replicated_data_point(self) -> None:
        assert_that(self.hindered("replicate", always=False), equal_to([None, False, False]))
        found = self.hindered("replicate", always=True)
        assert_that(found, equal_to(["ip a is not free", True, True]))


class StandInTests(ClusterViewTestCase):
    def test_unreadable_claims_make_a_stand_in_only_of_a_peer_that_is_ahead(self) -> None:
        """Otherwise two returned nodes that cannot read each other's claims wait for each other."""
        self.build(config_version=1)
        for member, version in (("flip1", 0), ("flip2", 2)):
            self.peers.publish(
                member,
                {"ip": {"a": Phase.HELD}},
                ineligible=("ip",),
                state=EligibilityState.RETURNED,
                digest=OTHER,
                config_version=version,
                hidden=True,
            )
        assert_that(self.cluster_view.returned_stand_ins("ip"), equal_to({"flip2"}))
