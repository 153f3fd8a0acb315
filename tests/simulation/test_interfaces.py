"""The simulator's stand-ins implement the interfaces of what they replace.

mypy checks neither the names of parameters nor the reactor, which a node takes untyped.
"""

from __future__ import annotations

import random

from hamcrest import assert_that, equal_to
from twisted.internet import interfaces
from twisted.internet.protocol import DatagramProtocol
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from flip.checks.prober import Prober
from flip.consensus.host import HostAccess
from flip.guard.handle import GuardLink
from flip.guard.running import HookStarter
from flip.guard.takeover import TakeoverLock
from flip.journal.disk import Disk
from flip.membership.witness import Echo
from flip.programs.runner import HookProcesses
from flip.simulation.echo import SimulatedEcho
from flip.simulation.faults import Span, schedule_faults
from flip.simulation.faults.fault import NodeFault
from flip.simulation.faults.processes import Sigkill
from flip.simulation.guard import GuardedHooks, GuardProcess, SimulatedGuardLock
from flip.simulation.health import SimulatedProber
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.host import SimulatedHost
from flip.simulation.network import Reactor
from flip.simulation.observer import WorldObserver
from flip.simulation.streams import Stream
from flip.simulation.world import World
from flip.wire.eligibility import EligibilityState
from tests.cluster.case import EXAMPLE_CONFIG
from tests.interfaces import verify


class StandInTests(SynchronousTestCase):
    """The stand-ins of one process."""

    def setUp(self) -> None:
        self.world = World(EXAMPLE_CONFIG)
        self.addCleanup(self.world.close)
        self.machine = self.world["flip"]
        self.reactor = self.machine.spawn("test")

    def test_host_prober_echo_hooks_and_disk_implement_their_protocols(self) -> None:
        machine, reactor = self.machine, self.reactor
        verify(SimulatedHost(machine), HostAccess)
        verify(SimulatedProber(machine, reactor), Prober)
        verify(SimulatedEcho(reactor, self.world.network, random.Random(0)), Echo)
        verify(SimulatedHooks(machine, reactor), HookProcesses)
        verify(machine.disk.mount(), Disk)

    def test_parts_of_the_guard_implement_their_protocols(self) -> None:
        guard = GuardProcess(self.machine, self.reactor, lambda report: None, lambda: None)
        verify(guard, GuardLink)
        verify(GuardedHooks(self.machine, guard), HookStarter)
        verify(SimulatedGuardLock(self.machine, guard.name), TakeoverLock)

    def test_reactor_implements_the_time_udp_and_tcp_interfaces(self) -> None:
        verify(self.reactor, Reactor)
        for one in (interfaces.IReactorTime, interfaces.IReactorUDP, interfaces.IReactorTCP):
            verifyObject(one, self.reactor, tentative=True)

    def test_transports_implement_the_interfaces_of_twisted(self) -> None:
        address = self.machine.address
        port = self.reactor.listenUDP(1, DatagramProtocol(), address)
        verifyObject(interfaces.IUDPTransport, port)
        verifyObject(interfaces.ITCPTransport, Stream(self.world.network, self.reactor, address))


class ReleasedOverrideTests(SynchronousTestCase):
    """Subclasses and callers that use the released names of overridable methods."""

    def setUp(self) -> None:
        self.world = World(EXAMPLE_CONFIG)
        self.addCleanup(self.world.close)
        self.world.start()

    def test_fault_with_released_methods_is_injected_and_cleared(self) -> None:
        calls = []

        class Custom(NodeFault):
            kind = "custom"

            def befall(self, machine):
                calls.append("befall")

            def relieve(self, machine):
                calls.append("relieve")

        schedule_faults(self.world, [Custom(Span(1, 2), ("flip",))])
        self.world.run(3)
        assert_that(calls, equal_to(["befall", "relieve"]))

    def test_released_name_reaches_the_override_of_a_subclass(self) -> None:
        Sigkill(Span(0), ("flip",)).befall(self.world["flip"])
        assert_that(self.world["flip"].node, equal_to(None))

    def test_observer_with_the_released_method_is_notified(self) -> None:
        states = []

        class Custom(WorldObserver):
            def standing_changed(self, machine, system, standing):
                super().standing_changed(machine, system, standing=standing)
                states.append(standing)

        self.world.observe(Custom())
        self.world["flip"].running_node.parts.reconciler.failback.drain(None)
        self.world.run(1)
        assert_that(states[-1], equal_to(EligibilityState.DRAINED))
