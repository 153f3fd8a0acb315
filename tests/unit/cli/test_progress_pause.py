"""A command that waits asks a node less often if its answers are expensive."""

from types import SimpleNamespace

from hamcrest import assert_that, close_to, contains_exactly, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import progress


class PauseTests(SynchronousTestCase):
    def pauses(self, *answers):
        """Follow answers, each given as its seconds and its remaining steps."""
        now = [0.0]
        pauses = []
        pending = list(answers)

        def sleep(seconds):
            pauses.append(seconds)
            now[0] += seconds

        clock = SimpleNamespace(monotonic=lambda: now[0], sleep=sleep)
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
        expected = [progress.POLL, 1.25, progress.LONGEST_PAUSE]
        assert_that(pauses, contains_exactly(*(close_to(pause, 1e-6) for pause in expected)))

    def test_pause_shrinks_with_the_remaining_steps(self):
        pauses = self.pauses((0.0, 20_100), (0.0, 20_000), (0.0, 3_100), (0.0, 100))
        expected = [progress.POLL, progress.LONGEST_PAUSE, 0.465, progress.POLL]
        assert_that(pauses, contains_exactly(*(close_to(pause, 1e-6) for pause in expected)))

    def test_few_slow_steps_do_not_lengthen_the_pause(self):
        pauses = self.pauses((0.0, 3), (0.0, 3), (0.0, 3), (0.0, 3), (0.0, 2))
        assert_that(pauses, equal_to([progress.POLL] * 5))
