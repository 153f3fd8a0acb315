"""Tests for `python -m tests.simulated.campaign --schedule`."""

from __future__ import annotations

import io
import sys
from pathlib import Path

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.schedules import Schedule
from tests.simulated.campaign.__main__ import main
from tests.simulated.oracles.convergence import Convergence
from tests.simulated.scenarios.case import EXAMPLE_CONFIG


class ScheduleOptionTests(SynchronousTestCase):
    """Playing one saved schedule."""

    def setUp(self) -> None:
        self.output = io.StringIO()
        self.patch(sys, "stdout", self.output)
        self.path = Path(self.mktemp())
        Schedule(EXAMPLE_CONFIG, 1, 10, ("kill flip1@5",)).save(self.path)

    def test_schedule_that_converges_passes(self) -> None:
        assert_that(main(["--schedule", str(self.path)]), equal_to(0))
        assert_that(self.output.getvalue(), contains_string("recovery="))

    def test_schedule_that_does_not_converge_fails(self) -> None:
        self.patch(Convergence, "reached", lambda self: False)
        assert_that(main(["--schedule", str(self.path)]), equal_to(1))
        assert_that(self.output.getvalue(), contains_string("Convergence"))
