"""Tests for the requests and output of `flip key`."""

from __future__ import annotations

import json
from typing import Any

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_length,
    not_,
)

import flip.control.client
from flip.errors import RequestRefused
from tests.unit.cli.case import CommandCase

FILE = {"key": "old", "servers": {}, "cluster": {}}


class KeyTests(CommandCase):
    """The command, against a fake node that accepts every change."""

    def setUp(self) -> None:
        super().setUp()
        self.outcomes: list[str] = []  # of the next requests
        self.away: tuple[str, ...] = ()
        self.requests: list[tuple[str, dict[str, Any]]] = []
        self.patch(flip.control.client, "request", self.answer)

    def answer(self, path: object, command: str, *, timeout: float = 0, **request: Any) -> Any:
        """Return the fake node's answer."""
        if command == "config":
            return {"revision": 3, "file": FILE, "former": None, "seen": "that file"}
        outcome = "not asked"
        if request.get("dry") and command == "apply":
            assert_that(request["seen"], equal_to("that file"))  # or a concurrent change is lost
        if self.outcomes:
            outcome = self.outcomes.pop(0)
        elif not request.get("dry"):
            outcome = "decided"
            self.requests.append((command, request))
        return {
            "changes": [],
            "moves": [],
            "releases": [],
            "uncertain": [],
            "revision": 4,
            "outcome": outcome,
            "away": self.away,
            "seen": "that file",
        }

    def key(self, *words: str) -> tuple[int, str]:
        """Run the command; return its exit status and all output so far."""
        status = self.flip("key", *words, "--socket", "/nowhere", "--yes")
        return status, self.out.getvalue() + self.err.getvalue()

    def test_rotate_changes_only_the_key_and_never_repeats_one(self) -> None:
        for _ in range(2):
            status, output = self.key("--rotate")
            assert_that(status, equal_to(0))
            assert_that(output, contains_string("flip key --drop"))
        files = [request["file"] for _, request in self.requests]
        assert_that({file["key"] for file in files} | {"old"}, has_length(3))
        assert_that([file | {"key": "old"} for file in files], equal_to([FILE, FILE]))

    def test_rotate_retries_after_a_conflict(self) -> None:
        self.outcomes = ["overtaken", "not asked", "overtaken"]
        assert_that((self.key("--rotate")[0], len(self.requests)), equal_to((0, 1)))

    def test_rotate_does_not_retry_after_a_concurrent_rotation(self) -> None:
        def answer(path: object, command: str, **request: Any) -> Any:
            rotated = {} if self.outcomes else {"file": FILE | {"key": "other"}}
            return self.answer(path, command, **request) | rotated

        self.patch(flip.control.client, "request", answer)
        self.outcomes = ["overtaken"]
        assert_that((self.key("--rotate")[0], self.requests), equal_to((4, [])))

    def test_drop_says_if_there_is_no_previous_key(self) -> None:
        self.outcomes = ["in force"]
        status, output = self.key("--drop")
        assert_that(status, equal_to(0))
        assert_that(output, contains_string("no previous key"))

    def test_drop_needs_force_while_a_node_is_offline(self) -> None:
        """An offline node may have only the previous key."""
        assert_that(self.key("--drop")[0], equal_to(0))
        assert_that(self.requests, has_length(1))
        self.away, self.requests = ("web3",), []
        status, output = self.key("--drop")
        assert_that((status, self.requests), equal_to((1, [])))
        assert_that(output, contains_string("web3 may have only the previous key"))
        assert_that(self.key("--drop", "--force")[0], equal_to(0))
        assert_that(self.requests, not_(empty()))

    def test_drop_prints_json_if_a_node_is_offline(self) -> None:
        self.away = ("web3",)
        status, _ = self.key("--drop", "--json")
        assert_that((status, self.requests), equal_to((1, [])))
        refusals = contains_exactly(contains_string("web3"))
        expected = has_entries(outcome="not asked", away=["web3"], refusals=refusals)
        assert_that(json.loads(self.out.getvalue()), expected)

    def test_drop_prints_json_if_the_node_refuses_the_preview(self) -> None:
        def refuse(path: object, command: str, **request: Any) -> Any:
            raise RequestRefused("web3 does not answer")

        self.patch(flip.control.client, "request", refuse)
        status, _ = self.key("--drop", "--json")
        assert_that(status, equal_to(1))
        expected = has_entries(outcome="not asked", refusals=["web3 does not answer"])
        assert_that(json.loads(self.out.getvalue()), expected)
        assert_that(self.err.getvalue(), contains_string("web3 does not answer"))
