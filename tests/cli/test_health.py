"""Tests for `flip health`."""

from __future__ import annotations

import copy
import socket
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, has_length, matches_regexp, starts_with

import flip.control.client
from flip.errors import RequestRefused
from tests.cli.case import CommandCase
from tests.cli.test_status import MEMBER, STATUS
from tests.matchers import all_of


class HealthTests(CommandCase):
    """One line, and an exit status."""

    def setUp(self) -> None:
        super().setUp()
        self.status: dict[str, Any] = copy.deepcopy(STATUS)
        self.status["members"]["flip2"] = dict(MEMBER)
        self.status["data"] = {"ip": {"points": 2, "unserved": [], "twice": []}}

    def told(self, *words: str, code: int) -> str:
        self.out.truncate(self.out.seek(0))
        assert_that(self.flip("health", *words), equal_to(code), self.out.getvalue())
        assert_that(self.err.getvalue(), equal_to(""))
        assert_that(self.out.getvalue().splitlines(), has_length(1))
        return self.out.getvalue()

    def answered(self, code: int) -> str:
        self.patch(flip.control.client, "request", lambda path, command: self.status)
        return self.told("--socket", "x", code=code)

    def test_well(self) -> None:
        """0, with figures."""
        line = (
            "FLIP OK - healthy: 3 of 3 nodes online, all 2 data points served"
            " | servers=3;;;0;3 unserved=0;;;0;2\n"
        )
        assert_that(self.answered(0), equal_to(line))

    def test_warning(self) -> None:
        """1, as long as all data is served; what is quoted neither ends the line nor the text."""
        self.status["alarms"] = ["a hook said: a|b\nc", "something else"]
        line = self.answered(1)
        text = "FLIP WARNING - a hook said: a/b c (and 1 more: flip status) | servers=3"
        assert_that(line, starts_with(text))

    def test_critical(self) -> None:
        """2, when some is not."""
        self.status["data"]["ip"]["unserved"] = ["192.168.0.1"]
        line = self.answered(2)
        assert_that(line, starts_with("FLIP CRITICAL - ip: no node serves 192.168.0.1. "))
        assert_that(line, contains_string("unserved=1;;;0;2"))

    def test_killed(self) -> None:
        """2, when nobody answers."""
        directory = Path(mkdtemp())  # short, as a socket's path must be
        self.addCleanup(rmtree, directory)
        path = directory / "control"
        for reason in ("does not exist", "the node was killed"):
            line = self.told("--socket", str(path), code=2)
            assert_that(line, all_of(starts_with("FLIP CRITICAL - "), contains_string(reason)))
            with socket.socket(socket.AF_UNIX) as dead:
                if not path.exists():
                    dead.bind(str(path))

    def test_unknown(self) -> None:
        """3, when it cannot be told."""
        expected = "^FLIP UNKNOWN - No node (is running )?on this host"
        assert_that(self.told(code=3), matches_regexp(expected))
        assert_that(self.told("-c", "/nowhere", code=3), starts_with("FLIP UNKNOWN - "))

        def refuse(path: Path, command: str) -> None:
            raise RequestRefused("Not now.")

        self.patch(flip.control.client, "request", refuse)
        assert_that(self.told("--socket", "x", code=3), contains_string("Not now."))

    def test_mistyped(self) -> None:
        """3, too: monitoring would take the 2 of other commands for a critical state."""
        for words in (("--sokcet", "x"), ("--socket",), ("web1",)):
            assert_that(self.flip("health", *words), equal_to(3))
        assert_that(self.err.getvalue(), contains_string("unrecognized arguments: --sokcet"))
        assert_that(self.flip("status", "--sokcet", "x"), equal_to(2))
