"""Addresses of the data that somebody else has put on this host."""

from __future__ import annotations

from dataclasses import replace

from hamcrest import assert_that, contains_string, empty, equal_to, has_length, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses import unmanaged
from flip.addresses.managed import Assignment, ManagedAddresses, ManagedPoint
from flip.addresses.unmanaged import UnmanagedAddressCheck, strangers_here
from flip.kernel import unmanaged as rules
from flip.kernel.addressing.table import Table
from flip.kernel.interface import Address, Assigned, RemoveAddress
from tests.addresses.case import WELL, ProviderCase, addresses
from tests.kernel.fake import FakeKernel, on
from tests.matchers import all_of

OURS = Assigned(marked=True)
DATA = ("10.0.0.1", "10.0.0.2", "FD00:0::1")


class StrangersTests(SynchronousTestCase):
    """What the operator is told while a node runs."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.kernel = FakeKernel(self.clock)
        self.keeping = ManagedAddresses()
        self.troubles: list[str | None] = []
        self.elsewhere = True
        self.patch(rules, "answers_elsewhere", lambda interface: self.elsewhere)
        self.build()

    def build(self, **settings: object) -> None:
        system = addresses(DATA, **settings)
        self.strangers = UnmanagedAddressCheck(
            self.clock, self.kernel, {"ip": system}, self.keeping, self.troubles.append
        )
        self.kernel.observe(self.strangers)

    def told(self) -> str | None:
        """What is wrong by now."""
        self.clock.advance(2)
        assert_that(self.clock.getDelayedCalls(), empty())
        return self.troubles[-1] if self.troubles else None

    def test_other_prefix_length(self) -> None:
        """It is named, with its cure, until it is gone."""
        self.kernel.add(on("10.0.0.1", 24))
        cure = contains_string("ip addr del 10.0.0.1/24 dev eth0")
        assert_that(self.told(), all_of(contains_string("10.0.0.1/24 on eth0: not added"), cure))
        self.kernel.take(on("10.0.0.1", 24))
        assert_that(self.told(), none())

    def test_kernel_learns_the_vips(self) -> None:
        assert_that(self.kernel.expected_vips, equal_to({"10.0.0.1", "10.0.0.2", "fd00::1"}))

    def test_identical(self) -> None:
        """An address that flip would adopt is not said to be left in place."""
        self.kernel.add(on("10.0.0.1"))
        told = self.told() or ""
        assert_that(told, contains_string("If this node acquires it, flip adopts it"))
        assert_that("left in place" in told, equal_to(False))

    def test_there_already(self) -> None:
        """So is what was there before the node; of many a few, and how many there are."""
        for address in (on("10.0.0.1", 24), on("10.0.0.1", 16), on("10.0.0.2"), on("fd00::1", 64)):
            self.kernel._there[address] = Assigned()
        self.strangers.look()
        assert_that(
            self.told(), contains_string("10.0.0.1/24 on eth0, fd00::1/64 on eth0: not added")
        )

    def test_own(self) -> None:
        """What flip marked or labelled, or keeps, is no stranger, whatever its prefix length."""
        self.kernel.add(on("10.0.0.1", 24), OURS)
        self.kernel.add(on("10.0.0.2", 24), Assigned(label="flip"))
        self.keeping.keep(ManagedPoint(("ip", "x"), Assignment((on("fd00::1"),), None)))
        self.kernel.add(on("fd00::1"))
        self.kernel.add(on("10.0.0.9", 24))  # not in the data
        assert_that(self.told(), none())

    def test_elsewhere(self) -> None:
        """On another interface it counts where neighbours get an answer: not behind LVS, say."""
        self.kernel.add(on("fd00::1", interface="lo"))
        self.kernel.add(on("10.0.0.1", interface="lo"))
        assert_that(self.told(), all_of(contains_string("10.0.0.1/32 on lo: not added")))
        self.elsewhere = False
        self.strangers.look()
        assert_that(self.told(), none())

    def test_everywhere(self) -> None:
        """What every server has may be there already."""
        self.troubles.clear()
        self.kernel = FakeKernel(self.clock)
        self.build(type="replicate")
        self.kernel.add(on("10.0.0.1", 24))
        assert_that(self.told(), none())


class CheckTests(SynchronousTestCase):
    """The same before a node starts, or beside one."""

    def here(
        self, *places: tuple[Address, Assigned], hooks: bool = False, **config: object
    ) -> list[Address]:
        """What is found on a host that has these."""
        table = Table(lambda: 0.0, lambda what: None)
        table._names.update({1: "lo", 2: "eth0"})
        for address, assigned in places:
            table.put(2 if address.interface == "eth0" else 1, *address[1:], assigned)
        self.patch(unmanaged, "listed", lambda: table)
        system = addresses(DATA, config={"interface": "eth0", **config})
        return strangers_here(replace(system, provider=None) if hooks else system)

    def test_found(self) -> None:
        """Strangers, of every spelling and prefix length, and not what a node has put."""
        found = self.here(
            (on("10.0.0.1", 24), Assigned()),
            (on("10.0.0.1"), OURS),
            (on("10.0.0.2"), Assigned()),
            (on("fd00::1", 64), Assigned()),
        )
        assert_that(found, equal_to([on("10.0.0.1", 24), on("10.0.0.2"), on("fd00::1", 64)]))

    def test_unmarked(self) -> None:
        """Where flip's own could look like that nobody is accused."""
        assert_that(self.here((on("10.0.0.1"), Assigned()), hooks=True), empty())
        assert_that(self.here((on("10.0.0.1", 24), Assigned()), hooks=True), has_length(1))
        self.patch(unmanaged, "marks", lambda: False)
        assert_that(self.here((on("fd00::1"), Assigned())), empty())
        assert_that(self.here((on("10.0.0.1"), Assigned()), label=False), empty())
        assert_that(self.here((on("10.0.0.1"), Assigned())), has_length(1))


class FormerTests(ProviderCase):
    """What an earlier configuration of flip left with another prefix length."""

    def test_taken(self) -> None:
        """It goes when the address is taken, after the new one is there."""
        self.kernel.add(on("10.0.0.1", 24), OURS)
        self.kernel.add(on("10.0.0.1", 16))
        assert_that(self.run_call("alive", "10.0.0.1"), equal_to(WELL))
        put, removed = self.kernel.news()
        assert_that(
            [put.address, removed], equal_to([on("10.0.0.1"), RemoveAddress(on("10.0.0.1", 24))])
        )
        assert_that(self.kernel.addresses(), has_length(2))

    def test_let_go(self) -> None:
        """It goes with the address; what is somebody else's stays."""
        for prefix, assigned in ((24, OURS), (32, OURS), (16, Assigned())):
            self.kernel.add(on("10.0.0.1", prefix), assigned)
        assert_that(self.run_call("down", "10.0.0.1"), equal_to(WELL))
        assert_that(list(self.kernel.addresses()), equal_to([on("10.0.0.1", 16)]))

    def test_kept_by_another(self) -> None:
        """Unless another data point keeps it."""
        self.run_call("alive", "10.0.0.1/24")
        self.run_call("alive", "10.0.0.1")
        self.run_call("down", "10.0.0.1")
        assert_that(list(self.kernel.addresses()), equal_to([on("10.0.0.1", 24)]))
