"""A command that waits asks a node less often if its answers are expensive."""

from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import progress


class PauseTests(SynchronousTestCase):
    def pauses(self, *answers):
        """Follow answers, each given as its seconds and its remaining steps."""
        now = [0.0]
        pauses = []
        pending = list(answers)
        clock = SimpleNamespace(monotonic=lambda: now[0], sleep=pauses.append)
        self.patch(progress, "time", clock)

        def ask(waited):
            if not pending:
                return {"state": "served", "text": ""}
            seconds, steps = pending.pop(0)
            now[0] += seconds
            return {"state": "moving", "text": "", "steps": steps, "allowance": 60.0}

        progress.follow("drain", ask, quiet=True)
        return pauses

    def test_pause_follows_the_time_of_the_last_answer(self):
        pauses = self.pauses((0.0, 3), (0.125, 2), (4.0, 1))
        assert_that(pauses, equal_to([progress.POLL, 1.25, progress.LONGEST_PAUSE]))

    def test_pause_shrinks_with_the_remaining_steps(self):
        pauses = self.pauses((0.0, 30_000), (0.0, 5_000), (0.0, 300))
        assert_that(pauses, equal_to([progress.LONGEST_PAUSE, 0.5, progress.POLL]))
