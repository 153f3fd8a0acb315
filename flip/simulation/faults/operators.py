"""Operator commands (drain, pause and confirm-down), and the loss of the witness.

A node may be down when a command is due. Drain and pause therefore record the wanted state on the
`Machine`, and retry the command until the node has accepted it. In both, `name` is a system.

A `Machine` has four fields for drains, which the invariants read too:

- `drained[name]` is what the operator wants: True for a drain, False for an undrain. It is absent
  until the first command.
- `drained_node` is True while the operator drains the whole node instead of single systems.
- `drain_acknowledged[name]` is the state that the node has made durable. It is absent while that is
  unknown. The command is retried until it equals `drained[name]`.
- `drain_commanded_at[name]` is when a process last received either command.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar

from flip.config import Config
from flip.config.locations import shown
from flip.errors import CannotConfirm
from flip.simulation.faults.fault import NodeFault, Scoped, SingleEvent
lazy from flip.reconciler.candidacy.pauses import LONGEST
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.world import World

RETRY_INTERVAL = 0.5  # seconds between retries of an unacknowledged command
_WHOLE_NODE = None  # in place of the systems of a drain or undrain command


@dataclass(frozen=True)
class Drain(Scoped):
    """``flip drain``, followed by ``flip undrain`` at the end time."""

    kind: ClassVar[str] = "drain"
    form: ClassVar[str] = "NODE[,NODE][/SYSTEM]@TIME[-TIME]"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = (
        "the operator drains the node, and undrains it at the end time; each command is retried"
        " until the node accepts it."
    )
    part: ClassVar[str] = "system"
    lacking: ClassVar[str] = "has no systems"

    def parts(self, config: Config, node: str) -> Sequence[str]:
        return config.servers[node].systems

    def inject(self, machine: Machine, name: str) -> None:
        """Drain one system; a fault that names none calls this for each system of the node."""
        drains_whole_node = self.name is None  # the system that the fault names
        if drains_whole_node and not machine.commands.drained_node:
            machine.commands.drained_node = True
            # Forget any earlier drain of this system, or `_want` would send no new command.
            machine.commands.drained.pop(name, None)
            machine.commands.drain_acknowledged.pop(name, None)
        self._want(machine, name, drained=True)

    def clear(self, machine: Machine, name: str) -> None:
        machine.commands.drained_node = False
        self._want(machine, name, drained=False)

    def _want(self, machine: Machine, name: str, *, drained: bool) -> None:
        """Record the wanted state; if it is new, begin to send the command."""
        before = machine.commands.drained.get(name)
        machine.commands.drained[name] = drained
        if before is not drained:
            _drain(machine, name, drained)


def _drain(machine: Machine, name: str, drained: bool) -> None:
    """Retry a drain or undrain command until it is durable or superseded."""
    is_superseded = machine.commands.drained[name] is not drained
    is_durable = machine.commands.drain_acknowledged.get(name) is drained
    if is_superseded or is_durable:
        return
    if machine.node is not None and machine.reactor is not None and not machine.reactor.frozen:
        _send_drain(machine, name, drained)
    if (
        machine.commands.drain_acknowledged.get(name) is not drained
    ):  # the node may have replied at once
        machine.world.schedule(RETRY_INTERVAL, lambda: _drain(machine, name, drained))


def _send_drain(machine: Machine, name: str, drained: bool) -> None:
    """Give a running node one drain or undrain command, for a system or for the whole node."""
    # Until the reply, the state after a restart is unknown.
    machine.commands.drain_acknowledged.pop(name, None)
    machine.commands.drain_commanded_at[name] = machine.world.now
    failback = machine.running_node.parts.reconciler.failback
    if drained:
        # The drain may spread to systems that the node does not have at present.
        for absent_system in machine.commands.drain_acknowledged.keys() - machine.config.me.systems:
            del machine.commands.drain_acknowledged[absent_system]
        answer = failback.drain(_WHOLE_NODE if machine.commands.drained_node else (name,))
    else:
        # The last undrain is for the whole node, so it also ends drains that have spread.
        others_stay_drained = any(machine.commands.drained.values())
        answer = failback.undrain((name,) if others_stay_drained else _WHOLE_NODE)
    answer.addCallback(lambda durable: _acknowledge(machine, name, drained, durable))


def _acknowledge(machine: Machine, name: str, drained: bool, durable: bool) -> None:
    if durable and machine.commands.drained[name] is drained:
        machine.commands.drain_acknowledged[name] = drained


@dataclass(frozen=True)
class Pause(Scoped):
    """``flip pause``, followed by ``flip resume`` at the end time."""

    kind: ClassVar[str] = "pause"
    form: ClassVar[str] = "NODE[,NODE][/SYSTEM]@TIME[-TIME]"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = (
        "the operator runs flip pause on the node, and flip resume at the end time; each command is"
        " retried until the node accepts it."
    )
    part: ClassVar[str] = "system"
    lacking: ClassVar[str] = "has no systems"

    def parts(self, config: Config, node: str) -> Sequence[str]:
        return config.servers[node].systems

    def inject(self, machine: Machine, name: str) -> None:
        machine.commands.pausing.add(name)
        machine.world.schedule(0.0, lambda: _pause(machine, name))

    def clear(self, machine: Machine, name: str) -> None:
        machine.commands.pausing.discard(name)
        # Later, so that a pause that overlaps this one is not interrupted.
        machine.world.schedule(0.0, lambda: _pause(machine, name))


def _pause(machine: Machine, name: str) -> None:
    """Retry a pause or resume command until a running node has accepted the wanted one."""
    paused = machine.faults.checks.paused
    # `paused` maps each paused system's current name to its name when the pause began, because a
    # change may rename it. `machine.pausing` has the names that the operator wants to be paused.
    current_names = [current for current, original in paused.items() if original == name]
    is_paused = bool(current_names)
    wants_pause = name in machine.commands.pausing
    if wants_pause == is_paused:
        return
    if wants_pause and name not in machine.config.me.systems:
        return
    if not machine.running or machine.leaving:
        machine.world.schedule(RETRY_INTERVAL, lambda: _pause(machine, name))
        return
    pauses = machine.running_node.parts.reconciler.pauses
    if is_paused:
        machine.faults.checks.paused = {
            current: original for current, original in paused.items() if original != name
        }
        pauses.end(current_names)
    else:
        paused[name] = name  # not renamed yet
        pauses.begin((name,), LONGEST)
    for changed in machine.world.observers.pause_changed:
        changed(machine)


@dataclass(frozen=True)
class ConfirmDown(SingleEvent, NodeFault):
    """``flip confirm-down``, run on every other running node."""

    kind: ClassVar[str] = "confirm-down"
    form: ClassVar[str] = "NODE[,NODE]@TIME"
    example: ClassVar[str] = "flip1@20"
    meaning: ClassVar[str] = (
        "the operator runs flip confirm-down for these nodes on every other running node; this is"
        " safe only if they really are down."
    )

    def problems(self, config: Config) -> Iterator[str]:
        if len(self.nodes) == len(config.servers):
            yield "all servers are listed, so no node is left to run the command"

    def impose(self, world: World) -> None:
        for machine in world.machines.values():
            if machine.running and machine.id not in self.nodes:
                try:
                    machine.running_node.parts.membership.confirm_down(self.nodes)
                except CannotConfirm as error:
                    world.note(f"{machine.id} rejects confirm-down: {error}")

    def inject(self, machine: Machine) -> None:
        raise AssertionError("this fault acts on the other nodes")


@dataclass(frozen=True)
class NoWitness(NodeFault):
    """A network partition between a node and its witnesses."""

    kind: ClassVar[str] = "no-witness"
    example: ClassVar[str] = "flip1@20-40"
    meaning: ClassVar[str] = "the node cannot reach any witness."

    def problems(self, config: Config) -> Iterator[str]:
        if config.witness is None:
            yield f"{shown(self.nodes[0])} has no witness configured"

    def inject(self, machine: Machine) -> None:
        for source, target in self._directions(machine):
            machine.world.network.cut(source, target)

    def clear(self, machine: Machine) -> None:
        for source, target in self._directions(machine):
            machine.world.network.heal(source, target)

    def _directions(self, machine: Machine) -> Iterator[tuple[Sequence[str], Sequence[str]]]:
        witness = machine.config.witness
        witnesses = witness.addresses if witness is not None else ()
        yield (machine.address,), witnesses
        yield witnesses, (machine.address,)
