"""The sequence of programs that a group's call runs."""

from __future__ import annotations

from hamcrest import assert_that, close_to, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs.call import Hook, HookCall
from flip.process.programs.groups import GroupCall
from tests.support.matchers import has_entries

UP, DOWN = Hook("up", ("/up",)), Hook("away", ("/away",))
TIMEOUT = 8.0


def call(event: str, *members: str, undo: Hook | None = DOWN) -> HookCall:
    """Return a call for a group named "web"."""
    hook = DOWN if event == "down" else UP
    return HookCall(
        hook,
        event,
        "ip",
        "web",
        "{}",
        "me",
        TIMEOUT,
        members,
        undo if event == "alive" else None,
    )


def run_all(group_call: GroupCall, failing: dict[tuple[str, str], str]) -> list[str]:
    """Run a group call to its end and return its steps, as "alive a".

    :param failing: the failure reason, by event and member.
    """
    ran = []
    while (step := group_call.next(0.0)) is not None:
        (member,) = step.members
        ran.append(f"{step.event} {member}")
        group_call.ended(failing.get((step.event, member)))
    return ran


class AliveTests(SynchronousTestCase):
    """`alive` of a group: all or nothing."""

    def test_members_run_in_order_as_single_member_calls(self) -> None:
        group_call = GroupCall(call("alive", "a", "b"), 0.1)
        step = group_call.next(5.0)
        assert step is not None
        assert_that(
            step._asdict(),
            has_entries(hook=UP, event="alive", datum="web", members=("a",), undo=None),
        )
        group_call.ended(None)
        assert_that(run_all(group_call, {}), equal_to(["alive b"]))
        assert_that(group_call.failure, equal_to(None))

    def test_failure_undoes_the_failed_member_and_its_predecessors(self) -> None:
        """The failed member may be partly active."""
        group_call = GroupCall(call("alive", "a", "b", "c"), 0.1)
        ran = run_all(group_call, {("alive", "b"): "up: exit status 1"})
        assert_that(ran, equal_to(["alive a", "alive b", "down b", "down a"]))
        assert_that(group_call.failure, equal_to("b: up: exit status 1"))

    def test_undo_uses_the_undo_hook_with_a_fresh_timeout(self) -> None:
        group_call = GroupCall(call("alive", "a", "b"), 0.1)
        group_call.next(0.0)
        group_call.ended("no")
        step = group_call.next(7.9)
        assert step is not None
        assert_that(step._asdict(), has_entries(hook=DOWN, event="down", timeout=TIMEOUT))

    def test_failed_undo_continues_and_both_failures_are_reported(self) -> None:
        group_call = GroupCall(call("alive", "a", "b"), 0.1)
        ran = run_all(group_call, {("alive", "b"): "no", ("down", "b"): "stuck"})
        assert_that(ran, equal_to(["alive a", "alive b", "down b", "down a"]))
        assert_that(group_call.failure, equal_to("b: no; b: stuck"))

    def test_failure_without_an_undo_hook_runs_nothing_more(self) -> None:
        group_call = GroupCall(call("alive", "a", "b", "c", undo=None), 0.1)
        assert_that(run_all(group_call, {("alive", "b"): "no"}), equal_to(["alive a", "alive b"]))
        assert_that(group_call.failure, equal_to("b: no"))

    def test_abandoned_call_neither_continues_nor_undoes(self) -> None:
        group_call = GroupCall(call("alive", "a", "b"), 0.1)
        group_call.next(0.0)
        group_call.abandon()
        group_call.ended("killed")
        assert_that(group_call.next(0.0), equal_to(None))
        assert_that(group_call.failure, equal_to("a: killed"))


class DownTests(SynchronousTestCase):
    """`down` of a group releases as many members as possible."""

    def test_down_runs_all_members_in_reverse_despite_failures(self) -> None:
        group_call = GroupCall(call("down", "a", "b", "c"), 0.1)
        ran = run_all(group_call, {("down", "c"): "no", ("down", "a"): "stuck"})
        assert_that(ran, equal_to(["down c", "down b", "down a"]))
        assert_that(group_call.failure, equal_to("c: no; a: stuck"))


class TimeTests(SynchronousTestCase):
    """The timeout applies to the whole group."""

    def test_slow_down_may_use_all_but_a_reserve_for_later_members(self):
        for event, expected in (("down", [50.0, 5.0, 5.0]), ("check", [20.0, 20.0, 20.0])):
            group = GroupCall(call(event, "a", "b", "c")._replace(timeout=60.0), 0.1)
            timeouts = []
            while (step := group.next(sum(timeouts))) is not None:
                timeouts.append(step.timeout)
            assert_that(timeouts, equal_to(expected))

    def test_each_member_gets_an_equal_share_of_the_remaining_time(self) -> None:
        group_call = GroupCall(call("down", "a", "b", "c", "d"), 0.1)
        timeouts = []
        for now in (100.0, 102.0, 102.3, 105.0):
            step = group_call.next(now)
            assert step is not None
            timeouts.append(step.timeout)
            group_call.ended(None)
        assert_that(timeouts, equal_to([2.0, 2.0, 2.85, 3.0]))

    def test_member_gets_the_minimum_time_after_an_overrun(self) -> None:
        group_call = GroupCall(call("down", "a", "b"), 0.25)
        group_call.next(0.0)
        group_call.ended("stuck")
        step = group_call.next(100.0)
        assert step is not None
        assert_that(step.timeout, equal_to(0.25))

    def test_single_member_gets_the_full_timeout_and_a_plain_failure(self) -> None:
        group_call = GroupCall(HookCall(UP, "alive", "ip", "a", "{}", "me", TIMEOUT, ("a",)), 0.1)
        step = group_call.next(3.0)
        assert_that(step, equal_to(HookCall(UP, "alive", "ip", "a", "{}", "me", TIMEOUT, ("a",))))
        group_call.ended("up: exit status 1")
        assert_that(
            [group_call.next(3.0), group_call.failure], equal_to([None, "up: exit status 1"])
        )

    @given(st.integers(1, 20), st.lists(st.floats(0, 1), min_size=20, max_size=20))
    def test_members_together_stay_within_the_timeout(self, count: int, parts: list[float]) -> None:
        group_call = GroupCall(call("down", *map(str, range(count))), 0.0)
        now = 50.0
        for part in parts:
            step = group_call.next(now)
            if step is None:
                break
            now += part * step.timeout
            group_call.ended(None)
        assert_that(max(now - 50.0, TIMEOUT), close_to(TIMEOUT, 0.01))


class InvariantTests(SynchronousTestCase):
    """Arbitrary combinations of failures."""

    @given(
        st.lists(st.sampled_from("abcdef"), min_size=1, unique=True),
        st.sets(st.sampled_from([(e, m) for e in ("alive", "down") for m in "abcdef"])),
    )
    def test_alive_starts_all_members_or_undoes_them_in_reverse(
        self, members: list[str], failing: set[tuple[str, str]]
    ) -> None:
        group_call = GroupCall(call("alive", *members), 0.1)
        ran = run_all(group_call, dict.fromkeys(failing, "no"))
        tried = [step.removeprefix("alive ") for step in ran if step.startswith("alive")]
        undone = [step.removeprefix("down ") for step in ran if step.startswith("down")]
        if group_call.failure is None:
            assert_that(tried, equal_to(members))
            assert_that(undone, empty())
        else:
            assert_that(undone, equal_to(tried[::-1]))
