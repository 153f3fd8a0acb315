"""Tests for `flip.errors`: what a user reads."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import ControlUnavailable, FlipError, OutcomeUnknown, RequestRefused


class SentenceTests(SynchronousTestCase):
    """An error as text."""

    def test_sentence_and_details(self) -> None:
        """The sentence of the class comes first, then what this one error says."""
        text = str(ControlUnavailable("No such file"))
        assert_that(text, equal_to("Cannot contact the node. No such file"))

    def test_relayed(self) -> None:
        """An error relayed from the node gets no prefix, which could contradict it."""
        text = str(RequestRefused(str(OutcomeUnknown("There is no quorum."))))
        assert_that(text, equal_to("The change may still be committed. There is no quorum."))

    def test_relayed_without_details(self) -> None:
        """An empty error from the node still gives a message."""
        assert_that(str(RequestRefused("")), equal_to("The node reported an error."))

    def test_without_docstrings(self) -> None:
        """`python -OO` removes the sentences; the details are still readable."""
        stripped = type("Stripped", (FlipError,), {"__doc__": None})
        assert_that(str(stripped("No such file")), equal_to("No such file"))
