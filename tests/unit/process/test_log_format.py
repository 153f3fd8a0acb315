"""Tests for `flip.process.output`, through the real log output."""

from __future__ import annotations

import io
import json
import os
import sys
import warnings
from types import SimpleNamespace
from typing import Any

from hamcrest import assert_that, contains_string, equal_to
from twisted.logger import LogBeginner, Logger, LogPublisher, textFileLogObserver
from twisted.trial.unittest import SynchronousTestCase

from flip.process.output import Output


class LinesTests(SynchronousTestCase):
    """A node whose standard output is a pipe."""

    def setUp(self) -> None:
        publisher = LogPublisher()
        stdio: Any = SimpleNamespace(stdout=io.StringIO(), stderr=io.StringIO())
        beginner = LogBeginner(publisher, io.StringIO(), stdio, warnings)
        self.patch(warnings, "showwarning", warnings.showwarning)
        self.read_end, write_end = os.pipe()
        self.addCleanup(os.close, self.read_end)
        file = io.TextIOWrapper(os.fdopen(write_end, "wb"))
        self.addCleanup(file.close)
        self.patch(sys, "stdout", file)
        found = os.fstat(write_end)
        self.journal = f"{found.st_dev}:{found.st_ino}"
        self.log = Logger("test", observer=publisher)
        self.output = Output(beginner)
        self.begin = lambda: beginner.beginLoggingTo([textFileLogObserver(sys.stdout)])

    def logged_lines(self, journal: str) -> list[str]:
        """Log a warning and a failure with a traceback, and return the output lines."""
        self.patch(os, "environ", {"JOURNAL_STREAM": journal})
        self.output.intercept()
        self.begin()
        self.output.start()
        self.log.warn("{what} is odd", what="a \ud800")
        try:
            raise ZeroDivisionError
        except ZeroDivisionError:
            self.log.failure("a bug")
        self.output.finish()
        return os.read(self.read_end, 65536).decode().splitlines()

    def test_every_journald_line_has_a_severity_and_no_timestamp(self) -> None:
        warning, *error = self.logged_lines(self.journal)
        assert_that(warning, equal_to("<4>a \\ud800 is odd"))
        assert_that({line[:3] for line in error}, equal_to({"<2>"}))
        assert_that(len(error) > 2, equal_to(True))

    def test_inherited_journal_stream_variable_keeps_the_plain_format(self) -> None:
        assert_that(self.logged_lines("1:2")[0], contains_string("[test#warn] a \\ud800 is odd"))

    def test_json_format_writes_one_object_per_line(self) -> None:
        self.output.json = True
        warning, error = map(json.loads, self.logged_lines(""))
        assert_that(warning.pop("time") > 1e9, equal_to(True))
        expected = {"level": "warn", "module": "test", "text": "a \ud800 is odd"}
        assert_that(warning, equal_to(expected))
        assert_that(error["text"], contains_string("a bug\nTraceback"))
