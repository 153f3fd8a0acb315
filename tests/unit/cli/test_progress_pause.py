"""A command that waits asks a node less often if its answers are expensive."""

from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import progress


class PauseTests(SynchronousTestCase):
    def test_pause_follows_the_time_of_the_last_answer(self):
        now = [0.0]
        pauses = []
        durations = [0.0, 0.125, 4.0, 0.0]
        clock = SimpleNamespace(monotonic=lambda: now[0], sleep=pauses.append)
        self.patch(progress, "time", clock)

        def ask(waited):
            now[0] += durations.pop(0)
            return {"state": "moving" if durations else "served", "text": ""}

        progress.follow("drain", ask, quiet=True)
        assert_that(pauses, equal_to([progress.POLL, 1.25, progress.LONGEST_PAUSE]))
