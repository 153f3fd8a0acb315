"""Tests for `flip.errors`: the messages that users see."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import ControlUnavailable, FlipError, OutcomeUnknown, RequestRefused


class MessageTests(SynchronousTestCase):
    """The string form of an error."""

    def test_message_is_the_class_summary_followed_by_details(self) -> None:
        text = str(ControlUnavailable("No such file"))
        assert_that(text, equal_to("Cannot contact the node. No such file"))

    def test_relayed_error_gets_no_prefix(self) -> None:
        """A prefix could contradict the node's message."""
        text = str(RequestRefused(str(OutcomeUnknown("There is no quorum."))))
        assert_that(text, equal_to("The change may still be committed. There is no quorum."))

    def test_empty_relayed_error_still_has_a_message(self) -> None:
        assert_that(str(RequestRefused("")), equal_to("The node reported an error."))

    def test_details_are_shown_without_docstrings(self) -> None:
        """`python -OO` removes the docstrings, which hold the summaries."""
        stripped = type("Stripped", (FlipError,), {"__doc__": None})
        assert_that(str(stripped("No such file")), equal_to("No such file"))
