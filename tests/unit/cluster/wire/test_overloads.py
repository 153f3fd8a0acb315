"""Tests for `flip.cluster.wire.overloads`."""

from hamcrest import assert_that, equal_to, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.messages import Record, Status
from flip.cluster.wire.overloads import Overload, encode_overloads, overload_of


def record(overloads):
    return Record("n0", 1, 1, Status.ACTIVE, 1, 1, b"", overloads=overloads)


class OverloadTests(SynchronousTestCase):
    def test_round_trip(self):
        states = {"a": Overload.TRIED, "b": Overload.STAYING, "c": Overload.NONE}
        sent = record(encode_overloads(states))
        assert_that({name: overload_of(sent, name) for name in states}, equal_to(states))

    def test_field_stays_within_its_bound_and_keeps_a_stay(self):
        states = {f"s{number}": Overload.TRIED for number in range(2000)}
        encoded = encode_overloads(states | {"last": Overload.STAYING})
        assert_that(encoded, has_length(4096))
        assert_that(overload_of(record(encoded), "last"), equal_to(Overload.STAYING))

    def test_unknown_state_counts_as_tried_and_a_truncated_entry_as_none(self):
        entry = encode_overloads({"a": Overload.STAYING})
        assert_that(overload_of(record(b"\x09" + entry[1:]), "a"), equal_to(Overload.TRIED))
        assert_that(overload_of(record(entry[:-1]), "a"), equal_to(Overload.NONE))
