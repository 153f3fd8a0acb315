"""Tests for `flip key`: what it asks a node for, and what it says."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, not_

import flip.control.client
from tests.cli.case import CommandCase

FILE = {"key": "old", "servers": {}, "cluster": {}}


class KeyTests(CommandCase):
    """A node that says yes to everything."""

    def setUp(self) -> None:
        super().setUp()
        self.away: tuple[str, ...] = ()
        self.orders: list[tuple[str, dict[str, Any]]] = []
        self.patch(flip.control.client, "request", self.answer)

    def answer(self, path: object, command: str, *, timeout: float = 0, **request: Any) -> Any:
        """What the node says."""
        if command == "config":
            return {"revision": 3, "file": FILE, "former": None, "seen": "that file"}
        outcome = "not asked"
        if request.get("dry") and command == "apply":
            assert_that(request["seen"], equal_to("that file"))  # another one would be undone
        if not request.get("dry"):
            outcome = "decided"
            self.orders.append((command, request))
        return {"changes": [], "moves": [], "revision": 4, "outcome": outcome, "away": self.away}

    def key(self, *words: str) -> tuple[int, str]:
        """The exit status, and all that is printed so far."""
        status = self.flip("key", *words, "--socket", "/nowhere", "--yes")
        return status, self.out.getvalue() + self.err.getvalue()

    def test_rotate(self) -> None:
        """A new key each time; all else of the file stays."""
        for _ in range(2):
            status, said = self.key("--rotate")
            assert_that(status, equal_to(0))
            assert_that(said, contains_string("flip key --drop"))
        files = [request["file"] for _, request in self.orders]
        assert_that({file["key"] for file in files} | {"old"}, has_length(3))
        assert_that([file | {"key": "old"} for file in files], equal_to([FILE, FILE]))

    def test_drop(self) -> None:
        """The old key ends; not while somebody is away who may know no other, unless forced."""
        assert_that(self.key("--drop")[0], equal_to(0))
        assert_that(self.orders, has_length(1))
        self.away, self.orders = ("web3",), []
        status, said = self.key("--drop")
        assert_that((status, self.orders), equal_to((1, [])))
        assert_that(said, contains_string("web3 may have only the previous key"))
        assert_that(self.key("--drop", "--force")[0], equal_to(0))
        assert_that(self.orders, not_(empty()))
