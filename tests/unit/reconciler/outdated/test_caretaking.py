"""Tests for R7 on a single cluster view.

tests/simulated/scenarios/test_caretakers.py has whole clusters.
"""

from hamcrest import assert_that, equal_to, has_entries, has_length, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.messages import Status
from flip.cluster.wire.summaries import ENTRY_SIZE, changes_fingerprint, encode_comparisons
from flip.reconciler.changes.succession import Succession
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.outdated.mismatch_states import MismatchEvent
from flip.reconciler.outdated.newest_config import ReceivedSummary
from flip.reconciler.outdated.summaries import summarize
from tests.support.configuration import config, system
from tests.unit.reconciler.fakes import FakePeers, roster_of

SERVERS = {"me": ("ip",), "flip1": ("ip",), "flip2": ("ip",), "arbiter": ()}
NEWEST = {"digest": b"newest!!", "config_version": 2}
BETWEEN = {"digest": b"between!", "config_version": 1}
COMPARED = {"comparisons": encode_comparisons({"ip": changes_fingerprint(["new"])})}
BROKEN = {"ineligible": ("ip",), "state": EligibilityState.UNFIT}


def claiming(phase, datum="a"):
    return {"claims": {"ip": {datum: phase}}}


class CaretakingTests(SynchronousTestCase):
    """The arbiter's configuration has replaced the data point "old" with "new"."""

    def setUp(self):
        self.build()

    def build(self, servers=SERVERS, **settings):
        self.config = config(system(data=("a", "old"), **settings), servers=servers)
        self.roster = roster_of(self.config)
        self.view = ClusterView(self.config, self.roster, dict.fromkeys(SERVERS, True))
        self.caretaking = self.view.caretaking
        self.roster.subscribe(self.view.learn)
        self.peers = FakePeers(self.config, self.roster)
        for id in ("me", "flip1", "flip2"):
            self.publish(id)
        self.publish("arbiter", **NEWEST)
        self.receive(config(system(data=("a", "new"), **settings), servers=SERVERS, **NEWEST))

    def receive(self, newest):
        self.view.learn_summary(ReceivedSummary("arbiter", 1, summarize(newest, "me", {})))

    def publish(self, id, **fields):
        self.peers.publish(id, **fields)

    def rivals(self, datum="a"):
        return self.view.rivals("ip", datum)

    def is_caretaker(self):
        return self.caretaking.duty("ip").caretaker

    def test_partner_has_the_same_placement_and_the_same_unchanged_data_points(self):
        others = {"comparisons": encode_comparisons({"ip": changes_fingerprint(["a"])})}
        for fields, ready in ((COMPARED, True), (others, False), (COMPARED | BETWEEN, False)):
            self.publish("flip1", **fields)
            assert_that(self.view.ready("flip1", "ip", "a"), equal_to(ready), str(fields))

    def test_broken_caretaker_remains_one_while_a_partner_is_able(self):
        """It must hand its resources over to that partner."""
        self.publish("me", **BROKEN)
        self.publish("flip2", **NEWEST, **BROKEN)
        assert_that(self.is_caretaker(), equal_to(False))
        self.publish("flip1", **COMPARED)
        assert_that(self.is_caretaker(), equal_to(True))

    def test_up_to_date_server_that_is_leaving_cannot_serve(self):
        self.publish("flip2", **NEWEST)
        assert_that(self.is_caretaker(), equal_to(False))
        self.publish("flip2", **NEWEST, status=Status.LEAVING)
        assert_that(self.is_caretaker(), equal_to(True))

    def test_broken_holder_is_asked_to_give_way_only_for_what_is_unchanged(self):
        self.publish(
            "flip2", **NEWEST, **BROKEN, claims={"ip": {"a": Phase.HELD, "old": Phase.HELD}}
        )
        assert_that(self.rivals(), has_properties(vacant=True, blocked=True, outranked=False))
        assert_that(self.rivals("old"), has_properties(vacant=False, outranked=True))

    def test_broken_holder_with_unreadable_claims_is_not_asked_to_give_way(self):
        self.publish("flip2", **NEWEST, **BROKEN, **claiming(Phase.HELD), hidden=True)
        assert_that(self.rivals(), has_properties(blocked=True, outranking=False))

    def test_broken_server_with_unreadable_claims_displaces_no_caretaker(self):
        self.view.ranks.apply(MismatchEvent.SEPARATED)
        self.publish("flip2", **NEWEST, **BROKEN, **claiming(Phase.HELD), hidden=True)
        assert_that(self.view.precedence._unseen.displaced("ip"), equal_to(False))

    def test_server_that_only_the_newest_configuration_lists_may_hold_anything(self):
        self.build(servers=SERVERS | {"flip2": ()})
        self.publish("flip2", **NEWEST, **BROKEN, **claiming(Phase.HELD), hidden=True)
        assert_that(self.view.claims("ip", "a"), has_entries(flip2=None))

    def test_caretaker_with_a_later_configuration_wins(self):
        self.publish("flip1", **BETWEEN, **COMPARED, **claiming(Phase.HELD))
        assert_that(self.rivals(), has_properties(outranked=True, outranking=False))

    def test_only_a_broken_holder_gives_way_and_only_to_an_able_caretaker(self):
        for own, claimant, expected in (
            (BROKEN, COMPARED, True),
            ({}, COMPARED, False),
            (BROKEN, {}, False),
            (BROKEN, COMPARED | BROKEN, False),
        ):
            self.publish("me", **own)
            self.publish("flip1", **claimant, **claiming(Phase.TAKING))
            assert_that(self.rivals().outranked, equal_to(expected), str((own, claimant)))

    def test_two_holders_of_a_changed_data_point_do_not_both_give_way(self):
        self.publish("flip1", **COMPARED, **claiming(Phase.HELD, "old"))
        assert_that(self.rivals("old").outranked, equal_to(False))

    def test_later_of_two_outdated_holders_gives_way(self):
        self.build(servers={"flip1": ("ip",)} | SERVERS)
        self.publish("flip2", **NEWEST)
        self.publish("flip1", **COMPARED, **claiming(Phase.HELD))
        assert_that(self.rivals().outranked, equal_to(True))

    def test_claim_on_a_new_data_point_blocks_no_unit_but_an_unknown_one_does(self):
        for datum, blocked in (("new", False), ("unknown", True)):
            self.build(units=("db.service",))
            self.publish("flip2", **NEWEST, **BROKEN)
            succession = Succession(self.config, {}, self.view)
            succession.mark()
            self.publish("flip2", **NEWEST, **BROKEN, **claiming(Phase.HELD, datum))
            succession.mark()
            assert_that(self.view.obstacle("ip", "a") is not None, equal_to(blocked), datum)
            self.publish("flip2", **NEWEST, **BROKEN)
            succession.mark()
            assert_that(self.view.uniform("ip"), "the obstacle has outlasted the claim")

    def test_only_a_later_revision_with_the_same_placement_lifts_a_fence(self):
        for fenced, newer, lifted in (
            ("", {"config_version": 1}, True),
            ("a", {"config_version": 1}, False),
            ("", {"config_version": 0}, False),
            ("", NEWEST, False),
        ):
            self.receive(config(system(fenced=frozenset(fenced)), servers=SERVERS, **newer))
            assert_that(self.view.newest.is_fence_lifted("ip", "a"), equal_to(lifted), str(newer))

    def test_record_announces_no_more_systems_than_fit(self):
        systems = [system(f"s{number}") for number in range(20)]
        self.view.switch(config(*systems, servers=SERVERS.keys(), max_packet=512))
        self.receive(config(*systems, servers=SERVERS.keys(), **NEWEST))
        assert_that(self.view.newest.comparisons(), has_length(8 * ENTRY_SIZE))
