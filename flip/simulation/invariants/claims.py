"""Invariants for acquiring data points, and for the accuracy of claims and journals.

The claims are those that the nodes gossip. A `Point` is a system's name and a data point's ID.
"""

from __future__ import annotations

from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Status
from flip.node.node import Node
from flip.process.programs.call import HookCall
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import STRETCH, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

LATE = 0.1  # seconds after a stall in which a guard may still start hooks requested earlier
CALM = 4.0  # seconds of connectivity after which two nodes know each other's claims


class Minority(Invariant):
    """Invariant 4, R1: a node in a minority never acquires a data point.

    A node that starts `alive` for a data point it does not already serve must have quorum and be
    ready. There are four exceptions:

    - The hook is a retry.
    - A stalled guard has resumed less than `LATE` seconds ago, and starts a hook requested earlier.
    - The node claims to hold the data point and has served it in this run, so that its peers know
      the claim and nothing new is acquired. A held resource can disappear through no action of the
      node, and R6 then runs `alive` again: an interface was unplugged, or the node stalled and the
      kernel, which counts whole seconds, expired an exclusive address up to a second before its
      grants. An expired address of a non-exclusive system is no longer held.
    - The node restores an expired address (R13), which `RestoresOnlyItsOwn` checks.

    The node must also be right about having quorum. It must not have reached the same minority
    (itself included, directly or by indirect probe) for longer than it needs to notice: one
    `rotation` of probes finds the missing peers, and a probe takes `STRETCH` times `ping_timeout`
    at the worst local health score. That time begins only when restarting peers no longer make up
    its quorum.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._served: dict[tuple[str, Point], Node | None] = {}  # the process that served it last

    def lapsed(self, machine: Machine, point: Point) -> None:
        """Treat an expired address as no longer held, unless grants still protect it."""
        if not machine.exclusive(point[0]):
            self._served.pop((machine.id, point), None)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Record the process that started serving the data point."""
        if serves:
            self._served[machine.id, point] = machine.node

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that a node acquires a data point only when it is ready and has quorum."""
        point = call.system, call.datum
        if call.event != "alive":
            return
        beliefs = machine.beliefs
        held = self._is_held_by_this_run(machine, point)
        self._served[machine.id, point] = machine.node  # an earlier run may have left it active
        if beliefs.is_retry(point) or held or beliefs.is_restoring(point):
            return
        if self.world.now - machine.processes.guards_thawed < LATE:
            return  # the hook was requested before the stall, and its grants are still valid
        if not beliefs.ready:
            raise self.violated(f"{machine.id} acquires {call.datum} although it is not ready")
        config = self.truth.configs.slowest
        alone = self.truth.noticeably_alone(machine.id)
        if alone > rotation(config) + STRETCH * config.ping_timeout:
            raise self.violated(
                f"{machine.id} acquires {call.datum} although it has had no quorum"
                f" for {alone:.3f} s"
            )

    def _is_held_by_this_run(self, machine: Machine, point: Point) -> bool:
        """Return whether this process has served or adopted a data point, and still has it."""
        served_in_this_run = self._served.get((machine.id, point)) is machine.node
        if not served_in_this_run and not machine.beliefs.is_adopted(point):
            return False
        return point in machine.resources.served or machine.beliefs.is_held(point)


class BreakBeforeMake(Invariant):
    """R2: a node never acquires a data point that another node has.

    A node that starts `alive` must claim the data point. It must not know of a claim on it by a
    peer that is neither down nor left, unless that peer is also still acquiring it (exclusive
    systems ask the lease voters instead). For a single-owner data point, no other running node may
    serve it if the two nodes have been connected for `CALM` seconds without interruption
    (`GroundTruth.together`). This holds even if other nodes failed, were drained, became unhealthy,
    left, or started to acquire it at the same moment, and if they serve it under a former name.

    The first `alive` after a graceful restart (R9) may restore a data point that has vanished
    meanwhile, before the peers' claims are known, but only if no machine serves it. A node that
    restores an expired address without quorum (R13) may ignore claims that are unknown or unsure.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        # The process that last ran `alive`.
        self._last_alive_by: dict[tuple[str, Point], Node | None] = {}

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that an acquisition is claimed and conflicts with no other owner."""
        point = call.system, call.datum
        if call.event != "alive":
            return
        if machine.beliefs.claim(point) is None:
            raise self.violated(f"{machine.id} runs alive for {call.datum} without a claim")
        ran_alive_before = self._last_alive_by.get((machine.id, point)) is machine.node
        self._last_alive_by[machine.id, point] = machine.node
        adopted = machine.beliefs.is_adopted(point)
        restarts_service = (
            machine.resources.is_service(call) and machine.beliefs.claim(point) is Phase.HELD
        )
        # The hook only repeats or repairs what this process, or the run that it adopted, holds.
        kept = (ran_alive_before or adopted) and (
            point in machine.resources.served or restarts_service
        )
        if kept or not self.truth.single(point, machine):
            return
        if not machine.exclusive(call.system):
            self._check_known_claims(machine, point, adopting=adopted and not ran_alive_before)
        self._check_other_owners(machine, point)

    def _check_known_claims(self, taker: Machine, point: Point, *, adopting: bool) -> None:
        """Check that the taker knows of no claim that forbids the acquisition."""
        if taker.beliefs.is_retry(point):
            return  # a retry: the acquisition started earlier
        restores = adopting and not any(
            point in host.resources.served for host in self.world.machines.values()
        )
        for id, phase in taker.beliefs.rival_claims(point).items():
            if phase is Phase.TAKING:
                continue
            if phase is None and restores:  # None: the peer's claims are not known yet
                continue
            if phase in (None, Phase.UNSURE) and taker.beliefs.is_restoring(point):
                continue
            name = phase.name if phase is not None else "unknown"
            raise self.violated(f"{taker.id} acquires {point[1]}, which {id} claims ({name})")

    def _check_other_owners(self, taker: Machine, point: Point) -> None:
        """Check that no long-connected machine serves the data point, under any name."""
        former_names = self.truth.configs.former_names(taker, point)
        for machine in self.truth.running():
            serves_same = point in machine.resources.served and self.truth.single(point, machine)
            if (
                machine is not taker
                and (serves_same or not former_names.isdisjoint(machine.resources.served))
                and self.truth.together(taker.id, machine.id) > CALM
            ):
                raise self.violated(f"{taker.id} acquires {point[1]} while {machine.id} serves it")


class ClaimsPersisted(Invariant):
    """R3 and invariant 7: every data point that a machine serves is claimed and journaled.

    This is checked after every step and whenever an `alive` hook starts. Each data point that a
    machine serves while its process runs must be claimed in the node's own record. It must also be
    in the journal on disk, unless that journal is known to be incomplete (the next run then assumes
    that it may hold anything). A crash between any two steps, or between the journal write and the
    start of the hook, therefore never makes a node forget what it may still hold.

    A node that announces that it has left must serve nothing (R5). A data point that is no longer
    configured is exempt if the journal that recorded it was lost.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._dirty: dict[str, Machine] = {}  # the machines to check at the end of this step

    def process_changed(self, machine: Machine) -> None:
        """Mark the machine for a check after this step."""
        self._dirty[machine.id] = machine

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Check a node that has published a new record or new claims."""
        if change.member != machine.id or machine.node is None:
            return
        self._dirty[machine.id] = machine
        # This check cannot wait for the end of the step, because the process has exited by then.
        if (
            change.record is not None
            and change.record.status == Status.LEFT
            and machine.resources.served
        ):
            raise self.violated(
                f"{machine.id} has left but still serves {sorted(machine.resources.served)}"
            )

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that the data point is journaled, in case the node is killed at this moment."""
        if call.event == "alive":
            self._check_journal(machine, [(call.system, call.datum)])

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Mark the machine for a check after this step."""
        self._dirty[machine.id] = machine

    def stepped(self, now: float) -> None:
        """Check the machines that changed in this step."""
        if self._dirty:
            machines = self._dirty
            self._dirty = {}
            for machine in machines.values():
                if machine.node is not None:
                    points = [
                        point
                        for point in sorted(machine.resources.served)
                        if not _forgotten(machine, point)
                    ]
                    self._check_claims(machine, points)
                    self._check_journal(machine, points)

    def _check_claims(self, machine: Machine, points: list[Point]) -> None:
        claims = machine.beliefs.claims
        for system, datum in points:
            if datum not in claims.get(system, {}):
                raise self.violated(f"{machine.id} serves {datum} without a claim")

    def _check_journal(self, machine: Machine, points: list[Point]) -> None:
        recorded = machine.disk.recorded()
        if recorded is None:
            return  # the journal is known to be incomplete
        for point in points:
            if point not in recorded:
                _, datum = point
                raise self.violated(f"{datum} is missing from {machine.id}'s state database")


def _forgotten(machine: Machine, point: Point) -> bool:
    """Return whether a data point is unconfigured and any journal entry for it may be lost."""
    name, datum = point
    system = machine.config.systems.get(name)
    is_configured = system is not None and datum in system.data
    return not (is_configured or machine.beliefs.journal_was_complete)
