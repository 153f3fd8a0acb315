"""Who is connected to an address that is removed, by `flip.kernel.connection_reset`."""

from __future__ import annotations

import errno
import struct

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.logger import LogLevel, capturedLogs, formatEvent

from flip.kernel import connection_reset
from flip.kernel.connections import MOST, TIME_WAIT, UNABLE
from flip.kernel.interface import AddAddress, RemoveAddress
from tests.kernel.diagnosis import FIN_WAIT2, LISTEN
from tests.kernel.scripted import DELETE_ADDRESS, DELETE_ROUTE, NEW_ADDRESS, parse
from tests.kernel.test_changes import ADDRESS, ADDRESS6, OTHER, PLACE, ChangesTestCase

GONE = [DELETE_ADDRESS]


class FarewellTests(ChangesTestCase):
    """Addresses that are removed while somebody is connected to them."""

    def setUp(self) -> None:
        super().setUp()
        self.diagnosed = self.host.diagnosed
        assert_that(
            self.apply(AddAddress(ADDRESS), AddAddress(ADDRESS6), AddAddress(OTHER)),
            equal_to([None] * 3),
        )
        self.host.requests.clear()

    def test_reset(self) -> None:
        """Those to the address are, once it receives nothing more; no others, and no service."""
        self.diagnosed.have("10.0.0.1", OTHER.ip, "fd00::1", "10.0.0.11")
        self.diagnosed.have("10.0.0.1", mapped=True)
        self.diagnosed.have("10.0.0.1", state=LISTEN)
        assert_that(
            self.apply(RemoveAddress(ADDRESS, True), RemoveAddress(OTHER)), equal_to([None, None])
        )
        assert_that(self.diagnosed.ended, equal_to([("10.0.0.1", False)] * 2))
        wanted = [NEW_ADDRESS, DELETE_ROUTE, DELETE_ADDRESS, DELETE_ADDRESS]
        assert_that(self.kinds(), equal_to(wanted))

    def test_link_local(self) -> None:
        """The same IP on another link is a different address, with its own connections."""
        here, there = (ADDRESS6._replace(ip="fe80::1", interface=one) for one in ("eth0", "eth1"))
        self.apply(AddAddress(here), AddAddress(there))
        for number in (2, 3):
            self.diagnosed.have("fe80::1", interface=number)
        self.apply(RemoveAddress(here, True))
        assert_that([one.interface for one in self.diagnosed.there], equal_to([3]))
        (route,) = (payload for kind, _, payload in self.host.requests if kind == DELETE_ROUTE)
        assert_that(parse(route[12:])[4], equal_to(struct.pack("=I", 2)))

    def test_both_families(self) -> None:
        """One listing covers all addresses; a second confirms that no connection is left."""
        self.diagnosed.have("fd00::1", "10.0.0.2", "10.0.0.1")
        self.apply(*(RemoveAddress(one, True) for one in (ADDRESS, ADDRESS6, OTHER)))
        assert_that(self.diagnosed.there, empty())
        assert_that(self.diagnosed.deaf, equal_to({"10.0.0.1", "fd00::1", "10.0.0.2"}))
        assert_that(self.diagnosed.questions, equal_to(2))

    def test_ends_by_itself(self) -> None:
        """What receives nothing any more would not stay, should this process end right then."""
        self.diagnosed.have("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True))
        lifetimes = parse(self.host.requests[0][2][8:])[6]
        assert_that(struct.unpack("=IIII", lifetimes)[1], equal_to(1))

    def test_nobody(self) -> None:
        """Where nobody is connected an address is removed, no more."""
        self.apply(RemoveAddress(ADDRESS, True))
        assert_that(self.kinds(), equal_to(GONE))

    def test_unasked(self) -> None:
        """Nothing is reset that nobody asked for."""
        self.diagnosed.have("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS))
        assert_that([self.kinds(), self.diagnosed.questions], equal_to([GONE, 0]))

    def test_stays(self) -> None:
        """Nor where the host keeps the address, with another prefix length."""
        self.host.put((2, PLACE[1], 24))
        self.bench.turn()
        self.diagnosed.have("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True))
        assert_that([self.kinds(), self.diagnosed.ended], equal_to([GONE, []]))

    def test_put_again(self) -> None:
        """Nor where another data point takes it in the same moment."""
        self.diagnosed.have("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True), AddAddress(ADDRESS))
        assert_that(self.diagnosed.ended, empty())

    def test_not_removed(self) -> None:
        """What the kernel did not remove is made anew when it is taken again, or it is deaf."""
        self.diagnosed.have("10.0.0.1")
        self.host.refuse[PLACE[1]] = errno.ENOBUFS, ""
        self.one_error(RemoveAddress(ADDRESS, True))
        self.host.refuse.clear()
        for wanted in ([DELETE_ADDRESS, NEW_ADDRESS], [NEW_ADDRESS]):
            self.host.requests.clear()
            self.apply(AddAddress(ADDRESS))
            assert_that(self.kinds(), equal_to(wanted))

    def test_many(self) -> None:
        """All connections are reset, in as many rounds as needed."""
        self.diagnosed.have(*["10.0.0.1"] * (2 * MOST + 7), "10.0.0.2")
        self.apply(RemoveAddress(ADDRESS, True), RemoveAddress(OTHER, True))
        assert_that(self.diagnosed.there, empty())
        assert_that([ip for ip, receiving in self.diagnosed.ended if receiving], empty())

    def test_time_limit(self) -> None:
        """Connections that are left at the time limit are logged, and the address is removed."""
        self.patch(connection_reset, "TIME_LIMIT", 0)
        self.diagnosed.have(*["10.0.0.1"] * (MOST + 7))
        with capturedLogs() as events:
            assert_that(self.apply(RemoveAddress(ADDRESS, True)), equal_to([None]))
        assert_that(len(self.diagnosed.there), equal_to(7))
        assert_that(formatEvent(events[0]), contains_string("not all connections to 10.0.0.1"))

    def test_refused(self) -> None:
        """Connections that the kernel refuses to reset do not block the removal."""
        self.diagnosed.resets = errno.EPERM
        self.diagnosed.have("10.0.0.1")
        assert_that(self.apply(RemoveAddress(ADDRESS, True)), equal_to([None]))

    def test_error_about_one_socket(self) -> None:
        """Whatever the error is, the other connections are reset, now and in later releases."""
        for error in sorted(UNABLE):
            self.diagnosed.have("10.0.0.1", error=error)
            self.diagnosed.have("10.0.0.1")
            self.apply(RemoveAddress(ADDRESS, True))
            assert_that([one.error for one in self.diagnosed.there], equal_to([error]))
            self.diagnosed.there.clear()
            self.apply(AddAddress(ADDRESS))

    def test_many_that_remain(self) -> None:
        """A whole round of sockets that cannot be reset does not hide the ones behind them."""
        self.diagnosed.have(*["10.0.0.1"] * MOST, error=errno.EOPNOTSUPP)
        self.diagnosed.have("10.0.0.1")
        self.apply(RemoveAddress(ADDRESS, True))
        assert_that(self.diagnosed.ended, equal_to([("10.0.0.1", False)]))

    def test_closed_sockets(self) -> None:
        """An orphan in FIN-WAIT-2, which Linux 5 cannot destroy, is no reason for a warning."""
        self.diagnosed.have("10.0.0.1", state=FIN_WAIT2, timer=TIME_WAIT, error=errno.EOPNOTSUPP)
        with capturedLogs() as events:
            self.apply(RemoveAddress(ADDRESS, True))
        assert_that([self.kinds(), events], equal_to([GONE, []]))

    def test_no_lists(self) -> None:
        """A kernel that tells of no connections is not asked again."""
        self.diagnosed.lists = errno.ENOENT
        self.assert_not_asked_again()

    def test_no_resets(self) -> None:
        """Nor is one that resets none."""
        self.diagnosed.resets = errno.EOPNOTSUPP
        self.assert_not_asked_again()

    def assert_not_asked_again(self) -> None:
        """That is said once, and addresses go all the same."""
        self.diagnosed.have("10.0.0.1", "10.0.0.1", "10.0.0.2")
        with capturedLogs() as events:
            ended = [
                *self.apply(RemoveAddress(ADDRESS, True)),
                *self.apply(RemoveAddress(OTHER, True)),
            ]
        assert_that(ended, equal_to([None, None]))
        assert_that([self.diagnosed.questions, self.diagnosed.ended], equal_to([1, []]))
        assert_that([event["log_level"] for event in events], equal_to([LogLevel.warn]))
