"""Tests for `flip data`, `flip server` and `flip revert`: what they ask a node for."""

from __future__ import annotations

import copy
import json
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, has_length, matches_regexp
from twisted.trial.unittest import SynchronousTestCase

import flip.control.client
from flip.cli import main
from flip.errors import ControlUnavailable
from tests.cli.case import CommandCase

EARLIER = {"key": "old", "servers": {"b": {}}}
FILE = {
    "key": "new",
    "servers": {"a": {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]}},
    "cluster": {"system": {"ip": {"type": "shard", "data": ["x", ["y", "z"]]}}},
}


class AmendTests(SynchronousTestCase):
    """A node that says yes to everything."""

    def setUp(self) -> None:
        self.former: Any = None
        self.file: Any = copy.deepcopy(FILE)
        self.overtaking = 0  # how many changes of others come between a look and a change
        self.asked: list[Any] = []
        self.dies = False
        self.outcome: dict[str, Any] = {"outcome": "decided", "missing": []}
        self.patch(flip.control.client, "request", self.answer)

    def answer(self, path: object, command: str, *, timeout: float = 0, **request: Any) -> Any:
        known: dict[str, Any] = {"revision": 3, "changes": [], "moves": [], "seen": self.seen}
        if command == "config":
            return known | {"file": copy.deepcopy(self.file), "former": self.former}
        if command == "revisions" and "number" in request:
            return {"file": copy.deepcopy(EARLIER)}
        if command == "revisions":
            return [{"number": 2, "time": 1.8e9, "changes": ["b came in", "c left"]}]
        if request["seen"] != self.seen:
            return known | {"outcome": "overtaken"}
        if request.get("dry"):
            if self.overtaking:
                self.overtaking -= 1
                self.file["cluster"]["system"]["ip"]["data"].append(f"o{self.overtaking}")
            return known | {"outcome": "not asked"}
        self.asked.append(request["file"])
        if self.dies:
            raise ControlUnavailable("(it ended just now)")
        return known | self.outcome

    @property
    def seen(self) -> str:
        """Names the file in force."""
        return str(self.file)

    def run_flip(self, *words: str, yes: tuple[str, ...] = ("--yes",)) -> tuple[int, str]:
        """The exit status, and all that is printed."""
        output = StringIO()
        with redirect_stdout(output), redirect_stderr(output):
            status = main([*words, "--socket", "/nowhere", *yes])
        return status, output.getvalue()

    def data(self, *words: str) -> Any:
        """The data after a change."""
        assert_that(self.run_flip("data", *words)[0], equal_to(0))
        return self.asked[-1]["cluster"]["system"]["ip"]["data"]

    def test_data(self) -> None:
        """What is there already stays as it is; a group goes by its first member."""
        assert_that(self.data("add", "ip", "v", "x", "v"), equal_to(["x", ["y", "z"], "v"]))
        assert_that(self.data("remove", "ip", "y", "w"), equal_to(["x"]))

    def test_unknown_system(self) -> None:
        """Nothing is asked for."""
        status, said = self.run_flip("data", "add", "pi", "v")
        assert_that(status, equal_to(2))
        assert_that(said, contains_string('there is no system "pi"; available: ip'))
        assert_that(self.asked, has_length(0))

    def test_server(self) -> None:
        """One more, and one less; another one of the same name is refused."""
        new = ("server", "add", "b", "10.0.0.2", "--systems", "ip")
        assert_that(self.run_flip(*new)[0], equal_to(0))
        expected = {"ip": "10.0.0.2", "port": 2200, "systems": ["ip"]}
        assert_that(self.asked[-1]["servers"]["b"], equal_to(expected))
        assert_that(self.run_flip("server", "add", "a", "10.0.0.2")[0], equal_to(2))
        assert_that(self.run_flip("server", "remove", "a")[0], equal_to(0))
        assert_that(self.asked[-1]["servers"], equal_to({}))

    def test_order(self) -> None:
        """A removed server leaves every order."""
        system = self.file["cluster"]["system"]["ip"]
        self.file["servers"]["b"] = {"ip": "10.0.0.2", "systems": ["ip"]}
        for order, left in ((["b", "a"], ["a"]), (["b"], None)):
            system["order"] = order
            self.run_flip("server", "remove", "b")
            assert_that(self.asked[-1]["cluster"]["system"]["ip"].get("order"), equal_to(left))

    def test_slip(self) -> None:
        """To take away what is not there is no error, but it is said."""
        status, said = self.run_flip("server", "remove", "b")
        assert_that(status, equal_to(0))
        assert_that(said, contains_string('there is no server "b"; available: a'))
        status, said = self.run_flip("data", "remove", "ip", "z")
        assert_that(said, contains_string('there is no data point of ip "z"'))

    def test_overtaken(self) -> None:
        """What somebody else changes meanwhile stays: the change is made of that again."""
        self.overtaking = 2
        assert_that(self.data("add", "ip", "v"), equal_to(["x", ["y", "z"], "o1", "o0", "v"]))
        assert_that(self.asked, has_length(1))
        self.overtaking, self.former = 1, {"key": "new", "servers": {}}
        status, said = self.run_flip("revert")  # that would undo what the other one did
        assert_that(status, equal_to(4))
        assert_that(said, contains_string("conflict with a concurrent change"))

    def test_one_answer(self) -> None:
        """Of a try that is made again nobody reads that nothing was done."""
        self.overtaking = 1
        status, said = self.run_flip("data", "add", "ip", "v", yes=("--yes", "--json"))
        assert_that((status, json.loads(said)["outcome"]), equal_to((0, "decided")))

    def test_missing(self) -> None:
        """Only who says nothing may be off for good."""
        self.outcome = {
            "outcome": "unchanged",
            "missing": ["b", "c", "d"],
            "complaints": {"b": "its disk is full"},
            "without_vote": ["c"],
        }
        status, said = self.run_flip("data", "add", "ip", "v")
        assert_that(status, equal_to(1))
        for text in ("b: its disk is full", "c: its state directory is new", "-down d'"):
            assert_that(said, contains_string(text))

    def test_dead(self) -> None:
        """A node that ends in the middle may have had it decided: that can be asked elsewhere."""
        self.dies, self.former = True, {"key": "new", "servers": {}}
        status, said = self.run_flip("data", "add", "ip", "v")
        assert_that(status, equal_to(3))
        assert_that(said, contains_string("same command again, on this node or another"))
        status, said = self.run_flip("revert")  # the same again would undo it
        assert_that(said, contains_string("Check 'flip config --history'"))

    def test_revert(self) -> None:
        """The file before is asked for; without one that is said."""
        assert_that(self.run_flip("revert")[0], equal_to(2))
        self.former = {"key": "new", "servers": {}}
        assert_that(self.run_flip("revert")[0], equal_to(0))
        assert_that(self.asked, equal_to([self.former]))

    def test_revert_to(self) -> None:
        """An earlier one comes back without its key, which may have leaked."""
        status, said = self.run_flip("revert", "2")
        assert_that(status, equal_to(0))
        assert_that(said, contains_string("The cluster key is not reverted"))
        assert_that(self.asked, equal_to([{"key": "new", "servers": {"b": {}}}]))

    def test_history(self) -> None:
        """Revisions are listed, and each can be seen."""
        status, said = self.run_flip("config", "--history", yes=())
        assert_that(status, equal_to(0))
        assert_that(
            said, matches_regexp(r"^   2  \d{4}-\d\d-\d\d \d\d:\d\d:\d\d  b came in, c left\n$")
        )
        status, said = self.run_flip("config", "--revision", "2", yes=())
        assert_that(json.loads(said), equal_to(EARLIER))


class ApplyTests(CommandCase):
    """A node, and a changed file in which it is called "flip"."""

    def setUp(self) -> None:
        super().setUp()
        self.asked: list[tuple[str, Any]] = []
        self.patch(flip.control.client, "request", self.answer)
        self.description["control"] = "/nowhere/{id}"

    def answer(self, path: Path, command: str, **request: Any) -> Any:
        self.asked.append((str(path), request))
        return {"changes": ["quorum: changed"], "moves": [], "revision": 4, "outcome": "not asked"}

    def test_file(self) -> None:
        """It is named with or without -c, which else says where the node is."""
        file = self.write()
        for words, node in (
            ((file,), "/nowhere/flip"),
            (("-c", file), "/nowhere/flip"),
            ((file, "--id", "flip1"), "/nowhere/flip1"),
            ((file, "--socket", "/here"), "/here"),
        ):
            self.asked.clear()
            assert_that(self.flip("diff", *words), equal_to(0))
            ((path, request),) = self.asked
            assert_that((path, request["dry"]), equal_to((node, True)))
            assert_that(request["file"], equal_to(self.description))
        assert_that(self.out.getvalue(), contains_string("quorum: changed\n"))

    def test_bad(self) -> None:
        """What cannot be used is not asked for; nor is nothing."""
        assert_that(self.flip("apply"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("flip apply changed.json"))
        self.description["quorum"] = 9
        assert_that(self.flip("apply", self.write()), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("quorum: expected at most 3"))
        assert_that(self.asked, equal_to([]))
