"""Every transition of `flip.reconciler.exits.restart_stages`."""

from itertools import product

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.exits.restart_stages import Input, Stage, advance

# One column per input, in the order of `Input`; a dot leaves the stage as it is.
TABLE = """
             REQUESTED PROCEED   DISTURBED   MUST_RELEASE CANNOT_KEEP  REFUSED RECONFIGURED STOPPED
IDLE         CHECKING  .         .           .            .            .       .            STOPPING
CHECKING     .         WAITING   .           .            .            IDLE    .            STOPPING
WAITING      .         ANNOUNCED .           .            HANDING_OVER IDLE    CHECKING     STOPPING
ANNOUNCED    .         KEEPING   BACKING_OFF RELEASING    HANDING_OVER IDLE    CHECKING     STOPPING
BACKING_OFF  .         WAITING   .           .            .            IDLE    CHECKING     STOPPING
RELEASING    .         ANNOUNCED .           .            HANDING_OVER IDLE    CHECKING     STOPPING
KEEPING      .         .         .           .            .            .       .            STOPPING
HANDING_OVER .         .         .           .            .            .       .            STOPPING
STOPPING     .         .         .           .            .            .       .            .
"""
TRANSITIONS = {(stage, input): advance(stage, input) for stage, input in product(Stage, Input)}


def reachable(start, avoiding=None):
    found, due = {start}, [start]
    while due:
        stage = due.pop()
        for following in {advance(stage, input) for input in Input} - found - {avoiding}:
            found.add(following)
            due.append(following)
    return found


class StageTests(SynchronousTestCase):
    def test_transitions_match_the_table(self):
        inputs, *rows = map(str.split, TABLE.strip().splitlines())
        expected = {
            (Stage[stage], Input[input]): Stage[stage if cell == "." else cell]
            for stage, *cells in rows
            for input, cell in zip(inputs, cells, strict=True)
        }
        assert_that(TRANSITIONS, equal_to(expected))

    def test_all_stages_are_reachable(self):
        assert_that(reachable(Stage.IDLE), equal_to(set(Stage)))

    def test_no_replacement_without_a_check_of_the_active_configuration(self):
        starts = [advance(stage, Input.RECONFIGURED) for stage in Stage if stage.preparing]
        assert_that(set(starts), equal_to({Stage.CHECKING}))
        assert not any(one.replaces for one in reachable(Stage.IDLE, avoiding=Stage.CHECKING))

    def test_resources_are_kept_only_under_an_unbroken_announcement(self):
        before = {stage for (stage, _), after in TRANSITIONS.items() if after is Stage.KEEPING}
        assert all(stage.announced for stage in before)
