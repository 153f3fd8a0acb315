"""Tests for `flip.cli.evaluation.simulation_progress`."""

from __future__ import annotations

import io
import os
import sys

from hamcrest import assert_that, contains_string, ends_with, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.evaluation import simulation_progress
from flip.cli.evaluation.simulation_progress import counting, following
from flip.cli.page import CLEAR_LINE
from flip.simulation.world import World
from tests.simulated.scenarios.case import EXAMPLE_CONFIG


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


class ProgressTests(SynchronousTestCase):
    """The line on stderr."""

    def use(self, stream: io.StringIO, term: str = "xterm") -> io.StringIO:
        self.patch(sys, "stderr", stream)
        self.patch(os, "environ", {"TERM": term})
        return stream

    def count(self, stream: io.StringIO, *, silent: bool = False) -> str:
        with counting(3, silent=silent) as advance:
            advance()
            advance()
        return stream.getvalue()

    def test_terminal_shows_the_completed_runs_until_the_end(self) -> None:
        text = self.count(self.use(Terminal()))
        assert_that(text, contains_string("\r2/3 runs"))
        assert_that(text, ends_with(f"\r{CLEAR_LINE}"))

    def test_file_dumb_terminal_and_silent_run_get_nothing(self) -> None:
        assert_that(self.count(self.use(io.StringIO())), equal_to(""))
        assert_that(self.count(self.use(Terminal(), "dumb")), equal_to(""))
        assert_that(self.count(self.use(Terminal()), silent=True), equal_to(""))

    def test_long_run_shows_the_simulated_seconds(self) -> None:
        terminal = self.use(Terminal())
        self.patch(simulation_progress, "DELAY", 0.0)
        world = World(EXAMPLE_CONFIG)
        self.addCleanup(world.close)
        with following(10, silent=False) as attach:
            attach(world)
            world.start()
            world.run(10)
        assert_that(terminal.getvalue(), contains_string("/10 simulated seconds"))
