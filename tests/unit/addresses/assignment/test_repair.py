"""External changes to the addresses that this node holds are repaired."""

from __future__ import annotations

from hamcrest import all_of, assert_that, contains_string, empty, equal_to, has_length

from tests.unit.addresses.case import ProviderCase
from tests.unit.kernel.fake import ETH0, on


class RemovedTests(ProviderCase):
    """Another process removes an address."""

    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(self.repair.stop)
        for datum in ("10.0.0.1", "10.0.0.2"):
            self.run_call("alive", datum)
        self.kernel.take_changes()

    def test_removed_address_is_restored_at_once_and_reported(self) -> None:
        self.kernel.remove(on("10.0.0.1"))
        self.clock.advance(0)
        self.clock.advance(0)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1", "10.0.0.2"]))
        assert_that([kept.point[1] for kept in self.restored], equal_to(["10.0.0.1"]))
        ((kind, text),) = self.notes
        assert_that(kind, equal_to("address-removed"))
        assert_that(text, contains_string("10.0.0.1/32 on eth0"))

    def test_replacing_a_macvlan_is_not_blamed_on_another_process(self) -> None:
        self.patch(self.kernel, "replacement", lambda interface: "ARP is off")
        self.kernel.remove(on("10.0.0.1"))
        self.clock.advance(0)
        ((_, text),) = self.notes
        assert_that(text, all_of(contains_string("flip replaced"), contains_string("10.0.0.1/32")))

    def test_simultaneous_removals_are_one_event_and_one_batch(self) -> None:
        for ip in ("10.0.0.1", "10.0.0.2"):
            self.kernel.remove(on(ip))
        self.clock.advance(0)
        self.clock.advance(0)
        assert_that([len(self.kernel.batches), len(self.notes)], equal_to([1, 1]))
        assert_that(self.kernel.ips(), has_length(2))

    def test_removal_of_a_whole_group_counts_once(self) -> None:
        members = [f"10.0.1.{host}" for host in range(1, 9)]
        self.run_call("alive", "group", *members)
        for ip in members:
            self.kernel.remove(on(ip))
        self.pass_time(0.5, 0.1)
        self.kernel.remove(on(members[0]))
        self.pass_time(0.3, 0.1)
        assert_that(self.kernel.ips(), has_length(10))

    def test_repeated_removals_back_off_and_are_reported_once_a_minute(self) -> None:
        additions = 0
        for _ in range(600):
            if on("10.0.0.1") in self.kernel.addresses():
                additions += 1
                self.kernel.remove(on("10.0.0.1"))
            self.clock.advance(0.1)
        assert_that(5 < additions < 16, equal_to(True), f"{additions} times in a minute")
        assert_that(self.notes, has_length(1))

    def test_backoff_resets_after_a_quiet_period(self) -> None:
        for _ in range(4):
            self.kernel.remove(on("10.0.0.1"))
            self.pass_time(3, 0.1)
        self.pass_time(60)
        self.kernel.remove(on("10.0.0.1"))
        self.clock.advance(0)
        self.clock.advance(0)
        assert_that(self.kernel.ips(), has_length(2))
        assert_that(self.notes, has_length(2))

    def test_late_notification_does_not_restore_a_released_address(self) -> None:
        self.run_call("down", "10.0.0.1")
        self.repair.vanished(on("10.0.0.1"))
        self.pass_time(1)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.2"]))
        assert_that(self.notes, empty())

    def test_removal_of_an_unmanaged_address_is_ignored(self) -> None:
        self.kernel.add(on("10.0.0.77"))
        self.kernel.remove(on("10.0.0.77"))
        self.pass_time(1)
        assert_that([self.kernel.take_changes(), self.notes], equal_to([[], []]))


class LinkTests(ProviderCase):
    """The interface fails and recovers."""

    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(self.repair.stop)
        self.run_call("alive", "10.0.0.1")
        self.kernel.take_changes()

    def test_address_is_announced_again_when_the_link_comes_up(self) -> None:
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.clock.advance(1)
        assert_that(self.restored, empty())
        self.kernel.link("eth0", ETH0)
        assert_that([kept.point[1] for kept in self.restored], equal_to(["10.0.0.1"]))

    def test_address_is_silently_restored_when_its_interface_returns(self) -> None:
        self.kernel.link("eth0", None)
        self.pass_time(2)
        assert_that([self.kernel.take_changes(), self.notes], equal_to([[], []]))
        self.kernel.link("eth0", ETH0._replace(number=7))
        self.clock.advance(0)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1"]))
        assert_that([kept.point[1] for kept in self.restored], equal_to(["10.0.0.1"]))

    def test_address_removed_while_the_link_is_down_returns_with_it(self) -> None:
        """Linux removes the IPv6 addresses of a link that is set down."""
        self.kernel.link("eth0", ETH0._replace(up=False))
        self.kernel.remove(on("10.0.0.1"))
        self.pass_time(2)
        assert_that([self.kernel.take_changes(), self.notes], equal_to([[], []]))
        self.kernel.link("eth0", ETH0)
        assert_that(self.kernel.ips(), equal_to(["10.0.0.1"]))
