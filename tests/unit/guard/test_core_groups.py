"""Groups in the guard: one program per member, within one deadline."""

from __future__ import annotations

from hamcrest import assert_that, close_to, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.points import Point
from flip.guard.interface import ReleaseStage
from flip.guard.messages import Arm, Run
from flip.guard.running import PASSED, SLACK
from flip.process.programs.call import Hook, HookCall
from tests.support import phrases
from tests.unit.guard.harness import TIMEOUT, GuardHarness

WEB: Point = ("ip", "web")
MEMBERS = ("a", "b")
UP, DOWN = Hook("up", ("/up",)), Hook("away", ("/away",))


def call(event: str) -> HookCall:
    """Return a call for the group."""
    up = event == "alive"
    hook, undo = (UP, DOWN) if up else (DOWN, None)
    return HookCall(hook, event, *WEB, "{}", "me", TIMEOUT, MEMBERS, undo)


class GroupTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.guard = GuardHarness()
        self.orders = 0

    def arm(self, after: float = 10.0) -> None:
        at = self.guard.clock.seconds() + after
        self.guard.core.receive(Arm(((WEB, at),), (call("down"),)))

    def order(self, event: str) -> int:
        self.orders += 1
        self.guard.core.receive(Run(self.orders, call(event)))
        self.guard.core.act()
        return self.orders

    def signals(self) -> list[str]:
        sent, self.guard.hooks.signals = self.guard.hooks.signals, []
        return sent

    def test_alive_runs_members_in_order_and_ends_with_the_last(self) -> None:
        self.arm()
        number = self.order("alive")
        assert_that(self.guard.take_started(), equal_to(["alive a of web"]))
        self.guard.end("web")
        assert_that(self.guard.ended(number), equal_to([]))
        assert_that(self.guard.take_started(), equal_to(["alive b of web"]))
        self.guard.end("web")
        assert_that(self.guard.ended(number), equal_to([None]))

    def test_failed_member_undoes_the_group_within_the_same_order(self) -> None:
        self.arm()
        number = self.order("alive")
        self.guard.end("web")
        self.guard.end("web", "exit status 1")
        self.guard.end("web")
        assert_that(self.guard.ended(number), equal_to([]))
        self.guard.end("web")
        assert_that(self.guard.ended(number), equal_to(["b: up: exit status 1"]))
        assert_that(
            self.guard.take_started(),
            equal_to(["alive a of web", "alive b of web", "down b of web", "down a of web"]),
        )

    def test_down_runs_in_reverse_and_continues_after_a_failure(self) -> None:
        number = self.order("down")
        self.guard.end("web", "exit status 2")
        self.guard.end("web")
        assert_that(self.guard.take_started(), equal_to(["down b of web", "down a of web"]))
        assert_that(self.guard.ended(number), equal_to(["b: away: exit status 2"]))

    def test_hanging_members_share_the_timeout_equally(self) -> None:
        number = self.order("down")
        self.guard.wait(TIMEOUT / 2 * 0.75)
        assert_that(self.signals(), equal_to(["TERM web"]))
        self.guard.wait(TIMEOUT / 2 * 0.25)
        assert_that(self.signals(), equal_to(["KILL web"]))
        self.guard.end("web", "killed by SIGKILL")
        assert_that(self.guard.take_started(), equal_to(["down b of web", "down a of web"]))
        self.guard.wait(TIMEOUT / 2)
        assert_that(self.signals(), equal_to(["TERM web", "KILL web"]))
        assert_that(self.guard.clock.seconds(), close_to(100 + TIMEOUT, 1e-6))
        self.guard.end("web", "killed by SIGKILL")
        (failure,) = self.guard.ended(number)
        self.assertIn(f" 0.5 s: {phrases.ESCALATED}", failure or "")

    def test_deadline_kills_the_starting_member_and_releases_all(self) -> None:
        self.arm(after=0.5)
        number = self.order("alive")
        self.guard.end("web")
        self.guard.take_started()
        self.guard.wait(0.5)
        assert_that(self.signals(), equal_to(["KILL web"]))
        self.guard.end("web", "killed by SIGKILL")
        assert_that(self.guard.ended(number), equal_to([f"b: up: killed because {PASSED}"]))
        self.guard.end("web")
        self.guard.end("web")
        assert_that(self.guard.take_started(), equal_to(["down b of web", "down a of web"]))
        steps = [("web", ReleaseStage.BEGAN), ("web", ReleaseStage.ENDED)]
        assert_that(self.guard.forced_releases(), equal_to(steps))

    def test_deadline_replaces_a_running_undo_with_a_full_down(self) -> None:
        self.arm(after=0.4)
        self.order("alive")
        self.guard.end("web", "exit status 1")
        self.guard.take_started()
        self.guard.wait(0.4)
        assert_that(self.signals(), equal_to(["KILL web"]))
        self.guard.end("web", "killed by SIGKILL")
        assert_that(self.guard.take_started(), equal_to(["down b of web"]))

    def test_no_member_starts_after_the_deadline(self) -> None:
        self.arm(after=1.0)
        self.order("alive")
        self.guard.take_started()
        self.guard.clock.advance(5.0)
        self.guard.end("web")
        started = self.guard.take_started()
        assert_that([step for step in started if step.startswith("alive")], equal_to([]))

    def test_each_member_is_recorded_with_its_own_deadline(self) -> None:
        self.order("down")
        assert_that(self.guard.lock.noted[WEB].until, close_to(100 + TIMEOUT / 2 + SLACK, 1e-6))
        self.guard.clock.advance(0.1)
        self.guard.end("web")
        assert_that(self.guard.lock.noted[WEB].until, close_to(100 + TIMEOUT + SLACK, 1e-6))

    def test_missing_program_fails_the_group(self) -> None:
        self.arm()
        self.guard.hooks.refuses = OSError(2, "no such file")
        number = self.order("alive")
        (failure,) = self.guard.ended(number)
        self.assertIn(f"a: up {phrases.CANNOT_START}", failure or "")
        self.assertIn(f"a: away {phrases.CANNOT_START}", failure or "")
