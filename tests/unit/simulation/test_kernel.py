"""The kernel interface of a simulated process."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, equal_to, greater_than, less_than
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import AddressError
from flip.kernel.interface import AddAddress, Address, Assigned, Kernel, Link, RemoveAddress
from flip.simulation.kernel import AT_ONCE, PROBE_LIMIT, SimulatedKernel
from flip.simulation.world import World
from tests.simulated.scenarios.case import EXAMPLE_CONFIG

ONE, TWO = Address("eth0", "10.9.0.1", 32), Address("eth0", "10.9.0.2", 32)
MANY = [Address("eth0", f"10.9.1.{number}", 32) for number in range(AT_ONCE + 5)]
FOREIGN_MAC = "02:ff:ff:ff:ff:01"


class EventRecorder:
    """Records the events that a kernel reports."""

    def __init__(self) -> None:
        self.events: list[object] = []

    def appeared(self, address: Address, assigned: Assigned) -> None:
        self.events.append(("appeared", address))

    def vanished(self, address: Address) -> None:
        self.events.append(("vanished", address))

    def link_changed(self, name: str, link: Link | None) -> None:
        self.events.append(("link", name, link is not None and link.up))


class KernelTests(SynchronousTestCase):
    """One machine, a process on it, and the kernel."""

    def setUp(self) -> None:
        self.world = World(EXAMPLE_CONFIG, 1)
        self.addCleanup(self.world.close)
        for id in ("flip", "flip1"):
            self.world[id].stack.plug_in("eth0")
        self.machine = self.world["flip"]
        self.process = self.machine.processes.spawn("daemon")
        self.kernel = self.started("flip", "daemon")
        self.recorder = EventRecorder()
        self.kernel.observe(self.recorder)

    def started(self, id: str, name: str) -> SimulatedKernel:
        """Start and return the kernel interface of a process on a machine."""
        machine = self.world[id]
        process = machine.processes.reactors.get(name) or machine.processes.spawn(name)
        kernel = SimulatedKernel(machine, process)
        self.fired(kernel.start())
        return kernel

    def fired(self, deferred: Deferred[Any]) -> Any:
        """Run until a Deferred fires, and return its result."""
        self.world.run_until(lambda: bool(deferred.called), 10)
        return self.successResultOf(deferred)

    def test_kernel_lists_the_machines_links(self) -> None:
        kernel: Kernel = self.kernel
        assert_that(set(kernel.links()), equal_to({"eth0"}))

    def test_changes_apply_at_once_and_are_reported_after_the_reply(self) -> None:
        done = self.kernel.apply(
            [AddAddress(ONE), AddAddress(TWO), RemoveAddress(ONE), RemoveAddress(MANY[0])]
        )
        assert_that(list(self.machine.stack.dump()), equal_to([TWO]))
        assert_that((self.recorder.events, dict(self.kernel.addresses())), equal_to(([], {})))
        assert_that(self.fired(done), equal_to([None] * 4))
        assert_that(list(self.kernel.addresses()), equal_to([TWO]))
        self.world.run(0.1)
        assert_that(self.recorder.events, equal_to([("appeared", TWO)]))

    def test_refused_change_returns_its_error_and_the_others_succeed(self) -> None:
        self.machine.stack.refuses = lambda change: change.address == ONE
        one, two = self.fired(self.kernel.apply([AddAddress(ONE), AddAddress(TWO)]))
        assert_that((type(one), two), equal_to((AddressError, None)))

    def test_many_changes_are_applied_in_batches(self) -> None:
        done = self.kernel.apply([AddAddress(address) for address in MANY])
        assert_that(len(self.machine.stack.dump()), equal_to(AT_ONCE))
        assert_that(len(self.fired(done)), equal_to(len(MANY)))
        assert_that(len(self.kernel.addresses()), equal_to(len(MANY)))

    def test_renewal_extends_the_lifetime_without_an_event(self) -> None:
        self.fired(self.kernel.apply([AddAddress(ONE, 5)]))
        self.world.run(1)
        self.fired(self.kernel.apply([AddAddress(ONE, 5)]))
        until = self.kernel.addresses()[ONE].until or 0.0
        assert_that(until, greater_than(5.9))
        assert_that(self.recorder.events, equal_to([("appeared", ONE)]))

    def test_external_changes_and_expiry_are_reported(self) -> None:
        self.fired(self.kernel.apply([AddAddress(ONE, 1), AddAddress(TWO)]))
        self.world.run(0.1)
        self.machine.stack.remove(TWO)
        self.world.run(0.1)
        self.machine.stack.set_link("eth0", up=False)
        self.world.run(3)
        assert_that(
            self.recorder.events[2:],
            equal_to([("vanished", TWO), ("link", "eth0", False), ("vanished", ONE)]),
        )

    def test_frozen_process_learns_of_an_expiry_when_it_thaws(self) -> None:
        self.fired(self.kernel.apply([AddAddress(ONE, 1)]))
        self.world.run(0.1)
        self.process.freeze()
        self.world.run(3)
        assert_that(self.machine.stack.dump(), equal_to({}))
        assert_that(self.recorder.events, equal_to([("appeared", ONE)]))
        self.process.thaw(sockets_first=True)
        self.world.run(0.1)
        assert_that(self.recorder.events[1:], equal_to([("vanished", ONE)]))

    def test_addresses_outlive_a_killed_process(self) -> None:
        self.fired(self.kernel.apply([AddAddress(ONE)]))
        self.machine.processes.end("daemon")
        again = self.started("flip", "daemon again")
        assert_that(list(again.addresses()), equal_to([ONE]))

    def test_stop_fails_pending_changes_and_keeps_addresses(self) -> None:
        done = self.kernel.apply([AddAddress(address) for address in MANY])
        self.kernel.stop()
        results = self.successResultOf(done)
        assert_that([error is None for error in results], equal_to([True] * AT_ONCE + [False] * 5))
        (error,) = self.successResultOf(self.kernel.apply([AddAddress(TWO)]))
        assert_that(isinstance(error, AddressError), equal_to(True))
        self.world.run(1)
        assert_that(self.recorder.events, equal_to([]))
        assert_that(
            (MANY[0] in self.machine.stack, TWO in self.machine.stack), equal_to((True, False))
        )

    def test_events_lost_in_an_overrun_are_recovered_by_a_dump(self) -> None:
        self.fired(self.kernel.apply([AddAddress(ONE), AddAddress(TWO)]))
        self.world.run(0.1)
        self.machine.faults.overruns = 1.0
        self.machine.stack.remove(ONE)
        self.machine.stack.pull_out("eth0")
        self.world.run(1)
        assert_that(dict(self.kernel.addresses()), equal_to({}))
        assert_that(
            sorted(map(str, self.recorder.events[2:])),
            equal_to(
                sorted(map(str, [("vanished", ONE), ("vanished", TWO), ("link", "eth0", False)]))
            ),
        )

    def test_probe_finds_an_address_on_a_reachable_machine(self) -> None:
        other = self.world["flip1"]
        other.stack.change(AddAddress(ONE))
        assert_that(self.fired(self.kernel.probe(ONE)), equal_to(other.stack.mac_of(ONE.ip)))
        self.world.cut(("flip",), ("flip1",), one_way=True)
        began = self.world.now
        assert_that(self.fired(self.kernel.probe(ONE)), equal_to(None))
        assert_that(self.world.now - began, less_than(PROBE_LIMIT + 0.01))

    def test_probe_ignores_own_addresses_and_links_that_are_down(self) -> None:
        self.machine.stack.change(AddAddress(ONE))
        self.world["flip1"].stack.change(AddAddress(ONE))
        self.world["flip1"].stack.set_link("eth0", up=False)
        assert_that(self.fired(self.kernel.probe(ONE)), equal_to(None))
        self.machine.stack.set_link("eth0", up=False)
        assert_that(self.successResultOf(self.kernel.probe(ONE)), equal_to(None))

    def test_probe_finds_a_host_outside_the_cluster(self) -> None:
        self.world.foreign_hosts[ONE.ip] = FOREIGN_MAC
        assert_that(self.fired(self.kernel.probe(ONE)), equal_to(FOREIGN_MAC))
