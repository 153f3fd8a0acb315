"""Tests for `flip.monitoring.movement.handovers`."""

import msgspec
from hamcrest import assert_that, has_key
from twisted.trial.unittest import SynchronousTestCase

from flip.monitoring.movement.handovers import HandoversMemory


class MemoryTests(SynchronousTestCase):
    def test_gaps_are_written_even_if_there_are_none(self):
        """0.5.0 discards the whole memory without them, after a restart into that release."""
        assert_that(msgspec.to_builtins(HandoversMemory(gaps=())), has_key("gaps"))
