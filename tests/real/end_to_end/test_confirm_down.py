"""`flip confirm-down` with real processes and the real command."""

from __future__ import annotations

from hamcrest import assert_that, contains_string, equal_to, has_entries

from flip.cli.demo.scenario import ALL_ACTIVE
from tests.real.end_to_end.case import DaemonTestCase
from tests.support import phrases
from tests.support.matchers import has_item


class ConfirmDownTests(DaemonTestCase):
    """Three nodes, two of which are killed."""

    def test_survivor_takes_over_after_confirmation_and_hands_back(self) -> None:
        cluster = self.start_cluster()
        path = str(cluster.write())
        cluster.kill("flip2")
        cluster.kill("flip1")
        args = ("confirm-down", "-c", path, "--id", "flip")
        cluster.wait(
            lambda: (status := cluster.status("flip")) and not status["in_touch"],
            10,
            "flip has lost quorum",
        )
        refused = cluster.flip(*args, "flip1", "flip2")
        assert_that(refused.returncode, equal_to(1))
        assert_that(refused.stderr, contains_string("--force"))
        done = cluster.flip(*args, "--force", "flip1", "flip2")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))
        cluster.wait(
            lambda: (
                (status := cluster.status("flip")) and len(status["systems"]["ip"]["held"]) == 2
            ),
            10,
            "flip holds both",
        )
        alarm = has_entries(code="node-confirmed-down", subject="flip1")
        assert_that(cluster.status("flip")["active_alarms"], has_item(alarm))
        again = cluster.flip(*args, "--force", "flip")
        assert_that(again.stderr, contains_string(f"flip {phrases.CONFIRMS_ITSELF}"))
        cluster.start("flip1", "flip2")
        cluster.await_row(ALL_ACTIVE)
        status = cluster.status("flip")
        assert status is not None
        assert_that(status["alarms"], equal_to([]))
