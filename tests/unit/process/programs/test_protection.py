"""Tests for `protection`: hooks must not inherit the daemon's OOM protection."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs import protection
from flip.process.programs.protection import expose
from tests.unit.process.programs.protection import protect


class ExposeTests(SynchronousTestCase):
    """One process, whose score is a file of this test."""

    def after(self, score: str) -> str:
        """Return a process's score after `expose`, given its score before."""
        self.patch(protection, "PROC", Path(self.mktemp()))
        file = protection.PROC / "17" / "oom_score_adj"
        file.parent.mkdir(parents=True)
        file.write_text(score)
        expose(17)
        return file.read_text()

    def test_negative_score_is_reset_to_zero(self) -> None:
        assert_that(self.after("-900\n"), equal_to("0"))

    def test_positive_score_is_kept(self) -> None:
        """Some containers set one."""
        assert_that(self.after("300\n"), equal_to("300\n"))

    def test_exited_process_is_not_an_error(self) -> None:
        self.patch(protection, "PROC", Path(self.mktemp()))
        expose(17)

    def test_kernel_accepts_the_reset(self) -> None:
        path = protect(self)
        expose()
        assert_that(path.read_text(), equal_to("0\n"))
