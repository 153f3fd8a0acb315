"""Tests for `flip.journal.grant_store`: the state that is durable before it is acknowledged."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, none, starts_with
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.trial.unittest import SynchronousTestCase

from flip.journal.disk import StateDirectory
from flip.journal.grant_store import STUCK, Grant, GrantStore
from flip.wire.messages import INCARNATIONS, ClaimNumber

A, B, C = (("ip", datum) for datum in "abc")
FIRST = Grant("flip1", ClaimNumber(1_700_000_000_000, 1), 5000)
SECOND = Grant("flip2", ClaimNumber(INCARNATIONS - 1, INCARNATIONS - 1), 86_400_000)


class BreakableDirectory(StateDirectory):
    """A real directory, in which a write fails when the test says so: before or after its work.

    :ivar writes: how many were tried.
    """

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.writes = 0
        self.full = self.unsure = False

    def save(self, content: bytes) -> None:
        self.writes += 1
        if self.full:
            raise OSError("No space left on device")
        super().save(content)
        if self.unsure:
            raise OSError("Input/output error")


class RegisterTestCase(SynchronousTestCase):
    """A register whose disk is as slow as the test says.

    :ivar waits: for the disk: each ends when the test calls it.
    """

    def setUp(self) -> None:
        self.directory = Path(self.mktemp())
        self.now = 1000.0
        self.slow = False
        self.waits: list[Callable[[], None]] = []
        self.reports: list[str] = []
        self.disk = BreakableDirectory(self.directory)
        self.disk.lock()
        self.addCleanup(self.disk.unlock)
        self.register = self.open()

    def open(self) -> GrantStore:
        """The register of the next life."""
        register = GrantStore(
            self.disk, lambda: self.now, self.elsewhere, *[self.reports.append] * 2
        )
        register.open()
        return register

    def elsewhere(self, work: Callable[[], None]) -> Deferred[None]:
        if not self.slow:
            return maybeDeferred(work)
        ended: Deferred[None] = Deferred()

        def end() -> None:
            maybeDeferred(work).chainDeferred(ended)

        self.waits.append(end)
        return ended

    def grant(self, *points: tuple[str, str], to: Grant = FIRST) -> bool:
        """Grant something on a disk that answers at once."""
        return self.successResultOf(self.register.grant(dict.fromkeys(points, to)))


class FileTests(RegisterTestCase):
    """What the next life finds."""

    def test_first_life(self) -> None:
        """Nothing, and nothing is wrong with that."""
        assert_that([self.register.voter, self.register.drained], equal_to([None, set()]))
        assert_that([self.register.grants, self.reports], equal_to([{}, []]))

    def test_kept(self) -> None:
        """Grants, whose they are, and what an operator said."""
        self.register.voter = "flip"
        self.register.drained.add("ip")
        assert_that(self.grant(A, B), equal_to(True))
        assert_that(self.grant(A, to=SECOND), equal_to(True))
        heir = self.open()
        assert_that(heir.grants, equal_to({A: SECOND, B: FIRST}))
        assert_that([heir.voter, heir.drained], equal_to(["flip", {"ip"}]))

    def test_revoked(self) -> None:
        """What was taken back is written later, at the latest at the end."""
        self.grant(A, B, C)
        self.register.revoke([A])
        assert_that(self.disk.writes, equal_to(1))
        assert_that(self.open().grants.keys(), equal_to({A, B, C}))
        self.register.tend()
        assert_that(self.open().grants.keys(), equal_to({B, C}))
        self.register.revoke([B])
        self.register.close()
        assert_that(self.open().grants.keys(), equal_to({C}))

    def test_nothing_to_do(self) -> None:
        """Nobody waits for the disk without a reason."""
        self.grant(A)
        self.register.revoke([B])
        self.register.tend()
        self.register.close()
        assert_that(self.disk.writes, equal_to(1))

    def test_private(self) -> None:
        """Nobody else may read it."""
        self.grant(A)
        (file,) = self.directory.glob("register*")
        assert_that(oct(file.stat().st_mode & 0o777), equal_to("0o600"))

    def test_damaged(self) -> None:
        """What cannot be read is kept beside, and reported: this node knows of no grant."""
        for damage in (b"", b"{", b"[]", b'{"grants": [["ip", "a"]]}', b'{"voter": "\xff"}'):
            (self.directory / "register.json").write_bytes(damage)
            heir = self.open()
            assert_that([heir.voter, heir.grants], equal_to([None, {}]))
            assert_that(self.reports.pop(), starts_with("the grant store is damaged ("))
            (aside,) = self.directory.glob("*.unreadable-*")
            assert_that(aside.read_bytes(), equal_to(damage))

    def test_changed(self) -> None:
        """One sign is another one, and all can still be read: a grant may be somebody else's."""
        self.register.voter = "flip"
        self.grant(A)
        path = self.directory / "register.json"
        content = path.read_bytes()
        path.write_bytes(content.replace(b"flip1", b"flip2", 1))
        heir = self.open()
        assert_that([heir.voter, heir.grants], equal_to([None, {}]))
        assert_that(self.reports.pop(), contains_string("checksum mismatch"))

    def test_released_format(self) -> None:
        """The first release wrote no checksum."""
        (self.directory / "register.json").write_bytes(
            b'{"voter":"flip","drained":["ip"],"grants":[["ip","a",{"node":"b","number":[1,2],'
            b'"lease":3000}]]}'
        )
        heir = self.open()
        assert_that([heir.voter, heir.drained, len(heir.grants)], equal_to(["flip", {"ip"}, 1]))

    def test_damaged_and_read_only(self) -> None:
        """What can be neither read nor moved is reported, and the node starts."""
        (self.directory / "register.json").write_bytes(b"{")

        def refuse(mark: str) -> str:
            raise OSError("Read-only file system")

        self.patch(self.disk, "reject", refuse)
        assert_that(self.open().grants, empty())
        assert_that(self.reports.pop(), contains_string("Read-only file system"))

    def test_fields_of_a_newer_flip(self) -> None:
        """They are passed over."""
        self.grant(A)
        path = self.directory / "register.json"
        path.write_text(json.dumps(json.loads(path.read_text()) | {"newer": 1}))
        assert_that(self.open().grants, equal_to({A: FIRST}))

    def test_last_write_before_a_kill(self) -> None:
        """A file that is there, but perhaps not for good, is made safe before it is believed."""
        self.grant(A)
        synced: list[str] = []
        self.patch(os, "fsync", lambda fd: synced.append(os.readlink(f"/dev/fd/{fd}")))
        self.open()
        assert_that(synced, equal_to([str(self.directory.resolve())]))

    def test_directory_of_another(self) -> None:
        """A directory that is not this process's alone is neither read nor written."""
        self.grant(A)
        self.disk.unlock()
        self.register = self.open()
        assert_that(self.register.grants, empty())
        assert_that(self.grant(B), equal_to(False))
        self.disk.lock()
        assert_that(self.open().grants, equal_to({A: FIRST}))


class SlowDiskTests(RegisterTestCase):
    """A disk on which a write takes seconds."""

    def setUp(self) -> None:
        super().setUp()
        self.slow = True

    def test_grant(self) -> None:
        """Nobody hears of a grant before it is there for sure."""
        granted = self.register.grant({A: FIRST})
        self.assertNoResult(granted)
        assert_that(self.open().grants, empty())
        self.waits.pop()()
        assert_that(self.successResultOf(granted), equal_to(True))
        assert_that(self.open().grants, equal_to({A: FIRST}))

    def test_together(self) -> None:
        """Whoever comes while the disk is waited for shares the next write."""
        first, *others = [self.register.grant({("ip", str(n)): FIRST}) for n in range(4)]
        assert_that(self.waits, has_length(1))
        self.waits.pop()()
        assert_that(self.successResultOf(first), equal_to(True))
        for other in others:
            self.assertNoResult(other)
        self.waits.pop()()
        assert_that([self.successResultOf(other) for other in others], equal_to([True] * 3))
        assert_that([self.waits, len(self.open().grants)], equal_to([[], 4]))

    def test_failure_before_a_success(self) -> None:
        """A write that ends well has everything, also what the failed one before it had."""
        first, second = self.register.grant({A: FIRST}), self.register.grant({B: FIRST})
        self.disk.full = True
        self.waits.pop()()
        assert_that(self.successResultOf(first), equal_to(False))
        self.disk.full = False
        self.waits.pop()()
        assert_that(self.successResultOf(second), equal_to(True))
        assert_that(self.open().grants, equal_to({A: FIRST, B: FIRST}))

    def test_doubts_of_the_write_before(self) -> None:
        """What the failed write had is settled by the one that waited behind it."""
        self.register.grant({A: FIRST})
        self.register.grant({B: FIRST})
        self.disk.full = True
        self.waits.pop()()
        assert_that(self.register.doubtful, equal_to({A}))
        self.disk.full = False
        self.waits.pop()()
        assert_that(self.register.doubtful, empty())

    def test_end(self) -> None:
        """While a thread writes nobody else may: it could undo what the next process does."""
        self.register.grant({A: FIRST})
        assert_that(self.register.close(), equal_to(False))
        self.disk.full = True
        self.waits.pop()()
        assert_that([self.register.close(), self.reports], equal_to([True, []]))

    def test_stuck(self) -> None:
        """A disk that does not answer at all is a matter for an operator."""
        self.register.grant({A: FIRST})
        self.now += STUCK - 1
        self.register.tend()
        assert_that([self.register.trouble, self.reports], equal_to([None, []]))
        self.now += 1
        self.register.tend()
        assert_that(self.reports, equal_to([self.register.trouble]))
        assert_that(self.reports[0], contains_string("has been blocked for 10 s"))
        self.waits.pop()()
        assert_that(self.register.trouble, none())


class FailureTests(RegisterTestCase):
    """A disk that takes nothing, or does not say whether it has."""

    def test_full(self) -> None:
        """A grant that cannot be written is none, and in doubt until there is room."""
        self.grant(A)
        self.disk.full = True
        assert_that(self.grant(B), equal_to(False))
        assert_that(self.register.doubtful, equal_to({B}))
        assert_that(self.reports, equal_to([self.register.trouble]))
        assert_that(self.reports[0], contains_string("No space left on device"))
        self.register.tend()
        assert_that(self.register.doubtful, equal_to({B}))
        self.disk.full = False
        self.register.tend()
        assert_that([self.register.doubtful, self.register.error], equal_to([set(), None]))
        assert_that(self.open().grants.keys(), equal_to({A, B}))

    def test_drained(self) -> None:
        """What an operator said while there was no room is written as soon as there is."""
        self.disk.full = True
        self.register.drained.add("ip")
        assert_that(self.successResultOf(self.register.durable()), equal_to(False))
        self.disk.full = False
        self.register.tend()
        assert_that(self.open().drained, equal_to({"ip"}))

    def test_unsure(self) -> None:
        """A write that may be there counts as one that is not; it is settled by the next."""
        self.disk.unsure = True
        assert_that(self.grant(A), equal_to(False))
        assert_that(self.open().grants.keys(), equal_to({A}))
        self.disk.unsure = False
        self.register.revoke([A])
        self.register.tend()
        assert_that([self.open().grants, self.register.doubtful], equal_to([{}, set()]))

    def test_no_thread(self) -> None:
        """When not even a thread can be started that is a failure like another."""

        def refuse(work: Callable[[], None]) -> Deferred[None]:
            raise RuntimeError("can't start new thread")

        register = GrantStore(self.disk, lambda: self.now, refuse, *[self.reports.append] * 2)
        register.open()
        for _ in range(2):
            granted = register.grant({A: FIRST})
            assert_that(self.successResultOf(granted), equal_to(False))
        assert_that(self.flushLoggedErrors(RuntimeError), has_length(2))

    def test_killed_while_it_writes(self) -> None:
        """What a killed process has left half-written is not looked at."""
        self.grant(A)
        (self.directory / "register.new").write_bytes(b'{"grants": [["ip", "b", {"no')
        assert_that(self.open().grants, equal_to({A: FIRST}))
        assert_that(self.grant(B), equal_to(True))
        assert_that(self.open().grants.keys(), equal_to({A, B}))
