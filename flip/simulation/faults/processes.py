"""Process and host faults: kills, power losses, graceful shutdowns, freezes and restarts."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar

lazy from twisted.internet.defer import Deferred

from flip.config import Config
from flip.config.locations import shown
from flip.errors import CannotRestart
from flip.simulation.faults.fault import Fault, NodeFault, SingleEvent
lazy from flip.reconciler.exits.shutdown import RetryPolicy
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.world import World

STARTUP = 1.0  # seconds that the new process needs to load
_EXIT_POLL = 0.1  # seconds between checks of whether a stopping daemon has exited


@dataclass(frozen=True)
class _Ending(NodeFault):
    """Base class for faults that stop daemons; any still stopped at the end time are restarted."""

    @property
    def lasts(self) -> bool:
        return False

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        for node in self.nodes:  # ignore `others`: a restart is an event, not a state
            self.clear(world[node])

    def clear(self, machine: Machine) -> None:
        if machine.node is None:
            machine.start()


@dataclass(frozen=True)
class Sigkill(_Ending):
    """A daemon killed with SIGKILL."""

    kind: ClassVar[str] = "kill"
    example: ClassVar[str] = "flip1@5"
    meaning: ClassVar[str] = (
        "SIGKILL; the node's resources stay active on its host. The node restarts at the end time."
    )

    def inject(self, machine: Machine) -> None:
        if machine.node is not None:
            machine.kill()


@dataclass(frozen=True)
class Reboot(_Ending):
    """A power loss on the machine."""

    kind: ClassVar[str] = "reboot"
    example: ClassVar[str] = "flip1@5-60"
    meaning: ClassVar[str] = (
        "the host loses power and all its active resources; its disk is kept."
        " The node restarts at the end time."
    )

    def inject(self, machine: Machine) -> None:
        machine.reboot()


@dataclass(frozen=True)
class Leave(_Ending):
    """A graceful shutdown on SIGTERM; a repeat acts as a second Ctrl-C, and ends the daemon."""

    kind: ClassVar[str] = "leave"
    example: ClassVar[str] = "flip1@5-60"
    meaning: ClassVar[str] = (
        "SIGTERM; the node hands over its resources and exits. It restarts at the end time."
    )

    def inject(self, machine: Machine) -> None:
        if machine.reactor is None:
            return  # the daemon may have been killed during its shutdown
        if machine.leaving:
            machine.kill()  # as a second Ctrl-C does
        else:
            # A frozen process handles the signal when it resumes.
            machine.reactor.deliver(partial(_handle_sigterm, machine))

    def clear(self, machine: Machine) -> None:
        if machine.node is not None and machine.leaving:
            machine.clock.after(
                _EXIT_POLL, partial(self.clear, machine)
            )  # it still waits for hooks
        super().clear(machine)


def _handle_sigterm(machine: Machine) -> None:
    machine.leave()  # Twisted logs any failure as an unhandled error


@dataclass(frozen=True)
class PowerOff(Leave):
    """An orderly shutdown of the host, which waits for the daemon's exit."""

    kind: ClassVar[str] = "poweroff"
    meaning: ClassVar[str] = (
        "the host shuts down: SIGTERM, and the power goes once the node has exited."
        " It boots at the end time."
    )

    def inject(self, machine: Machine) -> None:
        if machine.reactor is None:
            _switch_off(machine)
            return
        switch_off = partial(_switch_off, machine)
        machine.reactor.at_end.append(lambda: machine.world.schedule(0.0, switch_off))
        machine.reactor.deliver(partial(_handle_host_shutdown, machine))


def _handle_host_shutdown(machine: Machine) -> None:
    # Late, because flip --help imports the faults.
    node = machine.running_node
    node.parts.shutdown.policy = RetryPolicy.HOST_STOPPING
    if node.guard is not None:
        node.guard.host_stopping()
    if not machine.leaving:
        machine.leave()


def _switch_off(machine: Machine) -> None:
    if machine.node is None:  # otherwise a different fault has restarted the daemon
        machine.world.note(f"{machine.id} powers off")
        machine.disk.flush()
        machine.reboot()


@dataclass(frozen=True)
class Restart(SingleEvent, NodeFault):
    """A start of the daemon, which is killed first if it is running."""

    kind: ClassVar[str] = "restart"
    form: ClassVar[str] = "NODE[,NODE]@TIME"
    example: ClassVar[str] = "flip1@20"
    meaning: ClassVar[str] = "the node starts; if it is running, it is killed first."

    def inject(self, machine: Machine) -> None:
        if machine.node is not None:
            machine.kill()
        machine.start()


@dataclass(frozen=True)
class RestartEmpty(Restart):
    """A restart with an empty disk."""

    kind: ClassVar[str] = "restart-empty"
    meaning: ClassVar[str] = "like --restart, but the node's state directory is lost."

    def inject(self, machine: Machine) -> None:
        if machine.node is not None:
            machine.kill()
        machine.lose_disk()
        machine.start()
        # The node cannot know of unconfigured resources now, so the operator releases them.
        systems = machine.config.systems
        for system, datum in sorted(machine.resources.served):
            if system not in systems or datum not in systems[system].data:
                machine.resources.cease((system, datum))


@dataclass(frozen=True)
class Upgrade(NodeFault):
    """A graceful restart; an end time models a new version that is slow to start."""

    kind: ClassVar[str] = "upgrade"
    example: ClassVar[str] = "flip1@20"
    meaning: ClassVar[str] = (
        "'flip restart'; the node keeps its resources. The new process starts after 1 s, or at the"
        " end time."
    )

    @property
    def lasts(self) -> bool:
        return False

    def inject(self, machine: Machine) -> None:
        if machine.reactor is not None:
            machine.reactor.deliver(partial(self._begin, machine))

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        """Do nothing: the restart has scheduled the start of the new process."""

    def clear(self, machine: Machine) -> None:
        raise AssertionError("a restart is not a state")

    def _begin(self, machine: Machine) -> None:
        if not machine.leaving:
            Deferred.fromCoroutine(self._restart(machine))

    async def _restart(self, machine: Machine) -> None:
        node = machine.running_node
        world = machine.world
        try:
            reason = await node.parts.restart.prepare()
        except CannotRestart:
            return
        world.note(f"{machine.id} restarts" + (f" with a handover: {reason}" if reason else ""))
        await machine.leave()
        machine.ticket = node.next_ticket  # lets the next run adopt the resources
        due = max(world.now + STARTUP, self.span.end or 0.0)
        world.schedule(due - world.now, partial(_start, machine))


def _start(machine: Machine) -> None:
    if machine.node is None:
        machine.start()


@dataclass(frozen=True)
class Freeze(NodeFault):
    """A daemon paused with SIGSTOP, and resumed with SIGCONT at the end time."""

    kind: ClassVar[str] = "freeze"
    example: ClassVar[str] = "flip@50-58"
    meaning: ClassVar[str] = "SIGSTOP, then SIGCONT at the end time; running hooks continue."

    def inject(self, machine: Machine) -> None:
        if machine.reactor is not None and not machine.reactor.frozen:
            machine.freeze()

    def clear(self, machine: Machine) -> None:
        if machine.reactor is not None and machine.reactor.frozen:
            machine.thaw()


@dataclass(frozen=True)
class KillGuard(SingleEvent, NodeFault):
    """A guard killed with SIGKILL; the daemon starts a new one."""

    kind: ClassVar[str] = "kill-guard"
    form: ClassVar[str] = "NODE[,NODE]@TIME"
    example: ClassVar[str] = "flip1@5"
    meaning: ClassVar[str] = (
        "SIGKILL to the lease watchdog of exclusive systems; the node starts a new one."
    )

    def problems(self, config: Config) -> Iterator[str]:
        return _unguarded(self, config)

    def inject(self, machine: Machine) -> None:
        machine.processes.kill_guard()


@dataclass(frozen=True)
class FreezeGuard(NodeFault):
    """A guard paused with SIGSTOP, and resumed with SIGCONT at the end time."""

    kind: ClassVar[str] = "freeze-guard"
    example: ClassVar[str] = "flip@50-58"
    meaning: ClassVar[str] = "SIGSTOP to the lease watchdog, then SIGCONT at the end time."

    def problems(self, config: Config) -> Iterator[str]:
        return _unguarded(self, config)

    def inject(self, machine: Machine) -> None:
        machine.processes.freeze_guard()

    def clear(self, machine: Machine) -> None:
        machine.processes.thaw_guard()


@dataclass(frozen=True)
class SlowGuard(FreezeGuard):
    """CPU starvation of the guard and of any replacement."""

    kind: ClassVar[str] = "slow-guard"
    example: ClassVar[str] = "flip@50-58"
    meaning: ClassVar[str] = "the lease watchdog, and any replacement for it, gets no CPU time."

    def inject(self, machine: Machine) -> None:
        machine.processes.starve_guards()

    def clear(self, machine: Machine) -> None:
        machine.processes.feed_guards()


def _unguarded(fault: NodeFault, config: Config) -> Iterator[str]:
    """Describe each node of a fault that has no guard (lease watchdog)."""
    for node in fault.nodes:
        if not any(config.systems[name].exclusive for name in config.servers[node].systems):
            yield f"{shown(node)} has no exclusive system, so it runs no lease watchdog"
