"""``flip restart`` while the node waits for its hooks."""

import contextlib
import io
from itertools import count
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import restart
from flip.control import client


class SlowHandoverTests(SynchronousTestCase):
    def test_waits(self):
        """The time limit begins after the handover, and the awaited hook is printed once."""
        new = {"boot": "2", "status": "active"}
        answers = iter([*[{"boot": "1", "awaited": ["a hook"]}] * 100, new])
        self.patch(client, "request", lambda socket, command: next(answers))
        self.patch(restart, "time", SimpleNamespace(monotonic=count().__next__, sleep=id))
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            status = restart._await_next_run([Path("socket")], "1", ready=True)
        assert_that((status, printed.getvalue()), equal_to((new, "Waiting for a hook.\n")))
