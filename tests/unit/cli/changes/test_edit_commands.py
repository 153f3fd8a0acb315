"""Tests for the requests of `flip data`, `flip server` and `flip revert`."""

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
from flip.errors import ControlUnavailable, NoSuchRevision
from tests.unit.cli.case import CommandCase, skip_version_check
from tests.unit.node.reconfiguration.case import with_system

EARLIER = {"key": "old", "servers": {"b": {}}}
FILE = {
    "key": "new",
    "servers": {"a": {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]}},
    "cluster": {"system": {"ip": {"type": "shard", "data": ["x", ["y", "z"]]}}},
}


class EditTests(SynchronousTestCase):
    """The commands, against a fake node that accepts every change."""

    def setUp(self) -> None:
        self.former: Any = None
        self.file: Any = copy.deepcopy(FILE)
        self.concurrent = 0  # changes committed between the dry run and the request
        self.requests: list[Any] = []
        self.dies = False
        skip_version_check(self)
        self.revision = 3
        self.history: dict[int, Any] = {2: EARLIER}
        self.outcome: dict[str, Any] = {"outcome": "decided", "missing": []}
        self.patch(flip.control.client, "request", self.answer)

    def answer(self, path: object, command: str, *, timeout: float = 0, **request: Any) -> Any:
        known: dict[str, Any] = {
            "revision": self.revision,
            "changes": [],
            "moves": [],
            "releases": [],
            "uncertain": [],
            "seen": self.seen,
        }
        if command == "config":
            return known | {
                "file": copy.deepcopy(self.file),
                "former": self.former,
                "key_file": None,
            }
        if command == "revisions" and "number" in request:
            if request["number"] not in self.history:
                raise NoSuchRevision()
            return {"file": copy.deepcopy(self.history[request["number"]])}
        if command == "revisions":
            return [{"number": 2, "time": 1.8e9, "changes": ["b came in", "c left"]}]
        if request["seen"] != self.seen:
            return known | {"outcome": "overtaken"}
        if request.get("dry"):
            if self.concurrent:
                self.concurrent -= 1
                self.file["cluster"]["system"]["ip"]["data"].append(f"o{self.concurrent}")
            return known | {"outcome": "not asked"}
        self.requests.append(request["file"])
        if self.dies:
            raise ControlUnavailable("(it ended just now)")
        return known | self.outcome

    @property
    def seen(self) -> str:
        """Return a token that identifies the committed file."""
        return str(self.file)

    def run_flip(self, *words: str, yes: tuple[str, ...] = ("--yes",)) -> tuple[int, str]:
        """Run a command; return its exit status and combined output."""
        output = StringIO()
        with redirect_stdout(output), redirect_stderr(output):
            status = main([*words, "--socket", "/nowhere", *yes])
        return status, output.getvalue()

    def data(self, *words: str) -> Any:
        """Run `flip data` and return the data that it requests."""
        assert_that(self.run_flip("data", *words)[0], equal_to(0))
        return self.requests[-1]["cluster"]["system"]["ip"]["data"]

    def test_revert_neither_enables_nor_disables(self) -> None:
        disabled = with_system(FILE, disabled=True)
        enabled = with_system(FILE, disabled=False)
        for former, self.file in ((FILE, disabled), (enabled, disabled), (disabled, FILE)):
            self.former = former
            assert_that(self.run_flip("revert")[0], equal_to(2))
            self.former = with_system(former, delay=70)
            assert_that(self.run_flip("revert")[1], contains_string("ip stays"))
            assert_that(self.requests.pop(), equal_to(with_system(self.file, delay=70)))

    def test_revert_of_a_flag_names_the_revision_before_the_last_other_change(self) -> None:
        self.former = with_system(FILE, disabled=True)
        self.revision = 6
        self.history = {
            1: with_system(FILE, delay=70),
            2: with_system(self.former, delay=70),
            3: self.former | {"key": "old"},
            4: FILE,
            5: self.former,
        }
        status, printed = self.run_flip("revert")
        assert_that((status, self.requests), equal_to((2, [])))
        assert_that(printed, contains_string("'flip revert 2'"))

    def test_revert_names_no_revision_beyond_a_gap_in_the_history(self) -> None:
        """That one could undo several changes."""
        self.former = with_system(FILE, disabled=True)
        self.history = {1: with_system(FILE, delay=70)}
        status, printed = self.run_flip("revert")
        assert_that(status, equal_to(2))
        assert_that(printed, contains_string("'flip config --history'"))

    def test_add_skips_existing_data_and_remove_finds_a_group_by_id(self) -> None:
        assert_that(self.data("add", "ip", "v", "x", "v"), equal_to(["x", ["y", "z"], "v"]))
        assert_that(self.data("remove", "ip", "y", "w"), equal_to(["x"]))

    def test_unknown_system_is_refused_without_a_request(self) -> None:
        status, printed = self.run_flip("data", "add", "pi", "v")
        assert_that(status, equal_to(2))
        assert_that(printed, contains_string('there is no system "pi"; available: ip'))
        assert_that(self.requests, has_length(0))

    def test_servers_are_added_and_removed_but_not_redefined(self) -> None:
        new = ("server", "add", "b", "10.0.0.2", "--systems", "ip")
        assert_that(self.run_flip(*new)[0], equal_to(0))
        expected = {"ip": "10.0.0.2", "port": 2200, "systems": ["ip"]}
        assert_that(self.requests[-1]["servers"]["b"], equal_to(expected))
        assert_that(self.run_flip("server", "add", "a", "10.0.0.2")[0], equal_to(2))
        assert_that(self.run_flip("server", "remove", "a")[0], equal_to(0))
        assert_that(self.requests[-1]["servers"], equal_to({}))

    def test_removed_server_is_dropped_from_order(self) -> None:
        system = self.file["cluster"]["system"]["ip"]
        self.file["servers"]["b"] = {"ip": "10.0.0.2", "systems": ["ip"]}
        for order, left in ((["b", "a"], ["a"]), (["b"], None)):
            system["order"] = order
            self.run_flip("server", "remove", "b")
            assert_that(self.requests[-1]["cluster"]["system"]["ip"].get("order"), equal_to(left))

    def test_removing_an_unknown_name_is_reported_but_succeeds(self) -> None:
        status, printed = self.run_flip("server", "remove", "b")
        assert_that(status, equal_to(0))
        assert_that(printed, contains_string('there is no server "b"; available: a'))
        status, printed = self.run_flip("data", "remove", "ip", "z")
        assert_that(printed, contains_string('there is no data point of ip "z"'))

    def test_edit_is_retried_after_a_concurrent_change_but_revert_is_not(self) -> None:
        self.concurrent = 2
        assert_that(self.data("add", "ip", "v"), equal_to(["x", ["y", "z"], "o1", "o0", "v"]))
        assert_that(self.requests, has_length(1))
        self.concurrent, self.former = 1, {"key": "new", "servers": {}}
        status, printed = self.run_flip("revert")  # a retry would undo the concurrent change
        assert_that(status, equal_to(4))
        assert_that(printed, contains_string("conflict with a concurrent change"))

    def test_retried_edit_prints_only_the_final_json_result(self) -> None:
        self.concurrent = 1
        status, printed = self.run_flip("data", "add", "ip", "v", yes=("--yes", "--json"))
        assert_that((status, json.loads(printed)["outcome"]), equal_to((0, "decided")))

    def test_confirm_down_is_suggested_only_for_silent_nodes(self) -> None:
        self.outcome = {
            "outcome": "unchanged",
            "missing": ["b", "c", "d"],
            "complaints": {"b": "its disk is full"},
            "without_vote": ["c"],
        }
        status, printed = self.run_flip("data", "add", "ip", "v")
        assert_that(status, equal_to(1))
        for text in ("b: its disk is full", "c: its state directory is new", "-down d'"):
            assert_that(printed, contains_string(text))

    def test_node_that_dies_mid_request_gives_status_3_and_advice(self) -> None:
        """The change may have been committed."""
        self.dies, self.former = True, {"key": "new", "servers": {}}
        status, printed = self.run_flip("data", "add", "ip", "v")
        assert_that(status, equal_to(3))
        assert_that(printed, contains_string("same command again, on this node or another"))
        status, printed = self.run_flip("revert")  # a repeated revert would undo itself
        assert_that(printed, contains_string("Check 'flip config --history'"))

    def test_revert_requests_the_previous_file_if_there_is_one(self) -> None:
        assert_that(self.run_flip("revert")[0], equal_to(2))
        self.former = {"key": "new", "servers": {}}
        assert_that(self.run_flip("revert")[0], equal_to(0))
        assert_that(self.requests, equal_to([self.former]))

    def test_revert_to_a_revision_keeps_the_current_key(self) -> None:
        """The earlier key may have leaked."""
        status, printed = self.run_flip("revert", "2")
        assert_that(status, equal_to(0))
        assert_that(printed, contains_string("The cluster key is not reverted"))
        assert_that(self.requests, equal_to([{"key": "new", "servers": {"b": {}}}]))

    def test_revisions_can_be_listed_and_printed(self) -> None:
        status, printed = self.run_flip("config", "--history", yes=())
        assert_that(status, equal_to(0))
        assert_that(
            printed,
            matches_regexp(r"^   2  \d{4}-\d\d-\d\d \d\d:\d\d:\d\d  b came in\n {27}c left\n$"),
        )
        status, printed = self.run_flip("config", "--revision", "2", yes=())
        assert_that(json.loads(printed), equal_to(EARLIER))


class ApplyTests(CommandCase):
    """A fake node, and a changed file in which its ID is "flip"."""

    def setUp(self) -> None:
        super().setUp()
        self.requests: list[tuple[str, Any]] = []
        self.patch(flip.control.client, "request", self.answer)
        self.description["control"] = "/nowhere/{id}"

    def answer(self, path: Path, command: str, **request: Any) -> Any:
        self.requests.append((str(path), request))
        return {
            "changes": ["quorum: changed"],
            "moves": [],
            "releases": [],
            "uncertain": [],
            "revision": 4,
            "outcome": "not asked",
        }

    def test_diff_sends_the_file_as_a_dry_run_to_the_selected_node(self) -> None:
        file = self.write()
        for words, node in (
            ((file,), "/nowhere/flip"),
            (("-c", file), "/nowhere/flip"),
            ((file, "--id", "flip1"), "/nowhere/flip1"),
            ((file, "--socket", "/here"), "/here"),
        ):
            self.requests.clear()
            assert_that(self.flip("diff", *words), equal_to(0))
            ((path, request),) = self.requests
            assert_that((path, request["dry"]), equal_to((node, True)))
            assert_that(request["file"], equal_to(self.description))
        assert_that(self.out.getvalue(), contains_string("quorum: changed\n"))

    def test_missing_or_invalid_file_is_refused_without_a_request(self) -> None:
        assert_that(self.flip("apply"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("flip apply changed.json"))
        self.description["quorum"] = 9
        assert_that(self.flip("apply", self.write()), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("quorum: expected at most 3"))
        assert_that(self.requests, equal_to([]))
