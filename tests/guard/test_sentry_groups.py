"""Groups in the guard: one program per member, within one deadline."""

from __future__ import annotations

from hamcrest import assert_that, close_to, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.interface import Point, ReleaseStage
from flip.guard.messages import Arm, Run
from flip.guard.running import SLACK
from flip.programs.call import Hook, HookCall
from tests.guard.post import TIMEOUT, Bed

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
        self.bed = Bed()
        self.orders = 0

    def arm(self, after: float = 10.0) -> None:
        at = self.bed.clock.seconds() + after
        self.bed.core.receive(Arm(((WEB, at),), (call("down"),)))

    def order(self, event: str) -> int:
        self.orders += 1
        self.bed.core.receive(Run(self.orders, call(event)))
        self.bed.core.act()
        return self.orders

    def signals(self) -> list[str]:
        sent, self.bed.hooks.signals = self.bed.hooks.signals, []
        return sent

    def test_alive_runs_members_in_order_and_ends_with_the_last(self) -> None:
        self.arm()
        number = self.order("alive")
        assert_that(self.bed.news(), equal_to(["alive a of web"]))
        self.bed.end("web")
        assert_that(self.bed.ended(number), equal_to([]))
        assert_that(self.bed.news(), equal_to(["alive b of web"]))
        self.bed.end("web")
        assert_that(self.bed.ended(number), equal_to([None]))

    def test_failed_member_undoes_the_group_within_the_same_order(self) -> None:
        self.arm()
        number = self.order("alive")
        self.bed.end("web")
        self.bed.end("web", "exit status 1")
        self.bed.end("web")
        assert_that(self.bed.ended(number), equal_to([]))
        self.bed.end("web")
        assert_that(self.bed.ended(number), equal_to(["b: up: exit status 1"]))
        assert_that(
            self.bed.news(),
            equal_to(["alive a of web", "alive b of web", "down b of web", "down a of web"]),
        )

    def test_down_runs_in_reverse_and_continues_after_a_failure(self) -> None:
        number = self.order("down")
        self.bed.end("web", "exit status 2")
        self.bed.end("web")
        assert_that(self.bed.news(), equal_to(["down b of web", "down a of web"]))
        assert_that(self.bed.ended(number), equal_to(["b: away: exit status 2"]))

    def test_hanging_members_share_the_timeout_equally(self) -> None:
        number = self.order("down")
        self.bed.wait(TIMEOUT / 2 * 0.75)
        assert_that(self.signals(), equal_to(["TERM web"]))
        self.bed.wait(TIMEOUT / 2 * 0.25)
        assert_that(self.signals(), equal_to(["KILL web"]))
        self.bed.end("web", "killed by SIGKILL")
        assert_that(self.bed.news(), equal_to(["down b of web", "down a of web"]))
        self.bed.wait(TIMEOUT / 2)
        assert_that(self.signals(), equal_to(["TERM web", "KILL web"]))
        assert_that(self.bed.clock.seconds(), close_to(100 + TIMEOUT, 1e-6))
        self.bed.end("web", "killed by SIGKILL")
        (failure,) = self.bed.ended(number)
        self.assertIn("timed out after 0.5 s: terminated, then killed", failure or "")

    def test_deadline_kills_the_starting_member_and_releases_all(self) -> None:
        self.arm(after=0.5)
        number = self.order("alive")
        self.bed.end("web")
        self.bed.news()
        self.bed.wait(0.5)
        assert_that(self.signals(), equal_to(["KILL web"]))
        self.bed.end("web", "killed by SIGKILL")
        assert_that(
            self.bed.ended(number), equal_to(["b: up: killed because the lease deadline passed"])
        )
        self.bed.end("web")
        self.bed.end("web")
        assert_that(self.bed.news(), equal_to(["down b of web", "down a of web"]))
        steps = [("web", ReleaseStage.BEGAN), ("web", ReleaseStage.ENDED)]
        assert_that(self.bed.let_go(), equal_to(steps))

    def test_deadline_replaces_a_running_undo_with_a_full_down(self) -> None:
        self.arm(after=0.4)
        self.order("alive")
        self.bed.end("web", "exit status 1")
        self.bed.news()
        self.bed.wait(0.4)
        assert_that(self.signals(), equal_to(["KILL web"]))
        self.bed.end("web", "killed by SIGKILL")
        assert_that(self.bed.news(), equal_to(["down b of web"]))

    def test_no_member_starts_after_the_deadline(self) -> None:
        self.arm(after=1.0)
        self.order("alive")
        self.bed.news()
        self.bed.clock.advance(5.0)
        self.bed.end("web")
        started = self.bed.news()
        assert_that([step for step in started if step.startswith("alive")], equal_to([]))

    def test_each_member_is_recorded_with_its_own_deadline(self) -> None:
        self.order("down")
        assert_that(self.bed.turn.noted[WEB].until, close_to(100 + TIMEOUT / 2 + SLACK, 1e-6))
        self.bed.clock.advance(0.1)
        self.bed.end("web")
        assert_that(self.bed.turn.noted[WEB].until, close_to(100 + TIMEOUT + SLACK, 1e-6))

    def test_missing_program_fails_the_group(self) -> None:
        self.arm()
        self.bed.hooks.refuses = OSError(2, "no such file")
        number = self.order("alive")
        (failure,) = self.bed.ended(number)
        self.assertIn("a: up cannot be started", failure or "")
        self.assertIn("a: away cannot be started", failure or "")
