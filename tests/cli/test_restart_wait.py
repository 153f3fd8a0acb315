"""``flip restart`` waits for the next run."""

import contextlib
import io
from itertools import chain, count, repeat
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.maintenance import restart
from flip.control import client


class SlowHandoverTests(SynchronousTestCase):
    def test_time_limit_begins_after_a_slow_handover(self):
        """The awaited hook is printed once."""
        new = {"boot": "2", "status": "active"}
        answers = iter([*[{"boot": "1", "awaited": ["a hook"]}] * 100, new])
        self.patch(client, "request", lambda socket, command: next(answers))
        self.patch(restart, "time", SimpleNamespace(monotonic=count().__next__, sleep=id))
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            status = restart._await_next_run([Path("socket")], "1", ready=True)
        assert_that((status, printed.getvalue()), equal_to((new, "Waiting for a hook.\n")))


class IsolationTests(SynchronousTestCase):
    def restart(self, answer):
        """Return the exit status for a node that was ready, and whose next run never is."""
        answer |= {"boot": "1", "handover": None}
        new = {"boot": "2", "id": "a", "version": "1", "adopted": True}
        new |= {"status": "joining", "settled": False}
        answers = chain([{"settled": True}, answer], repeat(new))
        self.patch(client, "request", lambda *arguments, **options: next(answers))
        self.patch(restart, "control_socket", Path)
        self.patch(restart, "time", SimpleNamespace(monotonic=count().__next__, sleep=id))
        with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
            return restart.run("socket")

    def test_readiness_is_required_unless_the_node_had_lost_quorum(self):
        """Older versions do not report whether they had quorum."""
        found = [*map(self.restart, ({"in_touch": False}, {"in_touch": True}, {}))]
        assert_that(found, equal_to([0, 1, 1]))
