"""``flip restart`` waits for the next run."""

import contextlib
import io
from itertools import chain, count, repeat
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

from hamcrest import assert_that, equal_to, less_than
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.maintenance import restart
from flip.control import client
from flip.errors import ControlUnavailable
from flip.process.lineage import Lineage

ANSWER = {"boot": "1", "handover": None, "control": "socket", "in_touch": True}
NEW_RUN = {"boot": "2", "id": "a", "version": "1", "adopted": True}
NEW_RUN |= {"in_touch": True, "active_alarms": []}


class ProgressTests(SynchronousTestCase):
    def printed(self, *stages):
        """Return the lines of a successful restart; a stage is its end in seconds, and a status."""
        clock = Clock()
        answers = [{"settled": True}, ANSWER]
        active = NEW_RUN | {"status": "active", "settled": True}

        def request(*arguments, **options):
            if answers:
                return answers.pop(0)
            return next((status for end, status in stages if clock.seconds() < end), active)

        self.patch(client, "request", request)
        self.patch(restart, "control_socket", Path)
        self.patch(restart, "time", SimpleNamespace(monotonic=clock.seconds, sleep=clock.advance))
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            assert_that(restart.run("socket"), equal_to(0))
        *waits, _ = printed.getvalue().splitlines()
        return [line.removeprefix("flip restart: waiting for ") for line in waits]

    def test_time_limit_begins_after_a_slow_handover(self):
        lines = self.printed((100, {"boot": "1", "awaited": ["a hook"]}))
        assert_that(lines[:2], equal_to(["a hook (1 s)", "a hook (11 s)"]))

    def test_interruption_says_that_the_restart_continues(self):
        self.patch(client, "request", Mock(side_effect=[{"settled": True}, KeyboardInterrupt]))
        self.patch(restart, "control_socket", Path)
        with contextlib.redirect_stderr(io.StringIO()) as printed:
            self.assertRaises(KeyboardInterrupt, restart.run, "socket")
        self.assertIn("still restarts", printed.getvalue())

    def test_quick_restart_prints_no_wait(self):
        assert_that(self.printed((0.8, None)), equal_to([]))

    def test_each_stage_of_the_return_is_named(self):
        new = NEW_RUN | {"status": "joining", "settled": False}
        lines = self.printed(
            (3, {"boot": "1"}),
            (6, None),
            (9, new | {"in_touch": False}),
            (12, new),
            (15, new | {"settled": True, "version": "1"}),
        )
        expected = [
            "the old process to stop (1 s)",
            "the new process to start (4 s)",
            "the new process to reach a quorum (7 s)",
            "the new process to finish its initial sync (10 s)",
            "the new process to become active (13 s)",
        ]
        assert_that(lines, equal_to(expected))


class IsolationTests(SynchronousTestCase):
    def restart(self, answer):
        """Return the exit status for a node that was ready, and whose next run never is."""
        new = NEW_RUN | {"status": "joining", "settled": False}
        answers = chain([{"settled": True, "version": "1"}, ANSWER | answer], repeat(new))
        self.patch(client, "request", lambda *arguments, **options: next(answers))
        self.patch(restart, "control_socket", Path)
        self.patch(restart, "time", SimpleNamespace(monotonic=count().__next__, sleep=id))
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            return restart.run("socket")

    def test_readiness_is_required_unless_the_node_had_lost_quorum(self):
        found = [*map(self.restart, ({"in_touch": False}, {"in_touch": True}))]
        assert_that(found, equal_to([0, 1]))


class EarlyEndTests(SynchronousTestCase):
    """The command does not wait for a node that can no longer become ready."""

    def restart(self, *, was_ready=True, handover=None, absent=(0, 0), **new):
        """Return the exit status.

        :param absent: the seconds after which the node has a process again, and responds again.
        """
        clock = Clock()
        new = NEW_RUN | new
        answers = [{"settled": was_ready, "version": "1"}, ANSWER | {"handover": handover}]

        def request(*arguments, **options):
            if not answers and clock.seconds() < absent[1]:
                raise ControlUnavailable
            return answers.pop(0) if answers else new

        self.patch(client, "request", request)
        process = SimpleNamespace(has_ended=lambda: clock.seconds() < absent[0])
        self.patch(restart, "listener", lambda socket: 1)
        self.patch(restart, "Lineage", lambda pid: process if pid else Lineage(None))
        self.patch(restart, "control_socket", Path)
        self.patch(restart, "time", SimpleNamespace(monotonic=clock.seconds, sleep=clock.advance))
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            code = restart.run("socket")
        self.waited = clock.seconds()
        return code

    def test_removed_node_fails_at_once_if_it_was_ready(self):
        new = {"status": "joining", "settled": False, "active_alarms": [{"code": "node-removed"}]}
        for was_ready, code in (True, 1), (False, 0):
            found = self.restart(was_ready=was_ready, **new), self.waited
            assert_that(found, equal_to((code, 0)))

    def test_exit_of_the_process_ends_the_wait(self):
        assert_that(self.restart(absent=(99, 99)), equal_to(1))
        assert_that(self.waited, less_than(1))

    def test_process_that_is_missed_once_has_not_exited(self):
        new = {"status": "active", "settled": True}
        assert_that(self.restart(absent=(restart.POLL / 2, 1), **new), equal_to(0))

    def test_supervisor_can_complete_a_restart_with_a_handover(self):
        new = {"status": "active", "settled": True, "adopted": False}
        assert_that(self.restart(handover="a peer is silent", absent=(15, 20), **new), equal_to(0))
