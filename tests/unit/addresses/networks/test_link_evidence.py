"""Tests for `flip.addresses.networks.link_evidence`."""

from hamcrest import assert_that, equal_to, has_item, has_properties, none
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.networks.link_evidence import (
    RECHECK_TURNS,
    ROUND_TURNS,
    SEARCH_TURNS,
    LinkStage,
    NeighbourEvidence,
)
from flip.cluster.membership.probe import TRIES
from flip.kernel.interface import Neighbour

GATEWAY, PEER, STRANGER = "192.168.0.254", "10.0.0.2", "192.168.0.7"


class LinkEvidenceTests(SynchronousTestCase):
    def setUp(self):
        self.evidence = NeighbourEvidence("eth0")
        self.evidence.rank([GATEWAY, PEER], [STRANGER])
        self.reply(GATEWAY)

    def reply(self, ip):
        self.evidence.answered([Neighbour("eth0", ip)])

    def search(self, *reporters):
        """Miss turns until each further round, in which a peer reaches the gateway, or none."""
        for peer in reporters:
            while not self.evidence.missed():
                pass
            if peer is not None:
                self.evidence.sighted(peer, GATEWAY, self.evidence.round)

    def test_proof_needs_a_whole_timeout_of_misses(self):
        self.search("b", "b")
        assert_that((self.evidence.misses, self.evidence.proof), equal_to((TRIES - 1, None)))
        self.evidence.missed()
        assert_that(self.evidence.proof, has_properties(peer="b", ip=GATEWAY))

    def test_proof_needs_the_last_two_rounds_of_one_peer(self):
        for reporters in ((None, "b"), ("c", "b"), ("b", None, "b"), ("b", "b", None)):
            self.reply(GATEWAY)
            self.search(*reporters)
            self.evidence.missed()
            assert_that(self.evidence.proof, none(), str(reporters))

    def test_reply_of_a_bystander_leaves_the_peers_time_to_report(self):
        self.evidence.missed()
        stranger = Neighbour("eth0", STRANGER)
        assert_that(not self.evidence.accept([stranger], is_cut=False))
        for _ in range(TRIES - 1):
            assert_that(self.evidence.fallback, none())
            self.evidence.missed()
        assert_that(self.evidence.fallback, equal_to(stranger))

    def test_late_report_is_ignored(self):
        self.search(None, None)
        self.evidence.sighted("b", GATEWAY, self.evidence.round - 1)
        self.evidence.sighted("b", GATEWAY, self.evidence.round)
        self.evidence.missed()
        assert_that(self.evidence.proof, none())

    def test_reports_are_void_once_a_peer_has_reached_this_host(self):
        self.search("b", "b")
        self.evidence.reached()
        self.evidence.missed()
        assert_that(self.evidence.proof, none())

    def test_silent_link_needs_a_new_search_for_a_proof(self):
        self.search(*[None] * (SEARCH_TURNS // ROUND_TURNS + 1), "b", "b")
        assert_that(self.evidence, has_properties(stage=LinkStage.SILENT, proof=None))

    def test_search_goes_on_after_a_sighting_in_its_last_round(self):
        self.search(*[None] * (SEARCH_TURNS // ROUND_TURNS - 1), "b", "b")
        assert_that(self.evidence.proof, has_properties(peer="b"))

    def test_peer_is_never_asked_for_itself(self):
        self.reply(PEER)
        self.evidence.missed()
        assert_that(self.evidence.neighbour_for("b", PEER), equal_to(GATEWAY))

    def test_neighbour_that_a_peer_reaches_is_asked_for_by_both(self):
        self.search(None)
        self.evidence.sighted("b", STRANGER, self.evidence.round)
        self.search(None)
        assert_that(self.evidence.neighbour_for("b", PEER), equal_to(STRANGER))
        assert_that(self.evidence.requests()[0].ip, equal_to(STRANGER))

    def test_gateway_is_asked_again_while_a_stranger_answers(self):
        asked = set()
        for _ in range(2 * RECHECK_TURNS):
            self.reply(STRANGER)
            asked.update(neighbour.ip for neighbour in self.evidence.requests())
        assert_that(asked, has_item(GATEWAY))
