"""Tests for `grant_store`: the state that is durable before it is acknowledged."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, none
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.grant_store import STUCK, Grant, GrantStore
from flip.cluster.wire.messages import INCARNATIONS, ClaimNumber

A, B, C = (("ip", datum) for datum in "abc")
FIRST = Grant("flip1", ClaimNumber(1_700_000_000_000, 1), 5000)
SECOND = Grant("flip2", ClaimNumber(INCARNATIONS - 1, INCARNATIONS - 1), 86_400_000)


class BreakableDirectory(StateDirectory):
    """A real directory whose writes can fail, before or after they take effect.

    :ivar writes: the number of attempted writes.
    """

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.writes = 0
        self.full = self.fails_after_writing = False

    def save(self, content: bytes) -> None:
        self.writes += 1
        if self.full:
            raise OSError("No space left on device")
        super().save(content)
        if self.fails_after_writing:
            raise OSError("Input/output error")


class GrantStoreTestCase(SynchronousTestCase):
    """A grant store whose writes the test can delay.

    :ivar pending_writes: calling one completes that write.
    """

    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.now = 1000.0
        self.slow = False
        self.pending_writes: list[Callable[[], None]] = []
        self.reports: list[str] = []
        self.disk = BreakableDirectory(self.directory)
        self.disk.lock()
        self.addCleanup(self.disk.unlock)
        self.store = self.open()

    def open(self) -> GrantStore:
        """Open the grant store as the next process would."""
        store = GrantStore(
            self.disk, lambda: self.now, self.run_in_thread, *[self.reports.append] * 2
        )
        store.open()
        return store

    def run_in_thread(self, work: Callable[[], None]) -> Deferred[None]:
        if not self.slow:
            return maybeDeferred(work)
        ended: Deferred[None] = Deferred()

        def end() -> None:
            maybeDeferred(work).chainDeferred(ended)

        self.pending_writes.append(end)
        return ended

    def grant(self, *points: tuple[str, str], to: Grant = FIRST) -> bool:
        """Grant data points without a disk delay, and return whether the write succeeded."""
        return self.successResultOf(self.store.grant(dict.fromkeys(points, to)))


class FileTests(GrantStoreTestCase):
    """The state that the next process finds."""

    def test_new_store_is_empty_and_reports_nothing(self) -> None:
        assert_that([self.store.voter, self.store.drained], equal_to([None, set()]))
        assert_that([self.store.grants, self.reports], equal_to([{}, []]))

    def test_grants_voter_and_drains_survive_a_restart(self) -> None:
        self.store.voter = "flip"
        self.store.drained.add("ip")
        assert_that(self.grant(A, B), equal_to(True))
        assert_that(self.grant(A, to=SECOND), equal_to(True))
        reopened = self.open()
        assert_that(reopened.grants, equal_to({A: SECOND, B: FIRST}))
        assert_that([reopened.voter, reopened.drained], equal_to(["flip", {"ip"}]))

    def test_revocation_is_written_lazily_and_at_the_latest_on_close(self) -> None:
        self.grant(A, B, C)
        self.store.revoke([A])
        assert_that(self.disk.writes, equal_to(1))
        assert_that(self.open().grants.keys(), equal_to({A, B, C}))
        self.store.write_pending()
        assert_that(self.open().grants.keys(), equal_to({B, C}))
        self.store.revoke([B])
        self.store.close()
        assert_that(self.open().grants.keys(), equal_to({C}))

    def test_lowered_lease_is_written_lazily(self) -> None:
        self.grant(A, B)
        self.store.shorten([A], 1000)
        assert_that(self.open().grants[A], equal_to(FIRST))
        self.store.write_pending()
        lowered = Grant(FIRST.node, FIRST.number, 1000)
        assert_that(self.open().grants, equal_to({A: lowered, B: FIRST}))

    def test_unchanged_store_is_not_rewritten(self) -> None:
        self.grant(A)
        self.store.revoke([B])
        self.store.write_pending()
        self.store.close()
        assert_that(self.disk.writes, equal_to(1))

    def test_file_is_readable_only_by_its_owner(self) -> None:
        self.grant(A)
        (file,) = self.directory.glob("register*")
        assert_that(oct(file.stat().st_mode & 0o777), equal_to("0o600"))

    def test_damaged_file_is_set_aside_and_reported(self) -> None:
        for damage in (b"", b"{", b"[]", b'{"grants": [["ip", "a"]]}', b'{"voter": "\xff"}'):
            (self.directory / "register.json").write_bytes(damage)
            reopened = self.open()
            assert_that([reopened.voter, reopened.grants], equal_to([None, {}]))
            assert_that(self.reports.pop(), contains_string("damaged"))
            (aside,) = self.directory.glob("*.unreadable-*")
            assert_that(aside.read_bytes(), equal_to(damage))

    def test_checksum_detects_a_changed_character(self) -> None:
        """The file still parses, but a grant would name the wrong node."""
        self.store.voter = "flip"
        self.grant(A)
        path = self.directory / "register.json"
        content = path.read_bytes()
        path.write_bytes(content.replace(b"flip1", b"flip2", 1))
        reopened = self.open()
        assert_that([reopened.voter, reopened.grants], equal_to([None, {}]))
        assert_that(self.reports.pop(), contains_string("checksum mismatch"))

    def test_released_format_without_a_checksum_is_read(self) -> None:
        (self.directory / "register.json").write_bytes(
            b'{"voter":"flip","drained":["ip"],"grants":[["ip","a",{"node":"b","number":[1,2],'
            b'"lease":3000}]]}'
        )
        reopened = self.open()
        assert_that(
            [reopened.voter, reopened.drained, len(reopened.grants)], equal_to(["flip", {"ip"}, 1])
        )

    def test_damaged_file_that_cannot_be_moved_does_not_prevent_startup(self) -> None:
        (self.directory / "register.json").write_bytes(b"{")

        def refuse(mark: str) -> str:
            raise OSError("Read-only file system")

        self.patch(self.disk, "reject", refuse)
        assert_that(self.open().grants, empty())
        assert_that(self.reports.pop(), contains_string("Read-only file system"))

    def test_unknown_fields_of_a_newer_version_are_ignored(self) -> None:
        self.grant(A)
        path = self.directory / "register.json"
        path.write_text(json.dumps(json.loads(path.read_text()) | {"newer": 1}))
        assert_that(self.open().grants, equal_to({A: FIRST}))

    def test_open_syncs_the_directory(self) -> None:
        """The last write of a killed process may be visible but not yet durable."""
        self.grant(A)
        synced: list[str] = []
        self.patch(os, "fsync", lambda fd: synced.append(os.readlink(f"/dev/fd/{fd}")))
        self.open()
        assert_that(synced, equal_to([str(self.directory.resolve())]))

    def test_grant_syncs_the_file_and_then_the_directory(self) -> None:
        synced: list[str] = []
        self.patch(os, "fsync", lambda fd: synced.append(os.readlink(f"/dev/fd/{fd}")))
        self.grant(A)
        directory = self.directory.resolve()
        assert_that(synced, equal_to([str(directory / ".register.json.new"), str(directory)]))

    def test_unlocked_directory_is_neither_read_nor_written(self) -> None:
        self.grant(A)
        self.disk.unlock()
        self.store = self.open()
        assert_that(self.store.grants, empty())
        assert_that(self.grant(B), equal_to(False))
        self.disk.lock()
        assert_that(self.open().grants, equal_to({A: FIRST}))


class SlowDiskTests(GrantStoreTestCase):
    """A disk on which a write takes seconds."""

    def setUp(self) -> None:
        super().setUp()
        self.slow = True

    def test_grant_is_acknowledged_only_when_durable(self) -> None:
        granted = self.store.grant({A: FIRST})
        self.assertNoResult(granted)
        assert_that(self.open().grants, empty())
        self.pending_writes.pop()()
        assert_that(self.successResultOf(granted), equal_to(True))
        assert_that(self.open().grants, equal_to({A: FIRST}))

    def test_grants_made_during_a_write_share_the_next_write(self) -> None:
        first, *others = [self.store.grant({("ip", str(n)): FIRST}) for n in range(4)]
        assert_that(self.pending_writes, has_length(1))
        self.pending_writes.pop()()
        assert_that(self.successResultOf(first), equal_to(True))
        for other in others:
            self.assertNoResult(other)
        self.pending_writes.pop()()
        assert_that([self.successResultOf(other) for other in others], equal_to([True] * 3))
        assert_that([self.pending_writes, len(self.open().grants)], equal_to([[], 4]))

    def test_successful_write_includes_the_grants_of_a_failed_one(self) -> None:
        first, second = self.store.grant({A: FIRST}), self.store.grant({B: FIRST})
        self.disk.full = True
        self.pending_writes.pop()()
        assert_that(self.successResultOf(first), equal_to(False))
        self.disk.full = False
        self.pending_writes.pop()()
        assert_that(self.successResultOf(second), equal_to(True))
        assert_that(self.open().grants, equal_to({A: FIRST, B: FIRST}))

    def test_queued_write_resolves_the_uncertain_grants_of_a_failed_one(self) -> None:
        self.store.grant({A: FIRST})
        self.store.grant({B: FIRST})
        self.disk.full = True
        self.pending_writes.pop()()
        assert_that(self.store.doubtful, equal_to({A}))
        self.disk.full = False
        self.pending_writes.pop()()
        assert_that(self.store.doubtful, empty())

    def test_close_is_refused_while_a_write_is_in_progress(self) -> None:
        """A late write could undo what the next process writes."""
        self.store.grant({A: FIRST})
        assert_that(self.store.close(), equal_to(False))
        self.disk.full = True
        self.pending_writes.pop()()
        assert_that([self.store.close(), self.reports], equal_to([True, []]))

    def test_blocked_write_is_reported_until_it_completes(self) -> None:
        self.store.grant({A: FIRST})
        self.now += STUCK - 1
        self.store.write_pending()
        assert_that([self.store.alarm, self.reports], equal_to([None, []]))
        self.now += 1
        self.store.write_pending()
        assert_that(self.reports, equal_to([self.store.alarm]))
        assert_that(self.reports[0], contains_string("10 s"))
        self.pending_writes.pop()()
        assert_that(self.store.alarm, none())


class FailureTests(GrantStoreTestCase):
    """A disk whose writes fail, or have an unknown outcome."""

    def test_unwritten_grant_fails_and_is_uncertain_until_rewritten(self) -> None:
        self.grant(A)
        self.disk.full = True
        assert_that(self.grant(B), equal_to(False))
        assert_that(self.store.doubtful, equal_to({B}))
        assert_that(self.reports, equal_to([self.store.alarm]))
        assert_that(self.reports[0], contains_string("No space left on device"))
        self.store.write_pending()
        assert_that(self.store.doubtful, equal_to({B}))
        self.disk.full = False
        self.store.write_pending()
        assert_that([self.store.doubtful, self.store.error], equal_to([set(), None]))
        assert_that(self.open().grants.keys(), equal_to({A, B}))

    def test_drain_on_a_full_disk_is_written_once_there_is_space(self) -> None:
        self.disk.full = True
        self.store.drained.add("ip")
        assert_that(self.successResultOf(self.store.durable()), equal_to(False))
        self.disk.full = False
        self.store.write_pending()
        assert_that(self.open().drained, equal_to({"ip"}))

    def test_write_with_unknown_outcome_counts_as_failed(self) -> None:
        """The next write resolves the uncertainty."""
        self.disk.fails_after_writing = True
        assert_that(self.grant(A), equal_to(False))
        assert_that(self.open().grants.keys(), equal_to({A}))
        self.disk.fails_after_writing = False
        self.store.revoke([A])
        self.store.write_pending()
        assert_that([self.open().grants, self.store.doubtful], equal_to([{}, set()]))

    def test_failure_to_start_a_thread_fails_the_grant(self) -> None:

        def refuse(work: Callable[[], None]) -> Deferred[None]:
            raise RuntimeError("can't start new thread")

        store = GrantStore(self.disk, lambda: self.now, refuse, *[self.reports.append] * 2)
        store.open()
        for _ in range(2):
            granted = store.grant({A: FIRST})
            assert_that(self.successResultOf(granted), equal_to(False))
        assert_that(self.flushLoggedErrors(RuntimeError), has_length(2))

    def test_partial_file_of_a_killed_process_is_ignored(self) -> None:
        self.grant(A)
        (self.directory / ".register.json.new").write_bytes(b'{"grants": [["ip", "b", {"no')
        assert_that(self.open().grants, equal_to({A: FIRST}))
        assert_that(self.grant(B), equal_to(True))
        assert_that(self.open().grants.keys(), equal_to({A, B}))
