"""Tests for `flip.reconciler.candidacy.stay_states`."""

from hamcrest import assert_that, equal_to, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.overloads import RELIEF, Overload
from flip.reconciler.candidacy.stay_states import TRIAL, LoadView, ProbeTurn, StayState, step

PEER = frozenset({"b"})


def after(state, turn, *, now=100.0, is_owner=True, times_out=True, **view):
    return step(state, LoadView(now, "web", turn, times_out, is_owner, **view))


def suspect():
    return after(StayState(), ProbeTurn.FIRST_FAILURE)


def recovered(state, **view):
    return after(state, ProbeTurn.RECOVERY, is_owner=False, times_out=False, **view)


def staying():
    return after(recovered(suspect()), ProbeTurn.FIRST_FAILURE, tried_peers=PEER, successors=PEER)


class ReliefTests(SynchronousTestCase):
    def test_recovery_after_the_release_is_a_relief(self):
        assert_that(recovered(suspect()), has_properties(relieved_at=100, report=Overload.TRIED))

    def test_recovery_that_began_under_the_load_is_none(self):
        assert_that(recovered(after(suspect(), ProbeTurn.SUCCESS)), equal_to(StayState()))

    def test_recovery_while_no_node_serves_is_none(self):
        assert_that(recovered(suspect(), is_unserved=True), equal_to(StayState()))

    def test_each_further_peer_gets_a_whole_trial(self):
        state = recovered(suspect(), is_unshared=True)
        assert_that(state.waits_until, equal_to(100 + TRIAL))
        for now in (110.0, 120.0):
            state = after(state, ProbeTurn.PASS, now=now, is_owner=False, tried_peers=PEER)
            assert_that(state.waits_until, equal_to(110 + TRIAL))

    def test_failback_waits_for_as_long_as_a_peer_stays(self):
        state = recovered(suspect(), is_peer_staying=True)
        assert_that(state.waits_until, equal_to(100 + RELIEF))
        assert_that(after(state, ProbeTurn.PASS, is_owner=False).waits_until, equal_to(0))


class StayTests(SynchronousTestCase):
    def test_untried_successor_ends_a_stay(self):
        assert_that(staying().report, equal_to(Overload.STAYING))
        state = after(staying(), ProbeTurn.NONE, tried_peers=PEER, successors=PEER | {"c"})
        assert_that(state.may_stay, equal_to(False))

    def test_relief_ends_when_the_owner_has_borne_the_load_and_no_peer_stays(self):
        for is_peer_staying, expected in ((False, Overload.NONE), (True, Overload.TRIED)):
            view = {"times_out": False, "is_peer_staying": is_peer_staying}
            state = after(staying(), ProbeTurn.RECOVERY, **view)
            state = after(state, ProbeTurn.PASS, now=99 + TRIAL, **view)
            assert_that(state.report, equal_to(Overload.TRIED))
            state = after(state, ProbeTurn.PASS, now=100 + TRIAL, **view)
            assert_that(state.report, equal_to(expected))

    def test_answer_ends_a_stay(self):
        state = after(staying(), ProbeTurn.DENIAL, tried_peers=PEER, successors=PEER)
        assert_that(state, equal_to(StayState()))

    def test_unreliable_records_neither_end_nor_begin_a_stay(self):
        assert_that(after(staying(), ProbeTurn.NONE, tried_peers=None).may_stay, equal_to(True))
        state = after(recovered(suspect()), ProbeTurn.FIRST_FAILURE, tried_peers=None)
        assert_that(state.may_stay, equal_to(False))
