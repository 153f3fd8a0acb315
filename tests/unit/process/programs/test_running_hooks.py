"""Tests for `flip.process.programs.running_hooks`."""

from __future__ import annotations

import signal
from collections.abc import Sequence
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, less_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.logger import LogEvent, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs.running_hooks import BOOT_ID, SLACK, Entry, RunningHooks, parse

BOOT = "e8ad3a9c-8d0a-4e3c-9d2b-0d1f6f0c7a11"


def stat(pid: int, began: int, state: str = "S") -> str:
    """Return a line of /proc/PID/stat, as the kernel writes it."""
    return f"{pid} (sh) {state} 1 {pid} {pid} {'0 ' * 15}{began} 4096 0\n"


class FormatTests(SynchronousTestCase):
    """The format of the hook list."""

    @given(st.lists(st.builds(Entry, st.integers(1, 1 << 22), st.integers(0), st.just(BOOT))))
    def test_entries_round_trip(self, entries: list[Entry]) -> None:
        assert_that(parse("".join(f"{entry}\n" for entry in entries)), equal_to(entries))

    def test_truncated_and_malformed_lines_are_skipped(self) -> None:
        assert_that(parse(f"12 345 {BOOT}\n12 345 e8ad"), equal_to([Entry(12, 345, BOOT)]))
        assert_that(parse(f"\n-1 2 {BOOT}\nx y z\n1 2\n\0\0\n"), empty())


class RunningHooksTests(SynchronousTestCase):
    """One process's list of running hooks, and its use by the next process."""

    def setUp(self) -> None:
        self.root = Path(self.mktemp())
        self.proc, self.path = self.root / "proc", self.root / "hooks"
        (self.proc / BOOT_ID).parent.mkdir(parents=True)
        (self.proc / BOOT_ID).write_text(f"{BOOT}\n")
        self.killed: list[tuple[int, int]] = []
        self.running_hooks = self.another()

    def another(self) -> RunningHooks:
        return RunningHooks(self.path, proc=self.proc, kill=self.kill)

    def kill(self, group: int, number: int) -> None:
        self.killed.append((group, number))

    def process(self, pid: int, began: int = 1000, state: str = "S") -> None:
        (self.proc / str(pid)).mkdir(exist_ok=True)
        (self.proc / str(pid) / "stat").write_text(stat(pid, began, state))

    def enter(self, *pids: int) -> None:
        for pid in pids:
            self.process(pid)
            self.running_hooks.add(pid)

    def end(self, pid: int) -> None:
        (self.proc / str(pid) / "stat").unlink()
        self.running_hooks.remove(pid)

    def logged(self) -> list[str]:
        """End the leftover hooks as the next process does, and return its log."""
        with capturedLogs() as events:
            self.another().end_former()
        return texts(events)

    def test_leftover_hooks_are_killed_and_logged(self) -> None:
        self.enter(7, 8)
        self.end(7)
        lines = self.logged()
        assert_that(self.killed, equal_to([(8, signal.SIGKILL)]))
        assert_that(lines, has_length(1))
        assert_that(lines[0], contains_string("killed process 8"))

    def test_file_is_empty_when_all_hooks_have_ended(self) -> None:
        self.enter(7, 8)
        self.end(7)
        self.end(8)
        assert_that(self.path.read_text(), equal_to(""))
        assert_that([self.logged(), self.killed], equal_to([[], []]))

    def test_reused_exited_and_pre_reboot_pids_are_not_killed(self) -> None:
        self.enter(7, 8, 9)
        self.process(7, began=1001)
        self.process(8, state="Z")
        (self.proc / "9" / "stat").unlink()
        assert_that([self.logged(), self.killed], equal_to([[], []]))
        self.enter(10)
        (self.proc / BOOT_ID).write_text("00000000-0000-0000-0000-000000000000\n")
        assert_that([self.logged(), self.killed], equal_to([[], []]))

    def test_leftover_hook_is_killed_only_once(self) -> None:
        self.enter(7)
        self.another().end_former()
        self.another().end_former()
        assert_that(self.killed, has_length(1))

    def test_refused_kill_is_logged_and_the_others_are_killed(self) -> None:
        self.enter(7, 8)

        def kill(group: int, number: int) -> None:
            if group == 7:
                raise PermissionError(1, "Operation not permitted")
            self.kill(group, number)

        with capturedLogs() as events:
            RunningHooks(self.path, proc=self.proc, kill=kill).end_former()
        assert_that(texts(events)[0], contains_string("Operation not permitted"))
        assert_that(self.killed, equal_to([(8, signal.SIGKILL)]))

    def test_file_stays_short_while_one_hook_keeps_running(self) -> None:
        self.enter(1)
        longest = 0
        for pid in range(2, 5 * SLACK):
            self.enter(pid)
            self.end(pid)
            longest = max(longest, self.path.read_text().count("\n"))
        assert_that(longest, less_than(SLACK + 3))
        self.another().end_former()
        assert_that(self.killed, equal_to([(1, signal.SIGKILL)]))

    def test_write_error_is_logged_once_and_no_entry_is_lost(self) -> None:
        self.path.mkdir()
        with capturedLogs() as events:
            self.enter(7, 8)
        assert_that(texts(events), has_length(1))
        assert_that(texts(events)[0], contains_string(f"cannot use {self.path}: Is a directory"))
        self.path.rmdir()
        self.enter(9)
        self.another().end_former()
        assert_that([pid for pid, _ in self.killed], equal_to([7, 8, 9]))

    def test_nothing_is_written_or_killed_without_proc(self) -> None:
        running_hooks = RunningHooks(self.path, proc=self.root / "none", kill=self.kill)
        running_hooks.add(7)
        running_hooks.remove(7)
        running_hooks.end_former()
        assert_that([self.path.exists(), self.killed], equal_to([False, []]))


def texts(events: Sequence[LogEvent]) -> list[str]:
    return [formatEvent(event) for event in events]
