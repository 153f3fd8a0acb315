"""Encoding of the messages between daemon and guard."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.messages import (
    Arm,
    Begin,
    Disarm,
    Ended,
    GuardPing,
    GuardPong,
    Kill,
    Note,
    Order,
    OutputLine,
    Report,
    Run,
    Started,
    decode_order,
    decode_report,
    encode,
)
from flip.process.programs.call import Hook, HookCall
from tests.support.samples import examples

# Any string: a data point may contain newlines, and a path may not be valid UTF-8.
TEXT = st.text(st.characters(exclude_categories=()), max_size=8)
NUMBER = st.integers(0, 2**40)
SECONDS = st.floats(0, 1e9)
POINT = st.tuples(TEXT, TEXT)
MEMBERS = st.lists(TEXT, max_size=3).map(tuple)
HOOK = st.builds(Hook, TEXT, MEMBERS, st.none() | MEMBERS, st.none())
CALL = st.builds(HookCall, HOOK, TEXT, TEXT, TEXT, TEXT, TEXT, SECONDS, MEMBERS, st.none() | HOOK)


def several(strategy: st.SearchStrategy[object]) -> st.SearchStrategy[tuple[object, ...]]:
    return st.lists(strategy, max_size=3).map(tuple)


TIMES = several(st.tuples(POINT, SECONDS))
ORDERS = st.one_of(
    st.builds(Begin, SECONDS),
    st.builds(Arm, TIMES, several(CALL), TIMES),
    st.builds(Disarm, several(POINT)),
    st.builds(Run, NUMBER, CALL),
    st.builds(Kill, POINT),
    st.builds(GuardPing, NUMBER),
)
REPORTS = st.one_of(
    st.builds(Started, NUMBER, NUMBER),
    st.builds(OutputLine, TEXT, TEXT, TEXT, st.booleans(), TEXT),
    st.builds(Ended, NUMBER, st.none() | TEXT, SECONDS),
    st.builds(ForcedRelease, POINT, st.sampled_from(ReleaseStage), TEXT, SECONDS),
    st.builds(GuardPong, NUMBER),
    st.builds(Note, TEXT),
)


class MessageTests(SynchronousTestCase):
    """Orders and reports."""

    @examples(100)
    @given(ORDERS)
    def test_order_round_trips_as_one_line(self, order: Order) -> None:
        line = encode(order)
        assert_that(decode_order(line), equal_to(order))
        assert_that(type(decode_order(line)), equal_to(type(order)))
        self.assertNotIn(b"\n", line)

    @given(REPORTS)
    def test_report_round_trips_as_one_line(self, report: Report) -> None:
        line = encode(report)
        assert_that(decode_report(line), equal_to(report))
        assert_that(type(decode_report(line)), equal_to(type(report)))
        self.assertNotIn(b"\n", line)

    def test_message_of_the_wrong_kind_is_an_error(self) -> None:
        """Such a message indicates a bug, because both sides are the same program."""
        with self.assertRaises(ValueError):
            decode_order(b'["Pong", 1]')
        with self.assertRaises(ValueError):
            decode_report(b'["Ping", 1]')


class EarlierVersionTests(SynchronousTestCase):
    def test_hook_without_arguments_keeps_its_encoding(self) -> None:
        """The daemon and the guard can be of different versions."""
        line = b'["Run", 1, [["up", ["/up"]], "alive", "ip", "a", "{}", "me", 1.0, ["a"], null]]'
        call = HookCall(Hook("up", ("/up",)), "alive", "ip", "a", "{}", "me", 1.0, ("a",))
        assert_that(decode_order(line), equal_to(Run(1, call)))
        assert_that(encode(Run(1, call)), equal_to(line))

    def test_renamed_reports_keep_their_encoding(self) -> None:
        reports = {
            b'["Said", "ip", "down", "a", true, "x"]': OutputLine("ip", "down", "a", True, "x"),
            b'["LetGo", ["ip", "a"], "ended", "", 0.5]': ForcedRelease(
                ("ip", "a"), ReleaseStage.ENDED, "", 0.5
            ),
            b'["Pong", 1]': GuardPong(1),
        }
        for line, report in reports.items():
            assert_that((encode(report), decode_report(line)), equal_to((line, report)))
