"""Tests for `flip.kernel.connection_reset`."""

from __future__ import annotations

import errno
import struct

from hamcrest import all_of, assert_that, contains_string, empty, equal_to
from twisted.logger import LogLevel, capturedLogs, formatEvent

from flip.kernel import connection_reset
from flip.kernel.connections import MOST, TIME_WAIT, UNABLE
from flip.kernel.interface import AddAddress, RemoveAddress
from tests.unit.kernel.case import ADDRESS, ADDRESS6, OTHER, PLACE, ChangesTestCase
from tests.unit.kernel.diagnosis import FIN_WAIT2, LISTEN
from tests.unit.kernel.scripted import DELETE_ADDRESS, DELETE_ROUTE, NEW_ADDRESS, parse

ONLY_REMOVAL = [DELETE_ADDRESS]


class ConnectionResetTests(ChangesTestCase):
    """Removing addresses that have open connections."""

    def setUp(self) -> None:
        super().setUp()
        self.diagnosed = self.host.diagnosed
        assert_that(
            self.apply(AddAddress(ADDRESS), AddAddress(ADDRESS6), AddAddress(OTHER)),
            equal_to([None] * 3),
        )
        self.host.requests.clear()

    def test_connections_are_reset_after_the_address_stops_receiving(self) -> None:
        """Listening sockets and connections to other addresses are not reset."""
        self.diagnosed.connect("10.0.0.1", OTHER.ip, "fd00::1", "10.0.0.11")
        self.diagnosed.connect("10.0.0.1", mapped=True)
        self.diagnosed.connect("10.0.0.1", state=LISTEN)
        assert_that(
            self.apply(RemoveAddress(ADDRESS, True), RemoveAddress(OTHER)), equal_to([None, None])
        )
        assert_that(self.diagnosed.ended, equal_to([("10.0.0.1", False)] * 2))
        wanted = [NEW_ADDRESS, DELETE_ROUTE, DELETE_ADDRESS, DELETE_ADDRESS]
        assert_that(self.kinds(), equal_to(wanted))

    def test_connections_to_the_same_ip_on_another_link_are_kept(self) -> None:
        here, there = (ADDRESS6._replace(ip="fe80::1", interface=one) for one in ("eth0", "eth1"))
        self.apply(AddAddress(here), AddAddress(there))
        for number in (2, 3):
            self.diagnosed.connect("fe80::1", interface=number)
        self.apply(RemoveAddress(here, True))
        assert_that([one.interface for one in self.diagnosed.connections], equal_to([3]))
        (route,) = (payload for kind, _, payload in self.host.requests if kind == DELETE_ROUTE)
        assert_that(parse(route[12:])[4], equal_to(struct.pack("=I", 2)))

    def test_one_listing_covers_both_ip_versions(self) -> None:
        """One listing covers all addresses; a second confirms that no connection is left."""
        self.diagnosed.connect("fd00::1", "10.0.0.2", "10.0.0.1")
        self.apply(*(RemoveAddress(one, True) for one in (ADDRESS, ADDRESS6, OTHER)))
        assert_that(self.diagnosed.connections, empty())
        assert_that(self.diagnosed.unrouted, equal_to({"10.0.0.1", "fd00::1", "10.0.0.2"}))
        assert_that(self.diagnosed.listings, equal_to(2))

    def test_address_gets_a_short_lifetime_before_the_reset(self) -> None:
        """An address that no longer receives must not remain if the process dies then."""
        self.diagnosed.connect("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True))
        lifetimes = parse(self.host.requests[0][2][8:])[6]
        assert_that(struct.unpack("=IIII", lifetimes)[1], equal_to(1))

    def test_address_without_connections_is_only_removed(self) -> None:
        self.apply(RemoveAddress(ADDRESS, True))
        assert_that(self.kinds(), equal_to(ONLY_REMOVAL))

    def test_connections_are_not_reset_unless_requested(self) -> None:
        self.diagnosed.connect("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS))
        assert_that([self.kinds(), self.diagnosed.listings], equal_to([ONLY_REMOVAL, 0]))

    def test_no_reset_if_the_ip_remains_with_another_prefix(self) -> None:
        self.host.add((2, PLACE[1], 24))
        self.harness.advance()
        self.diagnosed.connect("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True))
        assert_that([self.kinds(), self.diagnosed.ended], equal_to([ONLY_REMOVAL, []]))

    def test_no_reset_if_the_same_batch_adds_the_address_again(self) -> None:
        self.diagnosed.connect("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True), AddAddress(ADDRESS))
        assert_that(self.diagnosed.ended, empty())

    def test_address_is_recreated_after_a_failed_removal(self) -> None:
        """Its local route is gone, so it would receive nothing."""
        self.diagnosed.connect("10.0.0.1")
        self.host.refuse[PLACE[1]] = errno.ENOBUFS, ""
        self.one_error(RemoveAddress(ADDRESS, True))
        self.host.refuse.clear()
        for wanted in ([DELETE_ADDRESS, NEW_ADDRESS], [NEW_ADDRESS]):
            self.host.requests.clear()
            self.apply(AddAddress(ADDRESS))
            assert_that(self.kinds(), equal_to(wanted))

    def test_many_connections_are_reset_in_several_rounds(self) -> None:
        self.diagnosed.connect(*["10.0.0.1"] * (2 * MOST + 7), "10.0.0.2")
        self.apply(RemoveAddress(ADDRESS, True), RemoveAddress(OTHER, True))
        assert_that(self.diagnosed.connections, empty())
        assert_that([ip for ip, receiving in self.diagnosed.ended if receiving], empty())

    def test_time_limit_logs_remaining_connections_and_removes_the_address(self) -> None:
        self.patch(connection_reset, "TIME_LIMIT", 0)
        self.diagnosed.connect(*["10.0.0.1"] * (MOST + 7))
        with capturedLogs() as events:
            assert_that(self.apply(RemoveAddress(ADDRESS, True)), equal_to([None]))
        assert_that(len(self.diagnosed.connections), equal_to(7))
        assert_that(
            formatEvent(events[0]), all_of(contains_string("not all"), contains_string("10.0.0.1"))
        )

    def test_refused_reset_does_not_block_the_removal(self) -> None:
        self.diagnosed.resets = errno.EPERM
        self.diagnosed.connect("10.0.0.1")
        assert_that(self.apply(RemoveAddress(ADDRESS, True)), equal_to([None]))

    def test_error_for_one_socket_does_not_stop_other_resets(self) -> None:
        for error in sorted(UNABLE):
            self.diagnosed.connect("10.0.0.1", error=error)
            self.diagnosed.connect("10.0.0.1")
            self.apply(RemoveAddress(ADDRESS, True))
            assert_that([one.error for one in self.diagnosed.connections], equal_to([error]))
            self.diagnosed.connections.clear()
            self.apply(AddAddress(ADDRESS))

    def test_full_round_of_unresettable_sockets_does_not_hide_others(self) -> None:
        self.diagnosed.connect(*["10.0.0.1"] * MOST, error=errno.EOPNOTSUPP)
        self.diagnosed.connect("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True))
        assert_that(self.diagnosed.ended, equal_to([("10.0.0.1", False)]))

    def test_orphan_in_fin_wait_2_causes_no_warning(self) -> None:
        """Linux 5 cannot destroy such a socket."""
        self.diagnosed.connect("10.0.0.1", state=FIN_WAIT2, timer=TIME_WAIT, error=errno.EOPNOTSUPP)
        with capturedLogs() as events:
            self.apply(RemoveAddress(ADDRESS, True))
        assert_that([self.kinds(), events], equal_to([ONLY_REMOVAL, []]))

    def test_kernel_that_cannot_list_connections_is_not_asked_again(self) -> None:
        self.diagnosed.lists = errno.ENOENT
        self.assert_not_asked_again()

    def test_kernel_that_cannot_reset_connections_is_not_asked_again(self) -> None:
        self.diagnosed.resets = errno.EOPNOTSUPP
        self.assert_not_asked_again()

    def assert_not_asked_again(self) -> None:
        """Check that one warning is logged, and that addresses are still removed."""
        self.diagnosed.connect("10.0.0.1", "10.0.0.1", "10.0.0.2")
        with capturedLogs() as events:
            ended = [
                *self.apply(RemoveAddress(ADDRESS, True)),
                *self.apply(RemoveAddress(OTHER, True)),
            ]
        assert_that(ended, equal_to([None, None]))
        assert_that([self.diagnosed.listings, self.diagnosed.ended], equal_to([1, []]))
        assert_that([event["log_level"] for event in events], equal_to([LogLevel.warn]))
