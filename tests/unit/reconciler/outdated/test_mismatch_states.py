"""Tests for the states of a mismatch; tests/simulated/scenarios has the timers and the outages."""

import math
from itertools import product

from hamcrest import assert_that, equal_to, has_properties, is_in
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.outdated.mismatch_states import (
    Activated,
    Compared,
    MismatchEvent,
    MismatchStage,
    MismatchState,
    Resumed,
    step,
)

NOW = 100.0
BOOLEANS = (False, True)
DIFFERENT = Compared(NOW, differs=True, converging=True, all_known=True)
SAME = Compared(NOW, differs=False, converging=True, all_known=True)
STATES = [
    MismatchState(stage, since, separated, resumed)
    for stage, since, separated, resumed in product(
        MismatchStage, (1.0, math.inf), BOOLEANS, BOOLEANS
    )
]
COMPARISONS = [Compared(NOW, *findings) for findings in product(BOOLEANS, repeat=3)]
INPUTS = [*MismatchEvent, Activated(NOW), *COMPARISONS]


def after(*inputs):
    state = MismatchState()
    for input in inputs:
        state = step(state, input)
    return state


class MismatchTests(SynchronousTestCase):
    def test_different_files_have_no_rollout(self):
        files = Compared(NOW, differs=True, converging=False, all_known=False)
        for state in STATES:
            assert_that(step(state, files).stage, equal_to(MismatchStage.PERSISTING))

    def test_revision_waits_for_its_rollout(self):
        waiting = (DIFFERENT, MismatchEvent.VACANCY_ENDED, DIFFERENT)
        assert_that(after(*waiting).stage, equal_to(MismatchStage.ROLLING_OUT))
        ended = after(*waiting, MismatchEvent.ROLLOUT_ENDED, DIFFERENT)
        assert_that(ended.stage, equal_to(MismatchStage.PERSISTING))

    def test_outage_ends_the_wait(self):
        for waiting in ((DIFFERENT,), (DIFFERENT, MismatchEvent.VACANCY_ENDED)):
            state = after(*waiting, MismatchEvent.OUTAGE)
            assert_that(state.stage, equal_to(MismatchStage.PERSISTING))

    def test_only_a_difference_begins_a_mismatch(self):
        for input in (*MismatchEvent, Activated(NOW), SAME):
            assert_that(after(input).stage, equal_to(MismatchStage.AGREED))

    def test_only_agreement_ends_a_persisting_mismatch(self):
        for state, input in product(STATES, INPUTS):
            agrees = isinstance(input, Compared) and not input.differs
            if state.stage is MismatchStage.PERSISTING and not agrees:
                assert_that(step(state, input).stage, equal_to(MismatchStage.PERSISTING))

    def test_agreement_of_all_peers_ends_every_stage(self):
        for state in STATES:
            since = min(state.agreed_since, NOW)
            agreed = has_properties(stage=MismatchStage.AGREED, agreed_since=since, resumed=False)
            assert_that(step(state, SAME), agreed)

    def test_resumed_mismatch_lasts_until_all_peers_are_known(self):
        resumed = Resumed(MismatchStage.PERSISTING, math.inf)
        incomplete = Compared(NOW, differs=False, converging=True, all_known=False)
        assert_that(after(resumed, incomplete).stage, equal_to(MismatchStage.PERSISTING))
        assert_that(after(resumed, incomplete, SAME).stage, equal_to(MismatchStage.AGREED))

    def test_separation_lasts_until_this_node_is_up_to_date(self):
        changes = (MismatchEvent.SEPARATED, MismatchEvent.UP_TO_DATE)
        for state, input in product(STATES, INPUTS):
            if step(state, input).separated != state.separated:
                assert_that(input, is_in(changes))
        assert_that(after(MismatchEvent.SEPARATED).separated, equal_to(True))
        assert_that(after(*changes).separated, equal_to(False))
