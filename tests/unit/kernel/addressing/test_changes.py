"""Address changes against a kernel that refuses requests, loses replies or changes meanwhile."""

from __future__ import annotations

import errno
import struct
from collections.abc import Sequence

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from twisted.internet.defer import Deferred, succeed

from flip.errors import AddressError
from flip.kernel.addressing import plans
from flip.kernel.connection_reset import ConnectionResetter
from flip.kernel.interface import PROTOCOL, AddAddress, Address, RemoveAddress
from flip.kernel.netlink.exchange import ANSWER_LIMIT, ATTEMPTS
from flip.kernel.netlink.rtnetlink import ACK, HOST, REQUEST
from tests.support.matchers import contains_exactly, has_item, has_items, has_properties, not_
from tests.unit.kernel.case import ADDRESS, ADDRESS6, OTHER, PLACE, PLACE6, ChangesTestCase
from tests.unit.kernel.scripted import (
    DELETE_ADDRESS,
    ERROR,
    FOREVER,
    GET_ADDRESS,
    GET_LINK,
    GET_ROUTE,
    HEADER,
    NEW_ADDRESS,
    SET_LINK,
    Entry,
    Interface,
    Place,
    message,
)


class AddTests(ChangesTestCase):
    """Adding addresses."""

    def test_address_is_added_with_lifetime_label_and_mark(self) -> None:
        assert_that(self.apply(AddAddress(ADDRESS, 3, "flip")), equal_to([None]))
        expected = Entry(3, 3, 0, b"eth0:flip", PROTOCOL, HOST)
        assert_that(self.host.addresses[PLACE], equal_to(expected))
        assert_that(
            self.kernel.addresses()[ADDRESS],
            has_properties(until=3.0, label="flip", marked=True, serving=True),
        )

    def test_change_is_known_before_its_notification(self) -> None:
        """Linux acknowledges an IPv6 address before it sends the notification."""
        self.patch(self.host, "notify", lambda kind, payload: None)
        self.apply(AddAddress(ADDRESS6, 3), AddAddress(ADDRESS, None, "flip"))
        known = self.kernel.addresses()
        assert_that(known[ADDRESS6], has_properties(until=3.0, label=None, serving=True))
        assert_that(known[ADDRESS], has_properties(until=None, label="flip", serving=True))
        self.apply(RemoveAddress(ADDRESS6), RemoveAddress(ADDRESS))
        assert_that(known, empty())

    def test_concurrent_external_changes_are_known_when_apply_fires(self) -> None:
        put = self.host.add

        def both(place: Place, entry: Entry) -> None:
            put((3, *place[1:]), entry)
            put(place, entry)

        self.patch(self.host, "add", both)
        self.apply(AddAddress(ADDRESS))
        assert_that(self.kernel.addresses(), has_length(2))

    def test_address_without_a_lifetime_is_permanent(self) -> None:
        self.apply(AddAddress(ADDRESS))
        assert_that(self.host.addresses[PLACE].valid, equal_to(FOREVER))
        assert_that(self.kernel.addresses()[ADDRESS].until, equal_to(None))

    def test_ipv6_address_skips_dad_and_a_128_is_deprecated(self) -> None:
        """Neither address gets a prefix route, and the /128 is never a source."""
        self.apply(AddAddress(ADDRESS6, 3, "flip"))
        entry = self.host.addresses[PLACE6]
        assert_that(entry, equal_to(Entry(3, 0, 0x02 | 0x200, b"", PROTOCOL)))
        self.apply(AddAddress(Address("eth0", "fd00::2", 64)))
        entry = self.host.addresses[2, PLACE6[1][:-1] + b"\2", 64]
        assert_that(entry, equal_to(Entry(FOREVER, FOREVER, 0x02 | 0x200, b"", PROTOCOL)))

    def test_leased_ipv6_prefix_is_a_128_only_to_linux(self) -> None:
        address = ADDRESS6._replace(prefix=64)
        self.apply(AddAddress(address, 3))
        self.harness.advance()
        expected = Entry(3, 3, 0x02 | 0x200, b"", PROTOCOL, metric=0xF11B0040)
        assert_that(self.host.addresses[PLACE6], equal_to(expected))
        assert_that([*self.kernel.places(address.ip)], equal_to([address]))
        self.apply(RemoveAddress(address))
        assert_that(PLACE6 in self.host.addresses, equal_to(False))

    def test_ipv6_prefix_that_an_earlier_release_has_leased_is_not_replaced(self) -> None:
        self.host.add((*PLACE6[:2], 64), Entry(9, 9, 0x02 | 0x200, b"", PROTOCOL))
        self.apply(AddAddress(ADDRESS6._replace(prefix=64), 3))
        assert_that(self.host.addresses[*PLACE6[:2], 64].valid, equal_to(3))

    def test_existing_32_gets_host_scope_without_a_gap(self) -> None:
        """Host scope keeps it from being selected as a source."""
        self.host.add(PLACE, Entry(label=b"eth0", protocol=PROTOCOL))
        seen: list[int] = []
        notify = self.host.notify

        def count_addresses(kind: int, payload: bytes) -> None:
            seen.append(sum(place[1] == PLACE[1] for place in self.host.addresses))
            notify(kind, payload)

        self.patch(self.host, "notify", count_addresses)
        assert_that(self.apply(AddAddress(ADDRESS, 9, "flip")), equal_to([None]))
        expected = Entry(9, 9, 0, b"eth0:flip", PROTOCOL, HOST)
        assert_that(self.host.addresses, equal_to({PLACE: expected}))
        assert_that(min(seen), equal_to(1))
        self.host.requests.clear()
        self.apply(AddAddress(ADDRESS, 9), AddAddress(Address("eth0", "10.0.0.9", 24)))
        assert_that(self.kinds(), equal_to([NEW_ADDRESS] * 2))
        assert_that(self.host.addresses[2, b"\x0a\0\0\x09", 24].scope, equal_to(0))

    def test_scope_is_global_if_host_scope_would_not_answer_arp(self) -> None:
        self.patch(plans, "answers_for_host", lambda interface: False)
        self.apply(AddAddress(ADDRESS))
        self.apply(AddAddress(ADDRESS))
        assert_that(self.host.addresses[PLACE].scope, equal_to(0))
        assert_that(self.kinds(), equal_to([NEW_ADDRESS] * 2))

    def test_renewal_changes_the_lifetime_and_keeps_the_label(self) -> None:
        self.apply(AddAddress(ADDRESS, 3, "flip"))
        self.harness.reactor.advance(2)
        self.apply(AddAddress(ADDRESS, 3))
        assert_that(
            self.kernel.addresses()[ADDRESS], has_properties(until=5.0, label="flip", marked=True)
        )

    def test_lifetime_is_cut_to_whole_seconds_before_the_deadline(self) -> None:
        self.harness.advance(0.5)
        late = Address("eth0", "10.0.0.3", 32)
        changes = [
            AddAddress(ADDRESS, 9, by=4.4),
            AddAddress(OTHER, 2, by=4.4),
            AddAddress(ADDRESS6, by=4.4),
        ]
        *results, error = self.apply(*changes, AddAddress(late, 9, by=1.4))
        assert_that(results, equal_to([None] * 3))
        assert error is not None
        assert_that(error.errno, equal_to(errno.ETIME))
        lifetimes = {place[1]: entry.valid for place, entry in self.host.addresses.items()}
        expected = {PLACE[1]: 3, b"\x0a\0\0\x02": 2, PLACE6[1]: 3}
        assert_that(lifetimes, equal_to(expected))

    def test_stall_past_the_deadline_fails_but_records_the_address(self) -> None:
        self.host.working = lambda: self.harness.pass_time(slow)
        slow = 0.05
        assert_that(self.apply(AddAddress(ADDRESS, by=3.0)), equal_to([None]))
        self.harness.advance(0.95)
        slow = 5.0
        assert_that(self.one_error(AddAddress(ADDRESS, by=3.0)).errno, equal_to(errno.ETIME))
        assert_that(self.kernel.addresses()[ADDRESS].until, equal_to(8.0))
        self.harness.advance()
        assert_that(
            self.apply(AddAddress(OTHER, 9)), equal_to([None])
        )  # no deadline, so it cannot be late

    def test_later_batches_get_shorter_lifetimes(self) -> None:
        places: list[Place] = [(2, struct.pack("!BBH", 10, 1, n), 32) for n in range(100)]
        self.host.working = lambda: self.harness.pass_time(0.01)
        ends: list[float] = []
        put = self.host.add

        def timed(place: Place, entry: Entry) -> None:
            ends.append(self.harness.reactor.seconds() + entry.valid)
            put(place, entry)

        self.patch(self.host, "add", timed)
        pending = self.kernel.apply([AddAddress(self.host.address(p), 9, by=2.0) for p in places])
        while not pending.called:
            self.harness.iterate()
            self.harness.pass_time(0.05)
        errors = [error for error in self.successResultOf(pending) if error]
        assert_that({error.errno for error in errors}, equal_to({errno.ETIME}))
        assert_that(len(errors) in range(20, 80), f"{len(errors)} of 100 came too late")
        # The duration of a batch is unknown before the first reply.
        assert_that(max(ends) < 2.1, f"the last one would end at {max(ends)}")

    def test_changes_of_one_address_are_applied_in_order(self) -> None:
        changes: list[AddAddress | RemoveAddress]
        changes = [
            AddAddress(ADDRESS),
            RemoveAddress(ADDRESS),
            AddAddress(ADDRESS, 9),
            AddAddress(OTHER),
            RemoveAddress(OTHER),
        ]
        assert_that(self.apply(*changes), equal_to([None] * 5))
        assert_that(self.host.addresses, equal_to({PLACE: self.host.addresses[PLACE]}))
        assert_that(self.host.addresses[PLACE].valid, equal_to(9))
        assert_that(list(self.kernel.addresses()), equal_to([ADDRESS]))

    def test_refusal_has_the_errno_and_a_readable_message(self) -> None:
        for number, text, word in (
            (errno.EPERM, "", "CAP_NET_ADMIN is missing: run flip as root"),
            (errno.ENOBUFS, "", "temporarily out of memory (No buffer space available)"),
            (errno.EINVAL, "ipv4: Invalid scope value", "10.0.0.1/32 on eth0: ipv4: Invalid scope"),
        ):
            self.host.refuse[PLACE[1]] = number, text
            error = self.one_error(AddAddress(ADDRESS))
            assert_that(error.errno, equal_to(number))
            assert_that(str(error), contains_string(word))
        assert_that(self.kernel.addresses(), empty())

    def test_error_for_disabled_ipv6_names_the_sysctl(self) -> None:
        """The kernel only reports "permission denied"."""
        self.host.refuse[PLACE6[1]] = errno.EACCES, "IPv6 is disabled on this device"
        error = self.one_error(AddAddress(ADDRESS6))
        assert_that(str(error), contains_string("sysctl -w net.ipv6.conf.eth0.disable_ipv6=0"))

    def test_eexist_is_success_only_if_the_address_is_present(self) -> None:
        self.host.add(PLACE)
        self.host.refuse[PLACE[1]] = errno.EEXIST, ""
        assert_that(self.apply(AddAddress(ADDRESS)), equal_to([None]))
        self.host.refuse[PLACE6[1]] = errno.EEXIST, ""
        assert_that(self.one_error(AddAddress(ADDRESS6)).errno, equal_to(errno.EEXIST))

    def test_unmanaged_ipv6_address_with_another_prefix_is_a_conflict(self) -> None:
        """The kernel would acknowledge the request and change nothing."""
        self.host.add((*PLACE6[:2], 64))
        error = self.one_error(AddAddress(ADDRESS6))
        assert_that(str(error), contains_string("fd00::1/64"))
        assert_that(self.host.requests, empty())

    def test_own_ipv6_address_with_a_former_prefix_is_replaced(self) -> None:
        self.host.add((*PLACE6[:2], 64), Entry(protocol=PROTOCOL))
        assert_that(self.apply(AddAddress(ADDRESS6)), equal_to([None]))
        assert_that(list(self.host.addresses), equal_to([PLACE6]))
        assert_that(self.kernel.places("fd00::1"), equal_to((ADDRESS6,)))

    def test_address_that_failed_dad_is_removed_and_added_again(self) -> None:
        self.host.add(PLACE6, Entry(flags=0x08 | 0x40))
        self.harness.advance()
        assert_that(self.kernel.addresses()[ADDRESS6].serving, equal_to(False))
        assert_that(self.apply(AddAddress(ADDRESS6, 3)), equal_to([None]))
        assert_that(self.kinds(), equal_to([DELETE_ADDRESS, NEW_ADDRESS]))
        assert_that(self.kernel.addresses()[ADDRESS6].serving, equal_to(True))

    def test_invalid_changes_fail_individually(self) -> None:
        changes: list[AddAddress | RemoveAddress] = [
            AddAddress(Address("eth0", "10.0.0", 32)),
            AddAddress(Address("eth0", "10.0.0.1", 33)),
            AddAddress(ADDRESS, 0),
            AddAddress(ADDRESS, 2**32),
            AddAddress(ADDRESS, None, "a-long-label"),
            AddAddress(OTHER),
        ]
        *errors, last = self.apply(*changes)
        words = [
            "not a valid IP address",
            "prefix length",
            "lifetime of 0",
            "lifetime of",
            "15 bytes",
        ]
        for error, word in zip(errors, words, strict=True):
            assert_that(str(error), contains_string(word))
        assert_that(last, equal_to(None))
        assert_that(self.kinds(), equal_to([NEW_ADDRESS]))

    def test_promote_secondaries_is_set_once_before_a_subnet_change(self) -> None:
        """Other addresses in the subnet then survive the removal of the primary one."""
        self.host.set_link(2, Interface("eth0", promotes=False))
        self.apply(AddAddress(ADDRESS, 3), AddAddress(ADDRESS6, 3))
        assert_that(self.kinds(), not_(has_item(SET_LINK)))
        wide = Address("eth0", "10.0.0.9", 24)
        self.apply(AddAddress(wide, 3), AddAddress(Address("eth0", "10.0.0.10", 24), 3))
        self.apply(RemoveAddress(wide))
        assert_that(self.host.links[2].promotes, equal_to(True))
        expected = [NEW_ADDRESS] * 2 + [SET_LINK, NEW_ADDRESS, NEW_ADDRESS, DELETE_ADDRESS]
        assert_that(self.kinds(), equal_to(expected))


class RemoveTests(ChangesTestCase):
    """Removing addresses."""

    def test_address_is_removed_regardless_of_lifetime_and_label(self) -> None:
        self.host.add(PLACE, Entry(30, 30, 0, b"eth0:x"))
        assert_that(self.apply(RemoveAddress(ADDRESS)), equal_to([None]))
        assert_that(self.host.addresses, empty())
        assert_that(self.kernel.addresses(), empty())

    def test_removing_an_absent_address_succeeds(self) -> None:
        assert_that(
            self.apply(RemoveAddress(ADDRESS), RemoveAddress(Address("eth7", "10.0.0.1", 32))),
            equal_to([None, None]),
        )

    def test_any_errno_is_success_if_the_address_is_absent(self) -> None:
        for number in (
            *(errno.ENXIO, errno.EOPNOTSUPP, errno.EAFNOSUPPORT, errno.EPERM, errno.EACCES),
            *(errno.EINVAL, errno.ENOENT, errno.ESRCH, errno.ENETDOWN),
        ):
            self.host.refuse[PLACE6[1]] = number, "not here"
            assert_that(self.apply(RemoveAddress(ADDRESS6)), equal_to([None]))

    def test_refused_removal_fails_while_the_table_is_out_of_date(self) -> None:
        self.host.add(PLACE)
        self.host.refuse[PLACE[1]] = errno.EPERM, ""
        self.host.lose_notifications()
        assert_that(self.one_error(RemoveAddress(ADDRESS)).errno, equal_to(errno.EPERM))
        self.harness.advance(2)
        assert_that(self.one_error(RemoveAddress(ADDRESS)).errno, equal_to(errno.EPERM))

    def test_refused_removal_keeps_the_address_in_the_table(self) -> None:
        self.host.add(PLACE)
        self.host.refuse[PLACE[1]] = errno.EPERM, ""
        assert_that(self.one_error(RemoveAddress(ADDRESS)).errno, equal_to(errno.EPERM))
        assert_that(list(self.kernel.addresses()), equal_to([ADDRESS]))


class InterfaceTests(ChangesTestCase):
    """Interfaces that are missing, disappear or return."""

    def test_error_for_an_unknown_interface_lists_the_available_ones(self) -> None:
        error = self.one_error(AddAddress(Address("eth7", "10.0.0.1", 32)))
        assert_that(error.errno, equal_to(errno.ENODEV))
        assert_that(str(error), contains_string("no such interface (available: eth0, eth1, lo)"))

    def test_interface_deleted_before_its_notification_gives_enodev(self) -> None:
        del self.host.links[2]  # without a notification
        error = self.one_error(AddAddress(ADDRESS))
        assert_that(error.errno, equal_to(errno.ENODEV))
        assert_that(str(error), contains_string("eth0 no longer"))
        assert_that(self.apply(RemoveAddress(ADDRESS)), equal_to([None]))

    def test_recreated_interface_is_used_by_its_new_index(self) -> None:
        self.apply(AddAddress(ADDRESS))
        self.host.remove_link(2)
        self.host.set_link(9, Interface("eth0"))
        assert_that(self.apply(AddAddress(ADDRESS)), equal_to([None]))
        assert_that(list(self.host.addresses), equal_to([(9, *PLACE[1:])]))
        assert_that(list(self.kernel.addresses()), equal_to([ADDRESS]))
        assert_that(self.kernel.links()["eth0"].number, equal_to(9))

    def test_address_is_removed_from_a_renamed_interface(self) -> None:
        self.apply(AddAddress(ADDRESS), AddAddress(ADDRESS6))
        self.host.set_link(2, Interface("lan"))
        assert_that(
            self.apply(RemoveAddress(ADDRESS), RemoveAddress(ADDRESS6)), equal_to([None, None])
        )
        assert_that(self.host.addresses, empty())

    def test_address_is_removed_from_a_renamed_interface_and_its_successor(self) -> None:
        self.apply(AddAddress(ADDRESS))
        self.host.set_link(2, Interface("lan"))
        self.host.set_link(7, Interface("eth0"))
        self.apply(AddAddress(ADDRESS))
        assert_that(self.host.addresses, has_length(2))
        assert_that(self.apply(RemoveAddress(ADDRESS)), equal_to([None]))
        assert_that(self.host.addresses, empty())
        self.host.remove_link(2)
        self.host.requests.clear()
        self.apply(RemoveAddress(ADDRESS))
        assert_that(self.kinds(), equal_to([DELETE_ADDRESS]))


class BatchTests(ChangesTestCase):
    """Many changes."""

    def places(self, count: int) -> list[Place]:
        return [(2, struct.pack("!BBH", 10, 1, n), 32) for n in range(count)]

    def test_each_change_in_a_large_batch_has_its_own_result(self) -> None:
        places = self.places(1000)
        bad = set(places[::10])
        for place in bad:
            self.host.refuse[place[1]] = errno.EINVAL, "no"
        requests = self.host.sock("requests")
        sends = len(requests.sent)
        pending = self.kernel.apply([AddAddress(self.host.address(place), 5) for place in places])
        self.harness.advance()
        results = self.successResultOf(pending)
        failed = {place for place, error in zip(places, results, strict=True) if error}
        assert_that(failed, equal_to(bad))
        assert_that(set(self.host.addresses), equal_to(set(places) - bad))
        assert_that(self.kernel.addresses(), has_length(900))
        assert_that(len(requests.sent) - sends < 60)
        self.harness.advance()
        assert_that(self.harness.observer.events, has_length(900))

    def test_slow_kernel_does_not_block_the_reactor(self) -> None:
        requests = self.host.sock("requests")
        slow = 0.001  # seconds per request
        self.host.working = lambda: self.harness.pass_time(slow)
        changes = [AddAddress(self.host.address(place)) for place in self.places(200)]
        pending, turns, longest = self.harness.run_timed(lambda: self.kernel.apply(changes))
        assert_that(self.successResultOf(pending), equal_to([None] * 200))
        assert_that(longest < 0.015, f"{longest} s in one turn")
        assert_that(turns >= 20, f"{turns} turns")
        assert_that(len(requests.sent) > 20)

    def test_later_calls_wait_for_all_batches_of_earlier_ones(self) -> None:
        self.host.working = lambda: self.harness.pass_time(0.001)
        places = self.places(100)
        first = self.kernel.apply([AddAddress(self.host.address(place), 5) for place in places])
        later = self.kernel.apply(
            [RemoveAddress(self.host.address(place)) for place in places[:40:-1]]
        )
        again = self.kernel.apply([AddAddress(self.host.address(places[99]), 7)])
        self.assertNoResult(first)
        for _ in range(200):
            self.harness.iterate()
        for call, count in ((first, 100), (later, 59), (again, 1)):
            assert_that(self.successResultOf(call), equal_to([None] * count))
        assert_that(set(self.host.addresses), equal_to({*places[:41], places[99]}))
        assert_that(self.host.addresses[places[99]].valid, equal_to(7))

    def test_thousand_queued_calls_complete_in_order(self) -> None:
        done: list[int] = []

        def ended(results: Sequence[AddressError | None], n: int) -> None:
            assert_that(results, equal_to([None]))
            done.append(n)

        self.host.answers = lambda datagram: []  # the first one waits for its answer
        first = self.kernel.apply([AddAddress(ADDRESS)])
        self.host.answers = lambda datagram: [datagram]
        for n, place in enumerate(self.places(1000)):
            self.kernel.apply([AddAddress(self.host.address(place))]).addCallback(ended, n)
        self.harness.reactor.advance(ANSWER_LIMIT)
        for _ in range(2000):
            self.harness.iterate()
        self.harness.advance()
        assert_that(self.successResultOf(first), equal_to([None]))
        assert_that(done, equal_to([*range(1000)]))
        assert_that(self.flushLoggedErrors(), empty())

    def test_empty_batch_sends_no_request(self) -> None:
        assert_that(self.apply(), equal_to([]))
        assert_that(self.host.requests, empty())


class UnreliableTests(ChangesTestCase):
    """Answers that are lost, late, wrong or forged."""

    def test_lost_replies_cause_a_retry_and_a_new_dump(self) -> None:
        lost = [0]

        def lose(datagram: bytes) -> list[bytes]:
            lost[0] += 1
            if lost[0] == 2:
                self.host.sock("requests").queue.append(OSError(errno.ENOBUFS, "full"))
            return [] if lost[0] in (2, 3) else [datagram]

        self.host.answers = lose
        pending = self.kernel.apply(
            [AddAddress(ADDRESS, 5), AddAddress(OTHER, 5), AddAddress(ADDRESS6, 5)]
        )
        self.harness.advance()
        assert_that(self.successResultOf(pending), equal_to([None, None, None]))
        assert_that(set(self.kernel.addresses()), equal_to({ADDRESS, OTHER, ADDRESS6}))
        assert_that(self.host.opened["requests"], has_length(2))
        assert_that(self.kinds(), has_items(GET_LINK, GET_ADDRESS))

    def test_change_times_out_after_several_unanswered_attempts(self) -> None:
        self.host.answers = lambda datagram: []
        pending = self.kernel.apply([AddAddress(ADDRESS)])
        for _ in range(ATTEMPTS - 1):
            self.harness.advance(ANSWER_LIMIT)
            self.assertNoResult(pending)
        self.host.answers = lambda datagram: [datagram]
        self.host.refuse.clear()
        asked = len([kind for kind in self.kinds() if kind == NEW_ADDRESS])
        self.harness.advance(ANSWER_LIMIT)
        (error,) = self.successResultOf(pending)
        assert error is not None
        assert_that(error.errno, equal_to(errno.ETIMEDOUT))
        assert_that(asked, equal_to(ATTEMPTS))
        self.harness.advance(1)
        assert_that(list(self.kernel.addresses()), equal_to([ADDRESS]))  # it was added nevertheless

    def test_replies_with_a_wrong_sequence_or_sender_are_ignored(self) -> None:
        requests = self.host.sock("requests")

        def answers(datagram: bytes) -> list[bytes]:
            number = HEADER.unpack_from(datagram)[3]
            refusal = struct.pack("=i", -errno.EPERM) + HEADER.pack(16, NEW_ADDRESS, 5, number, 0)
            requests.queue.append((message(ERROR, refusal, number), (4711, 0)))
            requests.queue.append((message(ERROR, refusal, number + 77), (0, 0)))
            requests.queue.append((message(NEW_ADDRESS, b"", number), (0, 0)))
            return [datagram]

        self.host.answers = answers
        assert_that(self.apply(AddAddress(ADDRESS)), equal_to([None]))

    def test_malformed_reply_causes_a_retry(self) -> None:

        def refused(datagram: bytes) -> bytes:
            number = HEADER.unpack_from(datagram)[3]
            refusal = struct.pack("=i", -errno.EPERM) + HEADER.pack(16, NEW_ADDRESS, 5, number, 0)
            return message(ERROR, refusal, number)

        nonsense = struct.pack("=i", 22) + HEADER.pack(16, NEW_ADDRESS, 5, 1, 0)
        for garbage in (
            lambda datagram: [datagram[:-3]],
            lambda datagram: [struct.pack("=I", 10**6) + datagram[4:]],
            lambda datagram: [message(ERROR, b"", HEADER.unpack_from(datagram)[3])],
            lambda datagram: [message(ERROR, nonsense, HEADER.unpack_from(datagram)[3])],
            lambda datagram: [refused(datagram) + bytes(300_000)],  # exceeds the read buffer
        ):
            bad = iter([garbage])

            def answers(datagram: bytes, bad: object = bad) -> list[bytes]:
                twist = next(bad, None)  # type: ignore[call-overload]
                return twist(datagram) if twist else [datagram]

            self.host.answers = answers
            pending = self.kernel.apply([AddAddress(ADDRESS, 5)])
            self.harness.advance()
            assert_that(self.successResultOf(pending), equal_to([None]))

    def test_send_errors_are_retried_and_eventually_fail_all_changes(self) -> None:
        requests = self.host.sock("requests")
        requests.refusals.append(OSError(errno.ENOBUFS, "No buffer space available"))
        pending = self.kernel.apply([AddAddress(ADDRESS)])
        self.assertNoResult(pending)
        self.harness.advance(0.1)
        assert_that(self.successResultOf(pending), equal_to([None]))
        requests.refusals.extend([OSError(errno.EAGAIN, "not now")] * 100_000)
        pending = self.kernel.apply([AddAddress(ADDRESS), RemoveAddress(OTHER)])
        for _ in range(100):
            self.harness.advance(0.1)
        requests.refusals.clear()
        errors = self.successResultOf(pending)
        numbers = [error.errno for error in errors if error]
        assert_that(numbers, equal_to([errno.EAGAIN, errno.EAGAIN]))

    def test_every_change_requests_an_acknowledgement(self) -> None:
        self.apply(AddAddress(ADDRESS), RemoveAddress(ADDRESS))
        flags = [
            flags & (REQUEST | ACK) for kind, flags, _ in self.host.requests if kind != GET_ROUTE
        ]
        assert_that(flags, contains_exactly(REQUEST | ACK, REQUEST | ACK))


class BugTests(ChangesTestCase):
    """Unexpected exceptions while changes are applied."""

    def test_bug_fails_the_changes_of_its_call_and_later_calls_still_run(self) -> None:
        """A caller without a result would keep its data point in transition for ever."""
        resetting: Deferred[None] = Deferred()
        resets = [resetting, succeed(None)]
        self.patch(ConnectionResetter, "reset", lambda resetter, changes: resets.pop(0))
        first = self.kernel.apply([RemoveAddress(ADDRESS), RemoveAddress(ADDRESS6)])
        second = self.kernel.apply([AddAddress(OTHER)])
        resetting.errback(ZeroDivisionError())
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        errors = self.successResultOf(first)
        assert_that([type(error) for error in errors], equal_to([AddressError] * 2))
        assert_that(self.successResultOf(second), equal_to([None]))
