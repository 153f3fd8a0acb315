"""Netlink requests for routes and rules.

tests/real/network covers their effect on a real kernel.
"""

from __future__ import annotations

import errno
import socket
import struct

from hamcrest import (
    assert_that,
    calling,
    contains_exactly,
    equal_to,
    has_entries,
    instance_of,
    raises,
)

from flip.errors import AddressError
from flip.kernel.fib.routing import Reroute, Route, Rule
from flip.kernel.interface import PROTOCOL
from tests.unit.kernel.case import ChangesTestCase
from tests.unit.kernel.scripted import DELETE_ROUTE, DELETE_RULE, NEW_ROUTE, NEW_RULE, parse

FOUR = Route("10.9.0.0/16", "eth0", "10.0.0.254", "10.0.0.1", table=1000)
SIX = Route("::/0", "eth1", "fe80::1", "fd00::1", metric=1)
RULE = Rule("10.0.0.1/32", "10.9.0.0/16", 100, 7)
ADD, ONCE = 0x405, 0x605  # request flags without and with NLM_F_EXCL


class RoutesTests(ChangesTestCase):
    """The routing interface of a started `LinuxKernel`."""

    def setUp(self) -> None:
        super().setUp()
        self.notifications = 0
        self.routing = self.kernel.routing(self.count_notification)
        self.addCleanup(self.routing.close)

    def finish(self) -> None:
        self.routing.close()
        super().finish()

    def count_notification(self) -> None:
        self.notifications += 1

    def change(self, *changes: Reroute, ends: tuple[int, ...]) -> list[bool | AddressError]:
        """Apply changes that the kernel answers with the errnos `ends`, and return the results."""
        self.host.routed.extend(ends)
        return self.successResultOf(self.routing.change(changes))

    def test_route_is_marked_and_prepended_for_ipv4_but_exclusive_for_ipv6(self) -> None:
        ended = self.change(Reroute(FOUR, True), Reroute(SIX, True), ends=(0, errno.EEXIST))
        assert_that(ended, contains_exactly(True, instance_of(AddressError)))
        (kind, flags, payload), (_, flags6, payload6) = self.host.requests
        assert_that([kind, flags, flags6], equal_to([NEW_ROUTE, ADD, ONCE]))
        header = struct.unpack_from("=BBBBBBBBI", payload)
        assert_that(header, equal_to((socket.AF_INET, 16, 0, 0, 0, PROTOCOL, 0, 1, 0)))
        wanted = {
            1: b"\x0a\x09\0\0",
            4: struct.pack("=I", 2),
            5: b"\x0a\0\0\xfe",
            7: b"\x0a\0\0\1",
            15: struct.pack("=I", 1000),
        }
        assert_that(parse(payload[12:]), equal_to(wanted))
        assert_that(parse(payload6[12:]), has_entries({4: struct.pack("=I", 3), 6: b"\1\0\0\0"}))

    def test_rule_is_marked_and_removed_with_the_same_payload(self) -> None:
        self.change(Reroute(RULE, True), Reroute(RULE, False), ends=(0, 0))
        (kind, flags, payload), (kind_of_removal, _, removed) = self.host.requests
        assert_that([kind, flags, kind_of_removal], equal_to([NEW_RULE, ADD, DELETE_RULE]))
        assert_that(removed, equal_to(payload))
        header = struct.unpack_from("=BBBBBBBBI", payload)
        assert_that(header, equal_to((socket.AF_INET, 16, 32, 0, 0, 0, 0, 1, 0)))
        wanted = {
            1: b"\x0a\x09\0\0",
            2: b"\x0a\0\0\1",
            6: struct.pack("=I", 7),
            15: struct.pack("=I", 100),
            21: bytes((PROTOCOL,)),
        }
        assert_that(parse(payload[12:]), equal_to(wanted))

    def test_removing_an_absent_entry_succeeds_but_a_refusal_fails(self) -> None:
        ends = (errno.ESRCH, errno.ENOENT, errno.EPERM)
        changes = [Reroute(FOUR, False), Reroute(RULE, False), Reroute(SIX, False)]
        ended = self.change(*changes, ends=ends)
        assert_that(ended, contains_exactly(False, False, instance_of(AddressError)))
        assert_that(self.host.requests[0][0], equal_to(DELETE_ROUTE))

    def test_more_changes_than_one_batch_all_succeed(self) -> None:
        assert_that(self.change(*[Reroute(RULE, True)] * 60, ends=(0,) * 60), equal_to([True] * 60))

    def test_removal_and_lost_notifications_call_the_observer(self) -> None:
        self.host.notify(DELETE_RULE, b"")
        self.harness.advance()
        assert_that(self.notifications, equal_to(1))
        self.host.lose_notifications()
        self.harness.advance()
        assert_that(self.notifications, equal_to(2))

    def test_subscription_failure_names_the_cause(self) -> None:
        self.host.unopenable["notifications"] = OSError(errno.EMFILE, "Too many open files")
        reason = "Cannot subscribe to route notifications: Too many open files"
        assert_that(
            calling(self.kernel.routing).with_args(self.count_notification),
            raises(AddressError, reason),
        )

    def test_every_change_fails_after_stop(self) -> None:
        self.kernel.stop()
        ended = self.change(Reroute(FOUR, True), Reroute(RULE, True), ends=())
        assert_that(ended, contains_exactly(*[instance_of(AddressError)] * 2))
