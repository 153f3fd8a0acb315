"""Tests for the output of `flip.cli.evaluation.demo`."""

from __future__ import annotations

import argparse
import io
import json
import os
import sys
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo import scenario, session
from flip.cli.demo.session import DemoOutcome
from flip.cli.demo.steps import DemoEvent
from flip.cli.evaluation import demo
from flip.cli.evaluation.demo import Screen
from tests.support.lazy_imports import patch_source
from tests.support.matchers import is_not
from tests.unit.cli.demo.records import perfect


class Terminal(io.StringIO):
    """A file that claims to be a terminal."""

    def isatty(self) -> bool:
        return True


class ScreenTests(SynchronousTestCase):
    """The demo on a screen of 80 columns."""

    def setUp(self) -> None:
        self.patch(os, "environ", {**os.environ, "COLUMNS": "80", "TERM": "xterm"})

    def show(self, file: io.StringIO) -> str:
        screen = Screen(file)
        screen.opening("/tmp/flip-demo-12345678")
        screen.step("kill -9 flip1", "Something happens. " * 10)
        screen.waiting("flip1 killed", 1.5)
        screen.waiting("flip1 killed", 1.6)
        screen.moments(
            [DemoEvent(1.5, "flip", "flip1 is down"), DemoEvent(2.25, "flip", "alive a: done")]
        )
        screen.row(scenario.FLIP1_KILLED, perfect(scenario.FLIP1_KILLED))
        screen.remark("Took 2 s.")
        screen.end(DemoOutcome(seconds=20.4))
        return file.getvalue()

    def test_output_to_a_file_is_plain_text_within_80_columns(self) -> None:
        text = self.show(io.StringIO())
        assert_that(max(map(len, text.splitlines())), less_than(81))
        assert_that(text.replace("\n", "").isprintable())
        assert_that(text, is_not(contains_string("flip1 killed ...")))
        lines = text.splitlines()
        at = lines.index("1. kill -9 flip1")
        row = [" ".join(line.split()) for line in lines[at:]]
        assert_that("flip flip1 flip2" in row)
        assert_that("flip1 killed 192.168.0.1, 192.168.0.2 x (arbiter)" in row)
        assert_that("2.25 s flip alive a: done" in row)
        assert_that(lines[-3], equal_to("All steps passed in 20 s"))

    def test_terminal_shows_a_running_timer_and_then_erases_it(self) -> None:
        text = self.show(Terminal())
        assert_that(text, contains_string("\r   flip1 killed ... 1.6 s\x1b[K\r\x1b[K"))

    def test_dumb_terminal_gets_the_same_output_as_a_file(self) -> None:
        os.environ["TERM"] = "dumb"
        assert_that(self.show(Terminal()), equal_to(self.show(io.StringIO())))

    def test_interruption_is_reported_as_neither_success_nor_failure(self) -> None:
        file = io.StringIO()
        Screen(file).end(DemoOutcome(status=130))
        assert_that(file.getvalue(), equal_to("\nInterrupted: all demo processes were stopped.\n"))


class RunTests(SynchronousTestCase):
    """``flip demo`` with a fake session."""

    def setUp(self) -> None:
        self.patch(sys, "stdout", io.StringIO())
        self.patch(sys, "stderr", io.StringIO())
        self.kept: list[bool] = []

    def run_demo(self, outcome: DemoOutcome, *options: str) -> int:
        def perform(screen: Any, *, keep: bool) -> DemoOutcome:
            screen.step("A step", "Some text.")
            self.kept.append(keep)
            return outcome

        patch_source(self, session, "perform", perform)
        parser = argparse.ArgumentParser()
        demo.add(parser.add_subparsers())
        args = parser.parse_args(["demo", *options])
        status: int = args.run(args)
        return status

    def output(self) -> tuple[str, str]:
        out, err = sys.stdout, sys.stderr
        assert isinstance(out, io.StringIO)
        assert isinstance(err, io.StringIO)
        return out.getvalue(), err.getvalue()

    def test_success_exits_0_with_nothing_on_stderr(self) -> None:
        assert_that(self.run_demo(DemoOutcome()), equal_to(0))
        out, err = self.output()
        assert_that(out, contains_string("1. A step"))
        assert_that(err, equal_to(""))
        assert_that(self.kept, equal_to([False]))

    def test_failure_exits_1_with_the_error_log_tails_and_directory(self) -> None:
        outcome = DemoOutcome(
            1, "It failed.\nflip must hold a; it says b", {"flip": ["a line"]}, "/tmp/x"
        )
        assert_that(self.run_demo(outcome), equal_to(1))
        out, err = self.output()
        assert_that(out, is_not(contains_string("All steps passed")))
        for words in (
            "It failed.",
            "flip must hold a; it says b",
            "flip's log",
            "a line",
            "/tmp/x",
        ):
            assert_that(err, contains_string(words))

    def test_json_option_prints_only_json(self) -> None:
        assert_that(self.run_demo(DemoOutcome(kept="/tmp/x"), "--json", "--keep"), equal_to(0))
        out, err = self.output()
        answer = json.loads(out)
        assert_that(
            (answer["ok"], answer["error"], answer["directory"]), equal_to((True, None, "/tmp/x"))
        )
        assert_that(err, equal_to(""))
        assert_that(self.kept, equal_to([True]))
