"""The simulator's stand-ins implement the interfaces of what they replace.

mypy checks neither the names of parameters nor the reactor, which a node takes untyped.
"""

from __future__ import annotations

import random

from twisted.internet import interfaces
from twisted.internet.protocol import DatagramProtocol
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from flip.cluster.consensus.host import HostAccess
from flip.cluster.journal.disk import Disk
from flip.cluster.membership.witness import Echo
from flip.guard.handle import GuardLink
from flip.guard.running import HookStarter
from flip.guard.takeover import TakeoverLock
from flip.process.programs.runner import HookProcesses
from flip.reconciler.checks.prober import Prober
from flip.simulation.echo import SimulatedEcho
from flip.simulation.guard import GuardedHooks, GuardProcess, SimulatedGuardLock
from flip.simulation.health import SimulatedProber
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.host import SimulatedHost
from flip.simulation.network import Reactor
from flip.simulation.streams import Stream
from flip.simulation.world import World
from tests.simulated.scenarios.case import EXAMPLE_CONFIG
from tests.support.interfaces import verify


class StandInTests(SynchronousTestCase):
    """The stand-ins of one process."""

    def setUp(self) -> None:
        self.world = World(EXAMPLE_CONFIG)
        self.addCleanup(self.world.close)
        self.machine = self.world["flip"]
        self.reactor = self.machine.processes.spawn("test")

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
