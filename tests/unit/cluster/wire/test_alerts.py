"""Tests for the notice in a record's `alerts`."""

import msgspec
from hamcrest import assert_that, equal_to, less_than_or_equal_to, none
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode, Severity
from flip.cluster.wire.alerts import (
    Mark,
    Notice,
    decode_notice,
    encode_notice,
    pack_marks,
    problem_tag,
)
from flip.config.packet_size import ALERTS_SIZE

TAG = problem_tag("node-down", ["web1"], is_critical=False)
NOTICE = Notice(b"abcd", 0b10, Severity.WARNING, marks=((0b01, pack_marks([(TAG, Mark.OPEN)])),))


class NoticeTests(SynchronousTestCase):
    def test_format(self):
        notice = msgspec.structs.replace(
            NOTICE, deliveries=b"\2", incident=b"k", is_forgetful=True, repair=(3, 7)
        )
        expected = "9ac40461626364020190919201c404ba4c7ef690c40102c4016bc3920307"
        assert_that(encode_notice(notice).hex(), equal_to(expected))

    def test_notice_without_the_later_fields(self):
        notice = decode_notice(bytes.fromhex("96c40461626364020190919201c404ba4c7ef690"))
        assert_that(notice, equal_to(NOTICE))
        assert_that(notice.last_delivery(1), equal_to(0))

    def test_marks_apply_to_their_destinations(self):
        notice = decode_notice(encode_notice(NOTICE))
        marks = [list(notice.marks_of(place)) for place in (0, 1)]
        assert_that(marks, equal_to([[(TAG, Mark.OPEN)], []]))
        assert_that([notice.delivers(place) for place in (0, 1)], equal_to([True, False]))

    def test_fields_of_a_later_version_are_ignored(self):
        longer = msgspec.msgpack.encode([*msgspec.structs.astuple(NOTICE), "more"])
        assert_that(decode_notice(longer), equal_to(NOTICE))

    def test_truncated_notice_counts_as_none(self):
        encoded = encode_notice(NOTICE)
        for length in range(len(encoded)):
            assert_that(decode_notice(encoded[:length]), none())

    def test_largest_notice_fits_its_share_of_a_datagram(self):
        codes = ((max(AlarmCode, key=len), True),) * 2
        marks = tuple((1 << place, bytes(64)) for place in range(11))
        encoded = encode_notice(Notice(b"abcd", 1 << 11, Severity.CRITICAL, codes, marks))
        assert_that(len(encoded), less_than_or_equal_to(ALERTS_SIZE))
        assert_that(decode_notice(encoded).marks, equal_to(marks[:1]))

    def test_notice_of_many_failing_destinations_fits(self):
        longest = max(AlarmCode, key=len)
        notice = Notice(b"abcd", 2**32 - 1, Severity.CRITICAL, ((longest, True),) * 2)
        notice = msgspec.structs.replace(
            notice,
            healed=(longest,) * 2,
            deliveries=bytes(16),
            incident=bytes(6),
            repair=(2**31, 2**31),
        )
        assert_that(len(encode_notice(notice)), less_than_or_equal_to(ALERTS_SIZE))
