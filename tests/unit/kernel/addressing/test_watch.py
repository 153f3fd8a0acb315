"""The table of the kernel's addresses and interfaces, and the notifications of its observers."""

from __future__ import annotations

import errno
import os
import struct

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.internet.error import ConnectionDone
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError
from flip.kernel.interface import PROTOCOL, AddAddress, Address, Assigned, Link, RemoveAddress
from tests.support.matchers import has_entries, has_item, has_items
from tests.support.samples import examples
from tests.unit.kernel.scripted import (
    DELETE_LINK,
    GET_ADDRESS,
    GET_LINK,
    LOOPBACK,
    MACS,
    NEW_ADDRESS,
    NO_ARP,
    RUNNING,
    UP,
    Entry,
    Harness,
    Interface,
    Place,
    message,
)

PLACE: Place = (2, b"\x0a\0\0\x01", 32)
ADDRESS = Address("eth0", "10.0.0.1", 32)


class StartTests(SynchronousTestCase):
    """Starting and stopping."""

    def test_initial_state_is_loaded_without_notifications(self) -> None:
        harness = Harness()
        harness.host.add(PLACE, Entry(60, 60, 0, b"eth0:flip", PROTOCOL))
        self.successResultOf(harness.kernel.start())
        harness.advance()
        assert_that(
            dict(harness.kernel.addresses()), equal_to({ADDRESS: Assigned(60.0, "flip", True)})
        )
        expected = {
            "lo": Link(1, "lo", bytes(6), True, False),
            "eth0": Link(2, "eth0", MACS["eth0"], True, True),
            "eth1": Link(3, "eth1", MACS["eth1"], True, True),
        }
        assert_that(dict(harness.kernel.links()), equal_to(expected))
        assert_that(harness.observer.events, empty())
        harness.kernel.stop()

    def test_missing_capability_fails_the_start_but_loads_the_table(self) -> None:
        """No socket is left open."""
        harness = Harness()
        harness.host.add(PLACE)
        harness.kernel._missing = lambda: ("CAP_NET_RAW",)
        failure = self.failureResultOf(harness.kernel.start(), AddressError)
        assert_that(str(failure.value), contains_string("CAP_NET_RAW"))
        harness.advance()
        opened = [sock for socks in harness.host.opened.values() for sock in socks]
        assert_that([sock for sock in opened if not sock.closed], empty())
        assert_that(list(harness.kernel.addresses()), equal_to([ADDRESS]))

    def test_failure_to_open_a_socket_closes_the_others(self) -> None:
        for kind in ("requests", "notifications", "packets", "arp", "advertisements"):
            harness = Harness()
            harness.host.unopenable[kind] = OSError(errno.EMFILE, "Too many open files")
            failure = self.failureResultOf(harness.kernel.start(), AddressError)
            assert_that(str(failure.value), contains_string("Too many open files"))
            harness.advance()
            opened = [sock for socks in harness.host.opened.values() for sock in socks]
            assert_that([sock for sock in opened if not sock.closed], empty())
            assert_that(harness.reactor.readers, empty())

    def test_start_succeeds_without_ipv6(self) -> None:
        harness = Harness()
        harness.host.unopenable["advertisements"] = OSError(errno.EAFNOSUPPORT, "no IPv6")
        self.successResultOf(harness.kernel.start())
        harness.kernel.stop()

    def test_refused_dump_fails_the_start(self) -> None:
        harness = Harness()

        def answers(datagram: bytes) -> list[bytes]:
            number = struct.unpack_from("=8xI", datagram)[0]
            return [message(2, struct.pack("=i16x", -errno.EPERM), number)]

        harness.host.answers = answers
        failure = self.failureResultOf(harness.kernel.start(), AddressError)
        assert_that(failure.value.errno, equal_to(errno.EPERM))
        assert_that(harness.reactor.readers, empty())

    def test_notifications_lost_during_the_first_dump_are_recovered(self) -> None:
        harness = Harness()

        def answers(datagram: bytes) -> list[bytes]:
            if PLACE not in harness.host.addresses and datagram[4:6] == struct.pack("=H", 3):
                harness.host.addresses[PLACE] = Entry()
                harness.host.links[9] = Interface("eth9")
                harness.host.lose_notifications()
            return [datagram]

        harness.host.answers = answers
        self.successResultOf(harness.kernel.start())
        assert_that(harness.kernel.links(), has_item("eth9"))
        assert_that(list(harness.kernel.addresses()), equal_to([ADDRESS]))
        harness.kernel.stop()

    def test_stop_fails_pending_changes_and_ends_notifications(self) -> None:
        harness = Harness()
        self.successResultOf(harness.kernel.start())
        harness.host.answers = lambda datagram: []
        waiting = harness.kernel.apply([AddAddress(ADDRESS)])
        harness.host.add(PLACE)
        harness.kernel.stop()
        results = [self.successResultOf(waiting)]
        results.append(self.successResultOf(harness.kernel.apply([AddAddress(ADDRESS)])))
        for (error,) in results:
            assert_that(str(error), contains_string("stopping"))
        harness.advance(10)
        assert_that(harness.observer.events, empty())
        assert_that(harness.reactor.getDelayedCalls(), empty())


class NotificationTestCase(SynchronousTestCase):
    """A started `LinuxKernel` with an observer."""

    def setUp(self) -> None:
        self.harness = Harness()
        self.host = self.harness.host
        self.kernel = self.harness.kernel
        self.events = self.harness.observer.events
        self.successResultOf(self.kernel.start())
        self.addCleanup(self.kernel.stop)

    def assert_table_matches(self) -> None:
        """Check that flip's table matches the scripted kernel."""
        there = {self.host.address(place) for place in self.host.addresses}
        assert_that(set(self.kernel.addresses()), equal_to(there))
        names = {link.name: number for number, link in self.host.links.items()}
        known = {name: link.number for name, link in self.kernel.links().items()}
        assert_that(known, equal_to(names))


class NotificationTests(NotificationTestCase):
    """Address notifications."""

    def test_external_changes_are_notified(self) -> None:
        self.host.add(PLACE)
        self.harness.advance()
        self.host.remove(PLACE)
        self.harness.advance()
        text = "10.0.0.1/32 on eth0"
        assert_that(self.events, equal_to([("appeared", text), ("vanished", text)]))

    def test_own_changes_are_notified_in_a_later_turn(self) -> None:
        self.successResultOf(self.kernel.apply([AddAddress(ADDRESS)]))
        assert_that(self.events, empty())
        self.harness.advance()
        assert_that(self.events, equal_to([("appeared", "10.0.0.1/32 on eth0")]))

    def test_renewal_updates_the_table_without_a_notification(self) -> None:
        self.host.add(PLACE, Entry(5))
        self.harness.advance()
        self.host.add(PLACE, Entry(9))
        self.harness.advance()
        assert_that(self.events, has_length(1))
        assert_that(self.kernel.addresses()[ADDRESS].until, equal_to(9.0))

    def test_change_that_is_reverted_within_a_turn_is_not_notified(self) -> None:
        self.host.add(PLACE)
        self.harness.advance()
        self.events.clear()
        self.host.remove(PLACE)
        self.host.add(PLACE)
        self.harness.advance()
        assert_that(self.events, empty())

    def test_stale_removal_notification_is_ignored(self) -> None:
        self.host.add(PLACE)
        self.harness.advance()
        self.events.clear()
        self.host.remove(PLACE)  # its notification waits in the socket
        self.successResultOf(self.kernel.apply([AddAddress(ADDRESS)]))
        assert_that(list(self.kernel.addresses()), equal_to([ADDRESS]))
        self.harness.advance()
        assert_that(self.events, empty())

    def test_failing_observer_is_logged_and_others_are_notified(self) -> None:
        self.harness.observer.appeared = lambda *_: 1 / 0  # type: ignore[method-assign,assignment]
        other = type(self.harness.observer)()
        self.kernel.observe(other)
        self.host.add(PLACE)
        self.harness.advance()
        assert_that(other.events, has_length(1))
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))


class LinkTests(NotificationTestCase):
    """Interfaces."""

    def test_link_is_up_only_if_enabled_and_with_carrier(self) -> None:
        for flags, up in ((UP, False), (UP | RUNNING, True), (RUNNING, False)):
            self.host.set_link(2, Interface("eth0", flags))
            self.harness.advance()
            assert_that(self.events[-1], equal_to(("link", "eth0", up)))
        self.events.clear()
        self.host.set_link(2, Interface("eth0", RUNNING))
        self.harness.advance()
        assert_that(self.events, empty())

    def test_only_links_with_arp_neighbours_announce(self) -> None:
        for number, link in enumerate(
            [
                Interface("veth0"),
                Interface("dummy0", UP | RUNNING | NO_ARP),
                Interface("tun0", UP | RUNNING, 65534, b""),
                Interface("lo2", UP | RUNNING | LOOPBACK, 772, bytes(6)),
                Interface("ib0", UP | RUNNING, 32, bytes(20)),
            ],
            10,
        ):
            self.host.set_link(number, link)
        self.harness.advance()
        announcing = {name for name, link in self.kernel.links().items() if link.announces}
        assert_that(announcing, equal_to({"eth0", "eth1", "veth0"}))

    def test_deleted_interface_takes_its_addresses_along(self) -> None:
        self.host.add(PLACE)
        self.harness.advance()
        payload = self.host.describe_link(2)
        del self.host.links[2], self.host.addresses[PLACE]
        self.events.clear()
        self.host.notify(DELETE_LINK, payload)
        self.harness.advance()
        expected = [("link", "eth0", None), ("vanished", "10.0.0.1/32 on eth0")]
        assert_that(self.events, equal_to(expected))
        self.assert_table_matches()

    def test_recreated_interface_has_a_new_index_and_no_addresses(self) -> None:
        self.host.add(PLACE)
        self.host.remove_link(2)
        self.host.set_link(7, Interface("eth0"))
        self.harness.advance()
        self.assert_table_matches()
        assert_that(self.events, equal_to([("link", "eth0", True)]))
        self.host.add((7, *PLACE[1:]))
        self.harness.advance()
        self.assert_table_matches()

    def test_late_deletion_notice_does_not_remove_the_successor(self) -> None:
        old = self.host.describe_link(2)
        self.host.add(PLACE)
        del self.host.links[2], self.host.addresses[PLACE]
        self.host.set_link(7, Interface("eth0"))
        self.host.notify(DELETE_LINK, old)
        self.harness.advance()
        self.assert_table_matches()

    def test_addresses_follow_a_renamed_interface(self) -> None:
        self.host.add(PLACE)
        self.harness.advance()
        self.events.clear()
        self.host.set_link(2, Interface("lan"))
        self.harness.advance()
        self.assert_table_matches()
        expected = (
            ("link", "eth0", None),
            ("link", "lan", True),
            ("vanished", "10.0.0.1/32 on eth0"),
            ("appeared", "10.0.0.1/32 on lan"),
        )
        assert_that(self.events, has_items(*expected))

    def test_removal_from_a_bridge_does_not_delete_the_interface(self) -> None:
        self.host.notify(DELETE_LINK, self.host.describe_link(2, family=7))
        self.harness.advance()
        self.assert_table_matches()
        assert_that(self.events, empty())

    def test_address_of_an_unknown_interface_waits_for_it(self) -> None:
        self.host.links[8] = Interface("eth8")
        place: Place = (8, PLACE[1], 32)
        self.host.add(place)
        self.harness.advance()
        assert_that(self.kernel.addresses(), empty())
        self.host.set_link(8, Interface("eth8"))
        self.harness.advance()
        self.assert_table_matches()


class OverrunTests(NotificationTestCase):
    """Lost notifications."""

    def test_overrun_notifies_only_the_differences(self) -> None:
        stays, goes, comes = [(2, bytes((10, 0, 0, n)), 32) for n in (1, 2, 3)]
        self.host.add(stays)
        self.host.add(goes)
        self.harness.advance()
        self.events.clear()
        self.host.remove(goes)
        self.host.add(comes)
        self.host.set_link(3, Interface("eth1", UP, mac=MACS["eth1"]))
        self.host.lose_notifications()
        self.harness.advance()
        self.assert_table_matches()
        expected = {
            ("vanished", "10.0.0.2/32 on eth0"),
            ("appeared", "10.0.0.3/32 on eth0"),
            ("link", "eth1", False),
        }
        assert_that(set(self.events), equal_to(expected))
        assert_that(self.events, has_length(3))

    def test_socket_error_without_data_is_survived(self) -> None:
        """A kernel that is out of memory reports an error with nothing to read, which Twisted's
        reactor treats as a lost connection.
        """
        for kind in ("notifications", "requests"):
            self.host.addresses[PLACE] = Entry()
            sock = self.host.sock(kind)
            sock.queue.append(OSError(errno.ENOBUFS, "No buffer space available"))
            (reader,) = [one for one in self.harness.reactor.readers if one.sock is sock]
            self.harness.reactor.removeReader(reader)
            reader.connectionLost(Failure(ConnectionDone()))
            self.harness.advance()
            assert_that(
                self.successResultOf(self.kernel.apply([RemoveAddress(ADDRESS)])), equal_to([None])
            )
            self.host.add(PLACE)
            self.harness.advance()
            self.assert_table_matches()

    def test_notifications_from_before_an_overrun_are_discarded(self) -> None:
        self.host.add(PLACE)
        self.host.remove(PLACE)
        self.host.lose_notifications(kept=1)
        self.harness.advance()
        self.assert_table_matches()
        assert_that(self.events, empty())

    def test_changes_during_a_dump_are_not_undone_by_it(self) -> None:
        self.host.add(PLACE)
        self.harness.advance()
        self.events.clear()
        other: Place = (3, PLACE[1], 32)

        def answers(datagram: bytes) -> list[bytes]:
            if datagram[4:6] == struct.pack("=H", NEW_ADDRESS) and PLACE in self.host.addresses:
                self.host.remove(PLACE)  # already in the dump
                self.host.add(other)
            return [datagram]

        self.host.answers = answers
        self.host.lose_notifications()
        self.harness.advance()
        self.assert_table_matches()
        expected = {("vanished", "10.0.0.1/32 on eth0"), ("appeared", "10.0.0.1/32 on eth1")}
        assert_that(set(self.events), equal_to(expected))

    def test_overrun_during_a_dump_causes_another_dump(self) -> None:
        lost = [False]

        def answers(datagram: bytes) -> list[bytes]:
            if not lost[0] and datagram[4:6] == struct.pack("=H", 3):
                lost[0] = True
                self.host.addresses[PLACE] = Entry()
                self.host.lose_notifications()
            return [datagram]

        self.host.answers = answers
        self.host.lose_notifications()
        self.harness.advance()
        self.assert_table_matches()
        assert_that(list(self.kernel.addresses()), equal_to([ADDRESS]))

    def test_dump_entries_with_a_wrong_sequence_are_ignored(self) -> None:

        def answers(datagram: bytes) -> list[bytes]:
            number = struct.unpack_from("=8xI", datagram)[0]
            payload = self.host.describe_link(3).replace(b"eth1", b"eth7")
            return [message(16, payload, number - 1, 2), datagram]

        self.host.answers = answers
        self.host.lose_notifications()
        self.harness.advance()
        self.assert_table_matches()

    def test_interrupted_dump_is_repeated(self) -> None:
        self.host.interruptions = 3
        self.host.requests.clear()
        self.host.lose_notifications()
        self.harness.advance()
        self.harness.advance(0.1)
        self.harness.advance(0.1)
        self.harness.advance(0.1)
        kinds = [kind for kind, _, _ in self.host.requests]
        assert_that(kinds, equal_to([GET_LINK] * 4 + [GET_ADDRESS]))
        self.host.add(PLACE)
        self.harness.advance()
        self.assert_table_matches()

    def test_failed_dump_is_retried_while_notifications_continue(self) -> None:
        real = self.host.answers

        def answers(datagram: bytes) -> list[bytes]:
            number = struct.unpack_from("=8xI", datagram)[0]
            return [message(2, struct.pack("=i16x", -errno.EBUSY), number)]

        self.host.answers = answers
        self.host.addresses[PLACE] = Entry()
        self.host.lose_notifications()
        self.harness.advance()
        assert_that(self.kernel.addresses(), empty())
        other: Place = (3, PLACE[1], 32)
        self.host.add(other)
        self.harness.advance()
        assert_that(self.kernel.addresses(), has_length(1))
        self.host.answers = real
        self.harness.advance(1)
        self.assert_table_matches()

    def test_malformed_notification_causes_a_dump(self) -> None:
        self.host.addresses[PLACE] = Entry()
        self.host.notify(NEW_ADDRESS, b"\2\x20\0\0\2\0\0\0\xff\xff")
        self.harness.advance()
        self.assert_table_matches()
        assert_that(list(self.kernel.addresses()), equal_to([ADDRESS]))

    def test_notification_from_a_process_is_ignored(self) -> None:
        self.host.addresses[PLACE] = Entry()
        datagram = message(NEW_ADDRESS, self.host.describe(PLACE))
        self.host.sock("notifications").queue.append((datagram, (4711, 1)))
        self.harness.advance()
        assert_that(self.kernel.addresses(), empty())

    @settings(max_examples=60)
    @given(st.lists(st.binary(max_size=120), max_size=5))
    def test_table_recovers_from_random_datagrams(self, datagrams: list[bytes]) -> None:
        harness = Harness()
        self.successResultOf(harness.kernel.start())
        harness.host.add(PLACE)
        for datagram in datagrams:
            harness.host.sock("notifications").queue.append((datagram, (0, 0)))
        harness.host.lose_notifications()
        harness.advance()
        assert_that(list(harness.kernel.addresses()), equal_to([ADDRESS]))
        harness.kernel.stop()


class HistoryTests(SynchronousTestCase):
    """Random sequences of changes."""

    STEPS = st.lists(
        st.tuples(
            st.sampled_from(["put", "remove", "link", "unlink", "lose", "turn", "apply"]),
            st.integers(2, 5),
            st.integers(1, 3),
        ),
        max_size=25,
    )

    def take_step(self, harness: Harness, what: str, number: int, host_number: int) -> None:
        host = harness.host
        place: Place = (number, bytes((10, 0, 0, host_number)), 32)
        name = f"eth{number % 2}"
        free = all(link.name != name for link in host.links.values())
        if what == "put" and number in host.links:
            host.add(place)
        elif what == "remove" and place in host.addresses:
            host.remove(place)
        elif what == "link" and (number in host.links or free):
            old = host.links.get(number, Interface(name))
            host.set_link(number, old._replace(flags=old.flags ^ RUNNING))
        elif what == "unlink" and number in host.links:
            host.remove_link(number)
        elif what == "lose":
            host.lose_notifications(kept=host_number - 1)
        elif what == "turn":
            harness.advance()
        elif what == "apply":
            harness.kernel.apply([AddAddress(Address(name, f"10.0.0.{host_number}", 32), 9)])

    @examples(150)
    @given(STEPS)
    def test_table_and_notifications_match_the_kernel_after_any_history(
        self, steps: list[tuple[str, int, int]]
    ) -> None:
        harness = Harness()
        host = harness.host
        self.successResultOf(harness.kernel.start())
        for step in steps:
            self.take_step(harness, *step)
        harness.advance()
        notified: set[object] = set()
        for kind, item, *_ in harness.observer.events:
            if kind == "appeared":
                assert item not in notified, f"{item} appeared twice"
                notified.add(item)
            elif kind == "vanished":
                notified.remove(item)
        there = {str(host.address(place)) for place in host.addresses}
        assert_that({str(address) for address in harness.kernel.addresses()}, equal_to(there))
        assert_that(notified, equal_to(there))
        known = {name: (link.number, link.up) for name, link in harness.kernel.links().items()}
        links = {link.name: (n, bool(link.flags & RUNNING)) for n, link in host.links.items()}
        assert_that(known, equal_to(links))
        harness.kernel.stop()
        harness.advance()
        assert_that(harness.reactor.getDelayedCalls(), empty())


class NameTests(SynchronousTestCase):
    """Names of any bytes."""

    def test_interface_name_need_not_be_utf8(self) -> None:
        harness = Harness()
        self.successResultOf(harness.kernel.start())
        name = os.fsdecode(b"\xff\xfe0")
        payload = harness.host.describe_link(3).replace(b"eth1", b"\xff\xfe0\0")
        harness.host.notify(16, payload)
        harness.advance()
        assert_that(
            dict(harness.kernel.links()),
            has_entries({name: Link(3, name, MACS["eth1"], True, True)}),
        )
        harness.kernel.stop()
