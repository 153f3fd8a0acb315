"""Tests for `flip.process.log_format`, with what passes on its lines."""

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
        self.there, here = os.pipe()
        self.addCleanup(os.close, self.there)
        file = io.TextIOWrapper(os.fdopen(here, "wb"))
        self.addCleanup(file.close)
        self.patch(sys, "stdout", file)
        found = os.fstat(here)
        self.journal = f"{found.st_dev}:{found.st_ino}"
        self.log = Logger("test", observer=publisher)
        self.output = Output(beginner)
        self.begin = lambda: beginner.beginLoggingTo([textFileLogObserver(sys.stdout)])

    def said(self, journal: str) -> list[str]:
        """The lines that arrive of a warning, and of an error with a traceback."""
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
        return os.read(self.there, 65536).decode().splitlines()

    def test_journal(self) -> None:
        """Each line, also of a traceback, has a severity; the journal adds the time itself."""
        warning, *error = self.said(self.journal)
        assert_that(warning, equal_to("<4>a \\ud800 is odd"))
        assert_that({line[:3] for line in error}, equal_to({"<2>"}))
        assert_that(len(error) > 2, equal_to(True))

    def test_no_journal(self) -> None:
        """Who only inherits the variable writes what it always did."""
        assert_that(self.said("1:2")[0], contains_string("[test#warn] a \\ud800 is odd"))

    def test_json(self) -> None:
        """An object a line, whatever is in it."""
        self.output.json = True
        warning, error = map(json.loads, self.said(""))
        assert_that(warning.pop("time") > 1e9, equal_to(True))
        expected = {"level": "warn", "module": "test", "text": "a \ud800 is odd"}
        assert_that(warning, equal_to(expected))
        assert_that(error["text"], contains_string("a bug\nTraceback"))
