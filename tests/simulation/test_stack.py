"""The network stack of a simulated machine, and the lifetimes of what is on it."""

from __future__ import annotations

import errno
import random

from hamcrest import assert_that, close_to, empty, equal_to, less_than, none
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.kernel_expiry import granularity, lateness
from flip.errors import AddressError
from flip.kernel.interface import AddAddress, Address, Assigned, Link, RemoveAddress
from flip.simulation.clock import Agenda, Clock
from flip.simulation.lifetimes import EARLY, LATEST, QUEUED, ROUNDING
from flip.simulation.stack import Stack

ONE, TWO = Address("eth0", "10.0.1.1", 32), Address("eth0", "10.0.1.2", 32)
SIX = Address("eth0", "fd00::1", 128)


class Bench:
    """A stack, its time, and everything that it tells."""

    def __init__(self, seed: int = 1, number: int = 7) -> None:
        self.agenda = Agenda()
        self.clock = Clock(self.agenda)
        self.stack = Stack(self.agenda, self.clock, random.Random(seed), ("eth0", "lo"), number)
        self.told: list[tuple[float, str, object]] = []
        self.stack.watch(self)

    def assigned(self, address: Address, assigned: Assigned) -> None:
        self.told.append((self.agenda.now, "assigned", address))

    def vanished(self, address: Address) -> None:
        self.told.append((self.agenda.now, "vanished", address))

    def link_changed(self, name: str, link: Link | None) -> None:
        self.told.append((self.agenda.now, "link", link))

    def run_for(self, seconds: float) -> None:
        """Let time pass."""
        end = self.agenda.now + seconds
        while self.agenda.step(end):
            pass
        self.agenda.now = end

    def put(self, address: Address, valid: int | None = None) -> AddressError | None:
        """Put an address."""
        return self.stack.change(AddAddress(address, valid))

    def gone(self, address: Address) -> list[float]:
        """When an address vanished."""
        return [at for at, what, which in self.told if (what, which) == ("vanished", address)]


class StackTests(SynchronousTestCase):
    """What is on it, and who hears of that."""

    def setUp(self) -> None:
        self.bench = Bench()
        self.stack = self.bench.stack

    def test_put_and_remove(self) -> None:
        """An address is there from the call that puts it to the one that removes it."""
        assert_that(self.bench.put(ONE), none())
        assert_that((ONE in self.stack, TWO in self.stack), equal_to((True, False)))
        assert_that(self.stack.change(RemoveAddress(ONE)), none())
        assert_that(self.stack.change(RemoveAddress(ONE)), none())
        assert_that(self.stack.dump(), equal_to({}))
        told = [(what, which) for _, what, which in self.bench.told]
        assert_that(told, equal_to([("assigned", ONE), ("vanished", ONE)]))

    def test_told(self) -> None:
        """Of what is left of a lifetime it tells whole seconds, and the first label stays."""
        self.stack.change(AddAddress(ONE, 5, "flip"))
        self.bench.run_for(1.5)
        assert_that(self.stack.dump()[ONE], equal_to(Assigned(4.5, "flip", marked=True)))
        self.stack.change(AddAddress(ONE, None, "other"))
        assert_that(self.stack.dump()[ONE], equal_to(Assigned(None, "flip", marked=True)))

    def test_refused(self) -> None:
        """Nothing is put on an interface that is not there, nor where that is to fail."""
        missing = self.bench.put(Address("eth1", "10.0.1.1", 32))
        assert_that(missing is not None and missing.errno, equal_to(errno.ENODEV))
        self.stack.refuses = lambda change: change.address == ONE
        for change in (AddAddress(ONE), RemoveAddress(ONE)):
            error = self.stack.change(change)
            assert_that(error is not None and error.errno, equal_to(errno.ENOBUFS))
        assert_that(self.stack.dump(), equal_to({}))

    def test_by(self) -> None:
        """A lifetime ends by the time that is asked for, however late the change is made."""
        self.bench.run_for(1.5)
        assert_that(self.stack.change(AddAddress(ONE, 9, by=5.0)), none())
        assert_that(self.stack.dump()[ONE].until, equal_to(4.5))
        error = self.stack.change(AddAddress(TWO, 9, by=2.4))
        assert_that(error is not None and error.errno, equal_to(errno.ETIME))
        assert_that(TWO in self.stack, equal_to(False))

    def test_link(self) -> None:
        """Who asks for an address is answered where its link is up; its address stays."""
        self.bench.put(ONE)
        assert_that(self.stack.mac_of(ONE.ip), equal_to("02:00:00:00:07:01"))
        self.stack.set_link("eth0", up=False)
        self.stack.set_link("eth0", up=False)
        assert_that(self.stack.mac_of(ONE.ip), none())
        assert_that(ONE in self.stack, equal_to(True))
        self.stack.set_link("eth0", up=True)
        assert_that(self.stack.mac_of(ONE.ip), equal_to("02:00:00:00:07:01"))
        ups = [link.up for _, what, link in self.bench.told if isinstance(link, Link)]
        assert_that(ups, equal_to([False, True]))

    def test_interface_vanishes(self) -> None:
        """Its addresses go with it, and it comes back as another."""
        self.bench.put(ONE)
        before = self.stack.links["eth0"]
        self.stack.pull_out("eth0")
        assert_that(("eth0" in self.stack.links, ONE in self.stack), equal_to((False, False)))
        assert_that(self.stack.change(RemoveAddress(ONE)), none())
        self.stack.plug_in("eth0")
        after = self.stack.links["eth0"]
        assert_that((after.number != before.number, after.up), equal_to((True, True)))
        told = [(what, which) for _, what, which in self.bench.told]
        assert_that(
            told,
            equal_to([("assigned", ONE), ("vanished", ONE), ("link", None), ("link", after)]),
        )

    def test_power(self) -> None:
        """Without power nothing is left."""
        self.bench.put(ONE, 5)
        self.bench.put(SIX)
        self.stack.lose_power()
        assert_that(self.stack.dump(), equal_to({}))
        self.bench.run_for(10)
        assert_that(len(self.bench.gone(ONE)), equal_to(1))

    def test_unwatched(self) -> None:
        """Who has heard enough hears nothing."""
        self.stack.unwatch(self.bench)
        self.stack.unwatch(self.bench)
        self.bench.put(ONE)
        assert_that(self.bench.told, empty())


class LifetimeTests(SynchronousTestCase):
    """The kernel removes an address by itself, in its own time."""

    @given(st.integers(0, 200), st.integers(1, 6), st.floats(0, 3))
    def test_alone(self, seed: int, valid: int, when: float) -> None:
        """A lifetime ends a little early or late by the rounding and one step, also for IPv6."""
        bench = Bench(seed)
        bench.run_for(when)
        bench.put(ONE, valid)
        bench.put(SIX, valid)
        bench.run_for(10)
        for address in (ONE, SIX):
            (gone,) = bench.gone(address)
            late = ROUNDING + granularity(valid + ROUNDING, 1000)
            middle = when + valid + (late - EARLY) / 2
            slack = (late + EARLY) / 2 + 2 * QUEUED.longest
            # A look, as one is taken when an address is put, is never followed by another at once.
            assert_that(gone, close_to(middle, slack if valid > 1 else slack + LATEST))

    def test_after_another(self) -> None:
        """What ends shortly after another one may end a second after that: measured, 3.96 s."""
        ends = []
        for seed in range(20):
            bench = Bench(seed)
            bench.put(ONE, 3)
            bench.run_for(0.9)
            bench.put(TWO, 2)
            bench.run_for(10)
            ends += bench.gone(ONE)
        assert_that(max(ends), close_to(3.95, 0.1))

    @given(
        st.integers(0, 200),
        st.lists(st.tuples(st.sampled_from((ONE, TWO, SIX)), st.integers(1, 4), st.floats(0, 2))),
    )
    def test_never_later(self, seed: int, puts: list[tuple[Address, int, float]]) -> None:
        """Whatever else is put, no address outlives its lifetime by more than `LATEST`."""
        bench = Bench(seed)
        ends: dict[Address, float] = {}
        for address, valid, pause in puts:
            bench.put(address, valid)
            ends[address] = bench.agenda.now + valid
            bench.run_for(pause)
        bench.run_for(10)
        for address, end in ends.items():
            last = bench.gone(address)[-1]
            assert_that(end - EARLY - last, less_than(1e-6))
            assert_that(last - end - LATEST - EARLY, less_than(1e-6))

    def test_long_lifetimes_end_within_the_bound(self) -> None:
        """At some tick rate, each of these also comes within a second of the bound."""
        for valid in (14, 20, 60, 110, 1000):
            late = []
            for seed in range(400):
                bench = Bench(seed, number=seed)
                bench.run_for(seed / 7)
                bench.put(ONE, valid)
                if valid > 120:  # another address triggers a scan
                    bench.run_for(valid - 115)
                    bench.put(TWO)
                bench.run_for(200)
                late.append(bench.gone(ONE)[0] - seed / 7 - valid)
            assert_that(max(late), close_to(lateness(valid) - 0.5, 0.5))

    def test_renewed(self) -> None:
        """Put again it has all its time before it; without end it stays."""
        bench = Bench()
        bench.put(ONE, 3)
        bench.put(TWO, 3)
        for _ in range(10):
            bench.run_for(2)
            bench.put(ONE, 3)
            bench.put(TWO, None)
        assert_that((bench.gone(ONE), bench.gone(TWO)), equal_to(([], [])))
        bench.run_for(5)
        assert_that((len(bench.gone(ONE)), bench.gone(TWO)), equal_to((1, [])))

    def test_drift(self) -> None:
        """It goes by the machine's clock, however that changes meanwhile."""
        bench = Bench()
        bench.put(ONE, 4)
        bench.run_for(2)
        bench.clock.drift = 1.0
        bench.stack.replan()
        bench.run_for(10)
        assert_that(bench.gone(ONE)[0], close_to(3.0, 0.2))
