"""Tests for models/: the protocols pass the model checker, and broken variants fail."""

from __future__ import annotations

from collections.abc import Callable

from hamcrest import assert_that, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from models.check import ALL, Check, Outcome, chosen, read, run
from tests.support.required import require

COMPLETE = """
State-vector 132 byte, depth reached 151669, errors: 0
  1906532 states, stored
  363.211	total actual memory usage
"""


class ReadTests(SynchronousTestCase):
    """Parsing the output of spin's verifier."""

    def outcome(self, printed: str) -> Outcome:
        return read(printed, 1.0).outcome

    def test_states_depth_and_memory_are_parsed(self) -> None:
        result = read(COMPLETE, 2.5)
        found = (result.outcome, result.states, result.depth, result.seconds, result.megabytes)
        assert_that(found, equal_to((Outcome.HOLDS, 1906532, 151669, 2.5, 363.211)))

    def test_violated_assertion_counts_although_the_search_ended_early(self) -> None:
        printed = (
            "pan:1: assertion violated (count==1) (at depth 31)\nWarning: Search not completed"
        )
        assert_that(self.outcome(printed), equal_to(Outcome.BROKEN))

    def test_incomplete_search_is_inconclusive(self) -> None:
        for line in (
            "error: max search depth too small",
            "Warning: Search not completed",
            "pan: out of memory",
        ):
            assert_that(self.outcome(line + COMPLETE), equal_to(Outcome.OPEN), line)

    def test_empty_output_or_other_errors_are_inconclusive(self) -> None:
        assert_that(self.outcome(""), equal_to(Outcome.OPEN))
        errors = COMPLETE.replace("errors: 0", "errors: 1")
        assert_that(self.outcome(errors), equal_to(Outcome.OPEN))


class ModelTests(SynchronousTestCase):
    """Each search has the expected outcome; see `models.check`."""

    def test_checks_are_selected_by_keyword_and_all_by_default(self) -> None:
        assert_that(list(chosen([])), equal_to(list(ALL)))
        assert_that(list(chosen(["NO_E3_DRIFT"])), has_length(1))


def _test(check: Check) -> Callable[[ModelTests], None]:
    def test(self: ModelTests) -> None:
        require("spin", "gcc")
        assert_that(run(check).outcome, equal_to(check.expected))

    test.__doc__ = f"{check.model}: {check.meaning}."
    return test


for _check in filter(lambda check: check.often, ALL):
    _name = "_".join((_check.model, *_check.defines)).replace("=", "_").lower()
    setattr(ModelTests, f"test_{_name}", _test(_check))
