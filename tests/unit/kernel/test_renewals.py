"""Repeated renewals are encoded once, and planned again only after a change."""

from __future__ import annotations

import errno
import struct

from hamcrest import assert_that, equal_to, has_length, same_instance

from flip.errors import AddressError
from flip.kernel.interface import AddAddress, RemoveAddress, Renewal
from flip.kernel.netlink.exchange import ANSWER_LIMIT
from flip.kernel.netlink.rtnetlink import ACK, REQUEST
from tests.support.matchers import not_
from tests.support.sockets import FakeSocket
from tests.unit.kernel.case import ADDRESS, ADDRESS6, OTHER, PLACE, PLACE6, ChangesTestCase
from tests.unit.kernel.scripted import ERROR, HEADER, NEW_ADDRESS, Entry, Interface, message

PLACES = (PLACE, PLACE6)


class RenewalTests(ChangesTestCase):
    """Two addresses with a lifetime of 3 seconds."""

    def setUp(self) -> None:
        super().setUp()
        self.apply(AddAddress(ADDRESS, 3, "flip"), AddAddress(ADDRESS6, 3))
        self.harness.advance()
        self.renewal = Renewal([AddAddress(ADDRESS, 9, "flip"), AddAddress(ADDRESS6, 9)])
        self.host.requests.clear()

    def renew(self) -> list[AddressError | None]:
        """Renew both."""
        return self.successResultOf(self.kernel.apply(self.renewal))

    def lifetimes(self) -> list[int]:
        """Return the lifetimes in the kernel."""
        return [self.host.addresses[place].valid for place in PLACES]

    def test_lifetimes_are_renewed_without_acknowledgements(self) -> None:
        assert_that(self.renew(), equal_to([None, None]))
        assert_that(self.lifetimes(), equal_to([9, 9]))
        asked = {flags & (ACK | REQUEST) for _, flags, _ in self.host.requests}
        assert_that(asked, equal_to({REQUEST}))

    def test_repeated_renewal_reuses_the_encoded_requests(self) -> None:
        self.renew()
        packed = self.renewal.packed[9]
        for place in PLACES:
            self.host.addresses[place] = self.host.addresses[place]._replace(valid=1)
        assert_that(self.renew(), equal_to([None, None]))
        assert_that(self.lifetimes(), equal_to([9, 9]))
        assert_that(self.renewal.packed[9], same_instance(packed))

    def test_renewal_is_planned_again_after_the_host_gains_an_address(self) -> None:
        """That address can change the scope that the VIPs need."""
        self.renew()
        packed = self.renewal.packed[9]
        self.host.add((PLACE[0], bytes((198, 51, 100, 7)), 24), Entry(label=b"eth0"))
        self.harness.advance()
        assert_that(self.renew(), equal_to([None, None]))
        assert_that(self.renewal.packed[9], not_(same_instance(packed)))

    def test_refused_renewal_does_not_affect_the_others(self) -> None:
        self.renew()
        self.host.refuse[PLACE[1]] = errno.EPERM, ""
        self.host.addresses[PLACE6] = Entry(valid=1)
        error, other = self.renew()
        assert error is not None
        assert_that([error.errno, other], equal_to([errno.EPERM, None]))
        assert_that(self.lifetimes()[1], equal_to(9))
        self.host.refuse.clear()
        assert_that(self.renew(), equal_to([None, None]))

    def test_removed_address_is_added_again_and_notified(self) -> None:
        self.renew()
        self.host.remove(PLACE)
        self.harness.advance()
        assert_that(self.renew(), equal_to([None, None]))
        self.harness.advance()
        expected = [("vanished", str(ADDRESS)), ("appeared", str(ADDRESS))]
        assert_that(self.harness.observer.events[-2:], equal_to(expected))

    def test_renewal_uses_the_new_index_of_a_recreated_interface(self) -> None:
        self.renew()
        self.host.remove_link(2)
        self.host.set_link(7, Interface("eth0"))
        assert_that(self.renew(), equal_to([None, None]))
        numbers = {number for number, _, _ in self.host.addresses}
        assert_that(numbers, equal_to({7}))

    def test_renewal_corrects_an_externally_changed_scope(self) -> None:
        self.renew()
        self.host.remove(PLACE)
        self.host.add(PLACE, Entry(valid=9, label=b"eth0"))
        self.renew()
        assert_that(self.host.addresses[PLACE].scope, not_(equal_to(0)))

    def test_lost_replies_cause_acknowledged_renewals(self) -> None:
        self.renew()
        self.host.sock("requests").queue.append(OSError(errno.ENOBUFS, "No buffer space available"))
        self.host.requests.clear()
        assert_that(self.renew(), equal_to([None, None]))
        acknowledged = [flags for kind, flags, _ in self.host.requests if flags & ACK]
        assert_that(len(acknowledged) >= len(self.renewal), equal_to(True))

    def test_late_reply_to_another_request_is_ignored(self) -> None:
        self.renew()
        late = struct.pack("=i", -errno.EPERM) + HEADER.pack(16, NEW_ADDRESS, 5, 77, 0)
        self.host.sock("requests").queue.append((message(ERROR, late, 77, 0x100), (0, 0)))
        self.host.requests.clear()
        assert_that(self.renew(), equal_to([None, None]))
        assert_that(self.host.requests, has_length(2))

    def test_lifetime_shrinks_as_the_deadline_approaches(self) -> None:
        self.renewal = Renewal(AddAddress(address, 9, by=9.5) for address in (ADDRESS, ADDRESS6))
        self.renew()
        self.harness.advance(0.4)
        self.renew()
        assert_that(self.lifetimes(), equal_to([9, 9]))
        self.harness.advance(0.4)
        assert_that(self.renew(), equal_to([None, None]))
        assert_that(self.lifetimes(), equal_to([8, 8]))
        assert not any(flags & ACK for _, flags, _ in self.host.requests), "not the fast path"

    def test_renewal_after_its_deadline_is_not_sent(self) -> None:
        self.renewal = Renewal([AddAddress(ADDRESS, 1, by=1.2)])
        self.harness.advance(2)
        assert_that([error.errno for error in self.renew()], equal_to([errno.ETIME]))
        assert_that(self.host.requests, has_length(0))

    def test_lifetime_that_no_longer_fits_after_a_wait_never_reaches_the_kernel(self) -> None:
        self.renewal = Renewal(AddAddress(address, 9, by=9.5) for address in (ADDRESS, ADDRESS6))
        lock = self.kernel._exchange._lock
        lock.acquire()  # as a dump does
        renewed = self.kernel.apply(self.renewal)
        self.harness.advance(2)
        lock.release()
        assert_that(self.successResultOf(renewed), equal_to([None, None]))
        assert_that(self.host.requests, has_length(2))
        assert_that(self.lifetimes(), equal_to([7, 7]))

    def test_address_that_expires_while_its_renewal_waits_is_not_restored(self) -> None:
        self.renewal.restore_by = 3.0
        lock = self.kernel._exchange._lock
        lock.acquire()
        renewed = self.kernel.apply(self.renewal)
        self.host.remove(PLACE)
        self.harness.advance(4)
        lock.release()
        gone, present = self.successResultOf(renewed)
        assert_that((gone.errno, present), equal_to((errno.ETIME, None)))
        assert_that(PLACE in self.host.addresses, equal_to(False))
        assert_that(self.host.addresses[PLACE6].valid, equal_to(9))

    def test_renewal_is_repeated_with_a_shorter_lifetime_after_a_stall(self) -> None:
        self.renewal = Renewal(AddAddress(address, 9, by=9.5) for address in (ADDRESS, ADDRESS6))
        self.renew()
        send, late = self.host.sock("requests").sent_to, [5.0]

        def stall(sock: FakeSocket, data: bytes) -> None:
            send(sock, data)
            self.harness.pass_time(late.pop() if late else 0.0)

        self.host.sock("requests").sent_to = stall
        renewed = self.kernel.apply(self.renewal)
        self.harness.advance()
        assert_that(self.successResultOf(renewed), equal_to([None, None]))
        assert_that(self.lifetimes(), equal_to([4, 4]))

    def test_address_removed_behind_a_queued_renewal_stays_removed(self) -> None:
        answered = self.host.answers
        self.host.answers = lambda datagram: []
        before = self.kernel.apply([AddAddress(OTHER)])  # its reply is delayed
        renewed, removed = (
            self.kernel.apply(self.renewal),
            self.kernel.apply([RemoveAddress(ADDRESS)]),
        )
        self.host.answers = answered
        self.harness.advance(ANSWER_LIMIT)
        for done in (before, renewed, removed):
            self.successResultOf(done)
        assert_that(self.kernel.addresses().keys(), equal_to({OTHER, ADDRESS6}))
        assert_that(PLACE in self.host.addresses, equal_to(False))

    def test_renewal_fails_after_stop(self) -> None:
        self.renew()
        self.kernel.stop()
        assert_that([error is None for error in self.renew()], equal_to([False, False]))
