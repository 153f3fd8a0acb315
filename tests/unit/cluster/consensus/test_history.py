"""Tests for `flip.cluster.consensus.history`: the stored earlier revisions."""

from __future__ import annotations

import copy
import stat
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, equal_to, has_entries, has_length
from twisted.internet.defer import Deferred, execute
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.consensus import history
from flip.cluster.consensus.history import MOST, RevisionHistory
from flip.cluster.consensus.revision import Revision, encode
from flip.errors import NoSuchRevision

FILE = {
    "key": ["secret one"],
    "servers": {"a": {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]}},
    "cluster": {"system": {"ip": {"type": "shard", "data": ["x", ["y", "z"]], "config": {}}}},
}


class HistoryTests(SynchronousTestCase):
    """The history directory does not exist initially."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.history = RevisionHistory(self.directory, execute)
        self.file: Any = copy.deepcopy(FILE)

    def keep(self, number: int, **members: str) -> None:
        self.history.keep(number, encode(Revision(number, self.file, members or {"a": "disk"})))

    def numbers(self) -> list[int]:
        entries = self.successResultOf(self.history.answer({}))
        return [one["number"] for one in entries]

    def test_missing_or_damaged_revision_has_no_data_lists(self) -> None:
        self.keep(1)
        (self.directory / "1.json").write_text("{")
        for number in (1, 2):
            assert_that(self.successResultOf(self.history.data_lists(number)), equal_to({}))

    def test_each_revision_lists_its_changes_without_secrets(self) -> None:
        self.keep(1)
        self.file["key"] = ["secret two"]
        self.file["gossip_interval"] = 500
        self.file["ping_timeout"] = 500
        self.file["servers"]["b"] = {"ip": "10.0.0.2", "port": 2200}
        system = self.file["cluster"]["system"]["ip"]
        system["data"] = ["v", "x"]
        system["config"] = {"password": "secret three"}
        self.keep(2)
        self.keep(3, a="disk", b="disk")
        self.keep(5, b="another")
        entries = self.successResultOf(self.history.answer({}))
        assert_that(
            [one["changes"] for one in entries],
            equal_to(
                [
                    ["oldest revision stored on this node"],
                    [
                        "gossip_interval: (not set) -> 500",
                        "key: changed (value hidden)",
                        "ping_timeout: 1500 -> 500",
                        "servers: b added",
                        'servers.b.ip: (not set) -> "10.0.0.2"',
                        "servers.b.port: (not set) -> 2200",
                        "servers.b.systems: (not set) -> []",
                        "cluster.system.ip.config.password: (not set) -> (hidden)",
                        "cluster.system.ip.data: v added",
                        "cluster.system.ip.data: y removed",
                    ],
                    ["b joined"],
                    ["b joined", "a left"],
                ]
            ),
        )

    def test_rebalancing_for_a_new_node_is_listed_as_a_change(self) -> None:
        members = {"a": "disk", "b": "disk"}
        for number, newcomers in ((1, ("b",)), (2, ())):
            revision = Revision(number, self.file, members, newcomers=newcomers)
            self.history.keep(number, encode(revision))
        entries = self.successResultOf(self.history.answer({}))
        assert_that(entries[1]["changes"], equal_to(["b received its share of the data points"]))

    def test_stored_revision_is_private_and_retrievable_by_number(self) -> None:
        """The error for any other number lists the stored revisions."""
        self.keep(7)
        answer = self.successResultOf(self.history.answer({"number": 7}))
        assert_that(answer, has_entries(file=FILE))
        assert_that(stat.S_IMODE((self.directory / "7.json").stat().st_mode), equal_to(0o600))
        refusal = self.failureResultOf(self.history.answer({"number": 8}), NoSuchRevision)
        assert_that(str(refusal.value), contains_string("Requested: 8; stored here: 7."))

    def test_history_is_limited_in_count_and_size_but_keeps_the_latest(self) -> None:
        for number in range(1, MOST + 3):
            self.keep(number)
        assert_that(self.numbers(), equal_to([*range(3, MOST + 3)]))
        self.patch(history, "ROOM", 2.5 * (self.directory / "9.json").stat().st_size)
        self.keep(100)
        assert_that(self.numbers(), equal_to([MOST + 2, 100]))
        self.patch(history, "ROOM", 1)
        self.keep(101)
        assert_that(self.numbers(), equal_to([101]))

    def test_writes_are_serialized(self) -> None:
        """Concurrent writes would prune the same files, and one would report a full disk."""
        begun: list[Deferred[None]] = []

        def run_in_thread(*work: object) -> Deferred[None]:
            begun.append(Deferred())
            return begun[-1]

        slow = RevisionHistory(self.directory, run_in_thread)
        slow.keep(1, b"")
        slow.keep(2, b"")
        assert_that(begun, has_length(1))
        begun[0].callback(None)
        assert_that(begun, has_length(2))

    def test_unwritable_or_corrupt_revisions_are_skipped(self) -> None:
        self.directory.write_text("no directory")
        self.keep(1)
        assert_that(self.numbers(), equal_to([]))
        self.directory.unlink()
        self.keep(2)
        self.keep(3)
        (self.directory / "2.json").write_text("{")
        (self.directory / "notes.json").write_text("{}")
        assert_that(self.numbers(), equal_to([3]))
