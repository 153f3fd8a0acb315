"""Startup, shutdown and failed startup of a complete node."""

from __future__ import annotations

import time

from hamcrest import (
    assert_that,
    calling,
    contains_inanyorder,
    empty,
    equal_to,
    greater_than,
    has_item,
)
from twisted.internet.interfaces import IListeningPort

from flip.cluster.journal.journal import Journal
from flip.cluster.wire.messages import Status
from flip.errors import CannotListen, StateDirectoryInUse
from flip.node.node import in_order
from flip.process.part import Part
from flip.simulation.disk import MemoryDisk
from flip.simulation.machine import START, Machine
from flip.simulation.world import World
from tests.simulated.scenarios.case import ALL_ACTIVE, FLIP1_DOWN, ClusterTestCase, holdings
from tests.simulated.steps import await_end, await_fired
from tests.support.matchers import raises

MEMORY_NAMES = (
    "absences",
    "alarms",
    "alerts",
    "cloud",
    "configuration mismatch",
    "confirmations",
    "eligibility",
    "failback",
    "former holders",
    "handovers",
    "health checks",
    "hook retries",
    "incidents",
    "no healthy node",
    "on_acquire failures",
    "orphaned resources",
    "outgoing claims",
    "pauses",
    "quarantine ip",
    "readiness",
    "relay watch",
    "roles",
    "shared services",
    "silent peers",
    "start watch",
    "starts ip",
    "state hooks",
    "stays",
    "units",
    "unsafe set-ups",
    "voter hold-down",
    "voter watch",
)


class NodeTestCase(ClusterTestCase):
    """A simulated cluster; most tests examine flip1."""

    def journal(self, machine: Machine) -> Journal:
        """Open the machine's state database, as the next process would."""
        journal = Journal(machine.disk.mount(), now=time.time)
        journal.open()
        self.addCleanup(journal.close)
        return journal

    def listening(self, world: World, machine: Machine) -> list[object]:
        """Return the machine's open ports."""
        network = world.network
        return [at for at in (*network._udp, *network._tcp) if at[0] == machine.address]


class PartTests(NodeTestCase):
    """The list of a node's parts."""

    def setUp(self):
        self.world = self.cluster()
        self.world.agree(self.world.file())
        self.world.start()
        self.node = self.world["flip1"].running_node

    def test_every_part_is_listed_once(self):
        parts = self.node.parts
        built = [part for part in vars(parts).values() if isinstance(part, Part)]
        assert_that(in_order(parts), contains_inanyorder(*built))

    def test_memories_keep_the_names_under_which_releases_pass_them_on(self):
        names = [name for part in in_order(self.node.parts) for name in part.remembering()]
        assert_that(names, contains_inanyorder(*MEMORY_NAMES))


class StartTests(NodeTestCase):
    """startService."""

    def test_incarnation_is_the_time_in_ms_and_is_stored_before_sending(self) -> None:
        world = self.cluster()
        machine = world["flip1"]
        machine.start()
        incarnation = machine.running_node.parts.membership.own.record.incarnation
        assert_that(incarnation, equal_to(int(START * 1000)))
        assert_that(world.network.sent[machine.address], greater_than(0))
        machine.kill()
        assert_that(self.journal(machine).incarnation, equal_to(incarnation))

    def test_incarnation_rises_even_if_the_clock_was_set_back(self) -> None:
        world = self.cluster()
        machine = world["flip1"]
        machine.start()
        machine.kill()
        machine.faults.wall_offset = -3600.0
        machine.start()
        record = machine.running_node.parts.membership.own.record
        assert_that(record.incarnation, equal_to(int(START * 1000) + 1))

    def test_starting_node_claims_every_resource_it_may_have_left(self) -> None:
        """The first packet already claims whatever a previous run may have left behind (R4)."""
        world = self.cluster()
        world["flip1"].start()
        node = world["flip1"].running_node
        claims = node.parts.membership.own.claims
        assert_that(
            {datum for phases in claims.values() for datum in phases},
            equal_to(set(world.base.systems["ip"].data)),
        )
        assert_that(node.parts.membership.own.record.status, equal_to(Status.JOINING))


class FailedStartTests(NodeTestCase):
    """A node that cannot start leaves nothing open."""

    def test_state_directory_in_use_fails_before_a_port_is_opened(self) -> None:
        world = self.cluster()
        machine = world["flip1"]
        self.journal(machine)
        assert_that(calling(machine.start), raises(StateDirectoryInUse))
        assert_that(self.listening(world, machine), empty())
        machine.node = machine.reactor = None

    def test_port_in_use_fails_cleanly_and_a_retry_succeeds(self) -> None:
        for taken in ("listenUDP", "listenTCP"):
            world = self.cluster()
            machine = world["flip1"]
            squatter = Machine(world, machine.config, MemoryDisk("squatter"))
            port = _squat(world, squatter, taken)
            assert_that(calling(machine.start), raises(CannotListen, "address in use"))
            assert machine.reactor is not None
            assert_that(len(self.listening(world, machine)), equal_to(1), taken)
            assert_that(machine.reactor.getDelayedCalls(), empty())
            port.stopListening()
            machine.start()
            assert_that(len(self.listening(world, machine)), equal_to(2), taken)


class StopTests(NodeTestCase):
    """stopService."""

    def test_stop_leaves_no_ports_or_timers_and_a_clean_journal(self) -> None:
        world = self.example_cluster()
        machine = world["flip1"]
        reactor = machine.reactor
        assert reactor is not None
        stopped = machine.running_node.stopService()
        await_fired(world, stopped, 10)
        self.successResultOf(stopped)
        assert_that(self.listening(world, machine), empty())
        assert_that(reactor.getDelayedCalls(), empty())
        journal = self.journal(machine)
        assert_that((journal.held(), journal.clean), equal_to(([], True)))
        assert_that(holdings(world), equal_to(FLIP1_DOWN))
        machine.node = machine.reactor = None

    def test_node_announces_left_only_after_releasing_everything(self) -> None:
        """The node keeps gossiping while it releases its resources (R5)."""
        world = self.example_cluster()
        machine = world["flip1"]
        node = machine.running_node
        seen: list[tuple[Status, bool]] = []

        def observe(change: object) -> None:
            record = node.parts.membership.own.record
            seen.append((Status(record.status), bool(machine.resources.served)))

        node.parts.membership.roster.subscribe(observe)
        machine.leave()
        await_end(world, machine, 10)
        order = list(dict.fromkeys(seen))
        assert_that(order[0], equal_to((Status.LEAVING, True)))
        assert_that(order[-1], equal_to((Status.LEFT, False)))
        assert_that(order, has_item((Status.LEAVING, False)))
        assert_that({held for status, held in seen if status is Status.LEFT}, equal_to({False}))

    def test_node_that_left_regains_its_share_after_a_restart(self) -> None:
        world = self.example_cluster()
        world["flip1"].leave()
        await_end(world, world["flip1"], 10)
        world["flip1"].start()
        self.await_holdings(world, ALL_ACTIVE)


def _squat(world: World, squatter: Machine, listen: str) -> IListeningPort:
    """Open flip1's port from a process other than flip."""
    from twisted.internet.protocol import DatagramProtocol, Factory

    reactor = squatter.processes.spawn("squatter")
    protocol = DatagramProtocol() if listen == "listenUDP" else Factory()
    port: IListeningPort = getattr(reactor, listen)(
        squatter.config.me.port, protocol, interface=squatter.address
    )
    return port
