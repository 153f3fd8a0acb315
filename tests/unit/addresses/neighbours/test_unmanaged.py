"""Configured VIPs that something other than flip has added to this host."""

from __future__ import annotations

from dataclasses import replace

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.neighbours import unmanaged
from flip.addresses.neighbours import unmanaged as rules
from flip.addresses.neighbours.unmanaged import UnmanagedAddressCheck, unmanaged_here
from flip.addresses.vips.managed import Assignment, ManagedAddresses, ManagedPoint
from flip.addresses.vips.view import ViewHolder
from flip.kernel.addressing.table import Table
from flip.kernel.interface import Address, Assigned, RemoveAddress
from tests.support.configuration import config
from tests.support.matchers import all_of
from tests.unit.addresses.case import SUCCESS, ProviderCase, addresses
from tests.unit.kernel.fake import FakeKernel, on

OURS = Assigned(marked=True)
DATA = ("10.0.0.1", "10.0.0.2", "FD00:0::1")


class UnmanagedAddressTests(SynchronousTestCase):
    """The alarm of a running node."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        self.managed = ManagedAddresses()
        self.problems: list[str | None] = []
        self.answers_for_other_interfaces = True
        self.patch(
            rules,
            "answers_for_other_interfaces",
            lambda interface: self.answers_for_other_interfaces,
        )
        self.build()

    def build(self, **settings: object) -> None:
        system = addresses(DATA, **settings)
        self.view = view = ViewHolder(config(system), {"ip": system})
        self.check = UnmanagedAddressCheck(
            self.clock, self.kernel, self.managed, self.problems.append, view=view
        )
        self.kernel.observe(self.check)

    def test_vips_are_indexed_by_ip(self) -> None:
        vips = ViewHolder(config(addresses()), {"ip": addresses(DATA)}).current.vips
        assert_that(vips, equal_to({"10.0.0.1", "10.0.0.2", "fd00::1"}))

    def alarm(self) -> str | None:
        """Wait for the check, and return the current alarm message."""
        self.clock.advance(2)
        assert_that(self.clock.getDelayedCalls(), empty())
        return self.problems[-1] if self.problems else None

    def test_other_prefix_length_is_reported_with_a_remedy_until_removed(self) -> None:
        self.kernel.add(on("10.0.0.1", 24))
        remedy = contains_string("ip addr del 10.0.0.1/24 dev eth0")
        assert_that(self.alarm(), all_of(contains_string("10.0.0.1/24 on eth0"), remedy))
        self.kernel.remove(on("10.0.0.1", 24))
        assert_that(self.alarm(), none())

    def test_alarm_ends_when_the_vip_is_removed_from_the_configuration(self) -> None:
        self.kernel.add(on("10.0.0.1", 24))
        assert_that(self.alarm(), contains_string("10.0.0.1/24"))
        system = addresses(DATA[1:])
        self.view.set(config(system), {"ip": system})
        self.check.evaluate()
        assert_that(self.alarm(), none())
        assert_that(self.check.points, empty())

    def test_alarm_says_that_an_identical_address_will_be_adopted(self) -> None:
        self.kernel.add(on("10.0.0.1"))
        alarm = self.alarm() or ""
        assert_that(alarm, contains_string("If this node acquires it, flip adopts it"))
        assert_that("left in place" in alarm, equal_to(False))

    def test_addresses_present_at_start_are_reported_in_one_alarm(self) -> None:
        for address in (on("10.0.0.1", 24), on("10.0.0.1", 16), on("10.0.0.2"), on("fd00::1", 64)):
            self.kernel.stack.assign(address, Assigned())
        self.check.evaluate()
        assert_that(self.alarm(), contains_string("10.0.0.1/24 on eth0, fd00::1/64 on eth0:"))

    def test_marked_labelled_or_held_addresses_are_not_reported(self) -> None:
        self.kernel.add(on("10.0.0.1", 24), OURS)
        self.kernel.add(on("10.0.0.2", 24), Assigned(label="flip"))
        self.managed.add(ManagedPoint(("ip", "x"), Assignment((on("fd00::1"),), None)))
        self.kernel.add(on("fd00::1"))
        self.kernel.add(on("10.0.0.9", 24))  # not in the data
        assert_that(self.alarm(), none())

    def test_address_on_another_interface_is_reported_only_if_it_answers(self) -> None:
        """The VIP of a real server behind LVS does not answer."""
        self.kernel.add(on("fd00::1", interface="lo"))
        self.kernel.add(on("10.0.0.1", interface="lo"))
        assert_that(self.alarm(), contains_string("10.0.0.1/32 on lo:"))
        self.answers_for_other_interfaces = False
        self.check.evaluate()
        assert_that(self.alarm(), none())

    def test_address_of_a_replicated_system_is_not_reported(self) -> None:
        self.problems.clear()
        self.kernel = FakeKernel(self.clock)
        self.build(type="replicate")
        self.kernel.add(on("10.0.0.1", 24))
        assert_that(self.alarm(), none())


class CheckTests(SynchronousTestCase):
    """The same check outside the daemon."""

    def found_among(
        self, *places: tuple[Address, Assigned], hooks: bool = False, **config: object
    ) -> list[Address]:
        """Return the unmanaged addresses of a host that has `places`."""
        table = Table(lambda: 0.0, lambda what: None)
        table._names.update({1: "lo", 2: "eth0"})
        for address, assigned in places:
            table.assign(2 if address.interface == "eth0" else 1, *address[1:], assigned)
        self.patch(unmanaged, "listed", lambda: table)
        system = addresses(DATA, config={"interface": "eth0", **config})
        return unmanaged_here(replace(system, provider=None) if hooks else system)

    def test_unmanaged_addresses_of_any_spelling_and_prefix_are_found(self) -> None:
        found = self.found_among(
            (on("10.0.0.1", 24), Assigned()),
            (on("10.0.0.1"), OURS),
            (on("10.0.0.2"), Assigned()),
            (on("fd00::1", 64), Assigned()),
        )
        assert_that(found, equal_to([on("10.0.0.1", 24), on("10.0.0.2"), on("fd00::1", 64)]))

    def test_address_that_could_be_flips_own_is_not_reported(self) -> None:
        assert_that(self.found_among((on("10.0.0.1"), Assigned()), hooks=True), empty())
        assert_that(self.found_among((on("10.0.0.1", 24), Assigned()), hooks=True), has_length(1))
        self.patch(unmanaged, "marks", lambda: False)
        assert_that(self.found_among((on("fd00::1"), Assigned())), empty())
        assert_that(self.found_among((on("10.0.0.1"), Assigned()), label=False), empty())
        assert_that(self.found_among((on("10.0.0.1"), Assigned())), has_length(1))


class FormerPrefixTests(ProviderCase):
    """Addresses that an earlier configuration left with a different prefix length."""

    def test_former_prefix_is_removed_after_the_new_one_is_added(self) -> None:
        self.kernel.add(on("10.0.0.1", 24), OURS)
        self.kernel.add(on("10.0.0.1", 16))
        assert_that(self.run_call("alive", "10.0.0.1"), equal_to(SUCCESS))
        added, removed = self.kernel.take_changes()
        assert_that(
            [added.address, removed], equal_to([on("10.0.0.1"), RemoveAddress(on("10.0.0.1", 24))])
        )
        assert_that(self.kernel.addresses(), has_length(2))

    def test_release_removes_all_managed_prefixes_and_no_others(self) -> None:
        for prefix, assigned in ((24, OURS), (32, OURS), (16, Assigned())):
            self.kernel.add(on("10.0.0.1", prefix), assigned)
        assert_that(self.run_call("down", "10.0.0.1"), equal_to(SUCCESS))
        assert_that(list(self.kernel.addresses()), equal_to([on("10.0.0.1", 16)]))

    def test_prefix_held_by_another_data_point_is_kept(self) -> None:
        self.run_call("alive", "10.0.0.1/24")
        self.run_call("alive", "10.0.0.1")
        self.run_call("down", "10.0.0.1")
        assert_that(list(self.kernel.addresses()), equal_to([on("10.0.0.1", 24)]))
