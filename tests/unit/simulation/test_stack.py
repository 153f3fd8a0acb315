"""The network stack of a simulated machine, and the lifetimes of its addresses."""

from __future__ import annotations

import errno
import random

from hamcrest import assert_that, close_to, empty, equal_to, less_than, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.kernel_expiry import ROUNDING, granularity, lateness
from flip.errors import AddressError
from flip.kernel.interface import AddAddress, Address, Assigned, Link, RemoveAddress
from flip.simulation.clock import Agenda, Clock
from flip.simulation.lifetimes import EARLY, LATEST, QUEUED
from flip.simulation.stack import Stack

ONE, TWO = Address("eth0", "10.0.1.1", 32), Address("eth0", "10.0.1.2", 32)
SIX = Address("eth0", "fd00::1", 128)


class StackFixture:
    """A stack with its clock, and a record of its events."""

    def __init__(self, seed: int = 1, number: int = 7) -> None:
        self.agenda = Agenda()
        self.clock = Clock(self.agenda)
        self.stack = Stack(self.agenda, self.clock, random.Random(seed), ("eth0", "lo"), number)
        self.events: list[tuple[float, str, object]] = []
        self.stack.watch(self)

    def assigned(self, address: Address, assigned: Assigned) -> None:
        self.events.append((self.agenda.now, "assigned", address))

    def vanished(self, address: Address) -> None:
        self.events.append((self.agenda.now, "vanished", address))

    def link_changed(self, name: str, link: Link | None) -> None:
        self.events.append((self.agenda.now, "link", link))

    def run_for(self, seconds: float) -> None:
        """Advance virtual time."""
        end = self.agenda.now + seconds
        while self.agenda.step(end):
            pass
        self.agenda.now = end

    def add(self, address: Address, valid: int | None = None) -> AddressError | None:
        """Add an address."""
        return self.stack.change(AddAddress(address, valid))

    def gone(self, address: Address) -> list[float]:
        """Return the times at which an address was removed."""
        return [at for at, what, which in self.events if (what, which) == ("vanished", address)]


class StackTests(SynchronousTestCase):
    """Addresses, links and their events."""

    def setUp(self) -> None:
        self.fixture = StackFixture()
        self.stack = self.fixture.stack

    def test_adding_and_removing_an_address_each_report_one_event(self) -> None:
        assert_that(self.fixture.add(ONE), none())
        assert_that((ONE in self.stack, TWO in self.stack), equal_to((True, False)))
        assert_that(self.stack.change(RemoveAddress(ONE)), none())
        assert_that(self.stack.change(RemoveAddress(ONE)), none())
        assert_that(self.stack.dump(), equal_to({}))
        events = [(what, which) for _, what, which in self.fixture.events]
        assert_that(events, equal_to([("assigned", ONE), ("vanished", ONE)]))

    def test_dump_rounds_the_lifetime_down_and_keeps_the_first_label(self) -> None:
        self.stack.change(AddAddress(ONE, 5, "flip"))
        self.fixture.run_for(1.5)
        assert_that(self.stack.dump()[ONE], equal_to(Assigned(4.5, "flip", marked=True)))
        self.stack.change(AddAddress(ONE, None, "other"))
        assert_that(self.stack.dump()[ONE], equal_to(Assigned(None, "flip", marked=True)))

    def test_missing_interface_and_injected_refusal_return_errors(self) -> None:
        missing = self.fixture.add(Address("eth1", "10.0.1.1", 32))
        assert_that(missing is not None and missing.errno, equal_to(errno.ENODEV))
        self.stack.refuses = lambda change: change.address == ONE
        for change in (AddAddress(ONE), RemoveAddress(ONE)):
            error = self.stack.change(change)
            assert_that(error is not None and error.errno, equal_to(errno.ENOBUFS))
        assert_that(self.stack.dump(), equal_to({}))

    def test_deadline_caps_the_lifetime_of_a_late_change(self) -> None:
        self.fixture.run_for(1.5)
        assert_that(self.stack.change(AddAddress(ONE, 9, by=5.0)), none())
        assert_that(self.stack.dump()[ONE].until, equal_to(4.5))
        error = self.stack.change(AddAddress(TWO, 9, by=2.4))
        assert_that(error is not None and error.errno, equal_to(errno.ETIME))
        assert_that(TWO in self.stack, equal_to(False))

    def test_address_stays_but_does_not_answer_while_its_link_is_down(self) -> None:
        self.fixture.add(ONE)
        assert_that(self.stack.mac_of(ONE.ip), equal_to("02:00:00:00:07:01"))
        self.stack.set_link("eth0", up=False)
        self.stack.set_link("eth0", up=False)
        assert_that(self.stack.mac_of(ONE.ip), none())
        assert_that(ONE in self.stack, equal_to(True))
        self.stack.set_link("eth0", up=True)
        assert_that(self.stack.mac_of(ONE.ip), equal_to("02:00:00:00:07:01"))
        ups = [link.up for _, what, link in self.fixture.events if isinstance(link, Link)]
        assert_that(ups, equal_to([False, True]))

    def test_unplugged_interface_loses_addresses_and_returns_with_a_new_index(self) -> None:
        self.fixture.add(ONE)
        before = self.stack.links["eth0"]
        self.stack.pull_out("eth0")
        assert_that(("eth0" in self.stack.links, ONE in self.stack), equal_to((False, False)))
        assert_that(self.stack.change(RemoveAddress(ONE)), none())
        self.stack.plug_in("eth0")
        after = self.stack.links["eth0"]
        assert_that((after.number != before.number, after.up), equal_to((True, True)))
        events = [(what, which) for _, what, which in self.fixture.events]
        assert_that(
            events,
            equal_to([("assigned", ONE), ("vanished", ONE), ("link", None), ("link", after)]),
        )

    def test_power_failure_removes_all_addresses(self) -> None:
        self.fixture.add(ONE, 5)
        self.fixture.add(SIX)
        self.stack.lose_power()
        assert_that(self.stack.dump(), equal_to({}))
        self.fixture.run_for(10)
        assert_that(len(self.fixture.gone(ONE)), equal_to(1))

    def test_unsubscribed_watcher_gets_no_events(self) -> None:
        self.stack.unwatch(self.fixture)
        self.stack.unwatch(self.fixture)
        self.fixture.add(ONE)
        assert_that(self.fixture.events, empty())


class LifetimeTests(SynchronousTestCase):
    """The kernel's expiry of addresses."""

    @given(st.integers(0, 200), st.integers(1, 6), st.floats(0, 3))
    def test_address_expires_within_rounding_and_one_timer_step(
        self, seed: int, valid: int, when: float
    ) -> None:
        fixture = StackFixture(seed)
        fixture.run_for(when)
        fixture.add(ONE, valid)
        fixture.add(SIX, valid)
        fixture.run_for(10)
        for address in (ONE, SIX):
            (gone,) = fixture.gone(address)
            late = ROUNDING + granularity(valid + ROUNDING, 1000)
            middle = when + valid + (late - EARLY) / 2
            slack = (late + EARLY) / 2 + 2 * QUEUED.longest
            # Adding an address triggers a scan, and the next scan cannot follow immediately.
            assert_that(gone, close_to(middle, slack if valid > 1 else slack + LATEST))

    def test_expiry_just_after_a_different_one_can_be_a_second_late(self) -> None:
        """A real kernel removed such an address after 3.96 s."""
        ends = []
        for seed in range(20):
            fixture = StackFixture(seed)
            fixture.add(ONE, 3)
            fixture.run_for(0.9)
            fixture.add(TWO, 2)
            fixture.run_for(10)
            ends += fixture.gone(ONE)
        assert_that(max(ends), close_to(3.95, 0.1))

    @given(
        st.integers(0, 200),
        st.lists(st.tuples(st.sampled_from((ONE, TWO, SIX)), st.integers(1, 4), st.floats(0, 2))),
    )
    def test_other_addresses_never_delay_an_expiry_beyond_the_bound(
        self, seed: int, additions: list[tuple[Address, int, float]]
    ) -> None:
        fixture = StackFixture(seed)
        ends: dict[Address, float] = {}
        for address, valid, pause in additions:
            fixture.add(address, valid)
            ends[address] = fixture.agenda.now + valid
            fixture.run_for(pause)
        fixture.run_for(10)
        for address, end in ends.items():
            last = fixture.gone(address)[-1]
            assert_that(end - EARLY - last, less_than(1e-6))
            assert_that(last - end - LATEST - EARLY, less_than(1e-6))

    def test_long_lifetimes_end_within_the_bound(self) -> None:
        """At some tick rate, each of these also comes within a second of the bound."""
        for valid in (14, 20, 60, 110, 1000):
            late = []
            for seed in range(400):
                fixture = StackFixture(seed, number=seed)
                fixture.run_for(seed / 7)
                fixture.add(ONE, valid)
                if valid > 120:  # another address triggers a scan
                    fixture.run_for(valid - 115)
                    fixture.add(TWO)
                fixture.run_for(200)
                late.append(fixture.gone(ONE)[0] - seed / 7 - valid)
            assert_that(max(late), close_to(lateness(valid) - 0.5, 0.5))

    def test_renewal_restarts_the_lifetime_or_makes_it_permanent(self) -> None:
        fixture = StackFixture()
        fixture.add(ONE, 3)
        fixture.add(TWO, 3)
        for _ in range(10):
            fixture.run_for(2)
            fixture.add(ONE, 3)
            fixture.add(TWO, None)
        assert_that((fixture.gone(ONE), fixture.gone(TWO)), equal_to(([], [])))
        fixture.run_for(5)
        assert_that((len(fixture.gone(ONE)), fixture.gone(TWO)), equal_to((1, [])))

    def test_lifetime_follows_a_change_in_clock_drift(self) -> None:
        fixture = StackFixture()
        fixture.add(ONE, 4)
        fixture.run_for(2)
        fixture.clock.drift = 1.0
        fixture.stack.replan()
        fixture.run_for(10)
        assert_that(fixture.gone(ONE)[0], close_to(3.0, 0.2))
