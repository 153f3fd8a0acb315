"""The code of an objection decides what it means, whatever its words are."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus.acceptor_store import NO_BALLOT
from flip.cluster.consensus.objections import Objection, PendingLease, with_objections
from flip.cluster.consensus.service import complaints
from flip.cluster.consensus.voters import awaits_leases
from flip.cluster.wire.messages import ConsensusResponse, decode_sync, encode
from flip.config.locations import ValidationIssue

ANSWER = ConsensusResponse(1, 2, "disk", 3, NO_BALLOT)
OLD_WORDING = "the voters cannot change yet; try again in 3 s"


def waits(payload):
    return [*map(awaits_leases, complaints({"a": decode_sync(payload)}))]


class ObjectionTests(SynchronousTestCase):
    def test_wait_is_recognized_in_any_wording(self):
        answer = with_objections(ANSWER, [Objection.of(PendingLease(("voters",), "not now"))])
        assert_that(waits(encode(answer)), equal_to([True]))
        assert_that(complaints({"a": answer}), equal_to(["a: voters: not now"]))

    def test_wording_makes_no_other_objection_a_wait(self):
        issue = Objection.of(ValidationIssue((), OLD_WORDING))
        answer = with_objections(ANSWER, [issue, OLD_WORDING, Objection(OLD_WORDING, "later-code")])
        assert_that(waits(encode(answer)), equal_to([False, False, False]))

    def test_further_objections_keep_the_codes_in_step(self):
        answer = with_objections(ANSWER, [Objection.of(PendingLease((), "not now"))])
        assert_that(waits(encode(with_objections(answer, ["no hook"]))), equal_to([True, False]))
