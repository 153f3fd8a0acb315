"""Bulk changes are not acknowledged, but the address table stays correct."""

from __future__ import annotations

import errno
import socket

from hamcrest import assert_that, equal_to

from flip.kernel.addressing import plans
from flip.kernel.interface import AddAddress, RemoveAddress, Renewal
from flip.kernel.netlink.rtnetlink import ACK
from tests.unit.kernel.case import ChangesTestCase

PLACES = [(2, bytes((10, 1, 0, n)), 32) for n in range(10)]
ANCHOR = "127.128.0.1"
ANCHORED = (2, socket.inet_aton(ANCHOR), 32)


class BulkTests(ChangesTestCase):
    """Ten addresses with the same settings."""

    def setUp(self) -> None:
        super().setUp()
        self.patch(plans, "answers_for_host", lambda interface: True)
        self.patch(plans, "promotes", lambda interface: False)
        self.addresses = [self.host.address(place) for place in PLACES]

    def test_bulk_requests_equal_single_ones_without_acknowledgements(self) -> None:
        self.host.add((2, bytes((10, 1, 0, 99)), 24))
        self.harness.advance()
        own = [*self.kernel.addresses()]
        puts = [AddAddress(one, 5, "flip") for one in self.addresses]
        removals = [RemoveAddress(one) for one in self.addresses]
        for change in (*puts, *removals):
            self.apply(change)
        expected = [(kind, flags & ~ACK, payload) for kind, flags, payload in self.host.requests]
        self.host.requests.clear()
        self.apply(*puts)
        assert_that([*self.kernel.addresses()], equal_to(own + self.addresses))
        self.apply(*removals)
        assert_that([*self.kernel.addresses()], equal_to(own))
        assert_that(self.host.requests, equal_to(expected))

    def test_address_removed_during_a_bulk_add_is_added_again(self) -> None:
        requests, once = self.host.sock("requests"), [PLACES[3]]
        send = requests.sent_to

        def meddle(sock, data) -> None:
            send(sock, data)
            if once:
                self.host.remove(once.pop())

        requests.sent_to = meddle
        self.apply(*map(AddAddress, self.addresses))
        assert_that(set(self.host.addresses), equal_to(set(PLACES)))

    def test_only_the_anchor_is_renewed(self) -> None:
        renewal = Renewal(AddAddress(one, 5, anchor=ANCHOR) for one in self.addresses)
        self.apply(*renewal)
        self.host.requests.clear()
        renewal.valid = 7
        assert_that(set(self.successResultOf(self.kernel.apply(renewal))), equal_to({None}))
        found = len(self.host.requests), self.host.addresses[ANCHORED].valid
        assert_that(found, equal_to((1, 7)))

    def test_anchor_that_was_added_too_late_is_removed(self) -> None:
        """The anchor would keep all its addresses beyond their deadline."""
        late = [2.0]
        self.host.working = lambda: self.harness.pass_time(late.pop() if late else 0.0)
        done = self.kernel.apply(
            [AddAddress(one, 3, by=3.0, anchor=ANCHOR) for one in self.addresses]
        )
        self.harness.advance()
        assert_that({error.errno for error in self.successResultOf(done)}, equal_to({errno.ETIME}))
        assert_that(ANCHORED in self.host.addresses, equal_to(False))

    def test_refused_anchor_fails_all_its_addresses(self) -> None:
        """They would never expire without it."""
        self.host.refuse[ANCHORED[1]] = errno.EPERM, ""
        errors = self.apply(*(AddAddress(one, 3, anchor=ANCHOR) for one in self.addresses))
        assert_that({error.errno for error in errors}, equal_to({errno.EPERM}))
