"""The invariants for which node may have a cloud route a VIP to it, and may keep answering.

Their promises and times are those of docs/guarantees.md, so they import none from `flip.cloud`.
"""

from __future__ import annotations

from collections import defaultdict
from enum import StrEnum
from functools import partial

from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.process.programs.call import HookCall
from flip.simulation.cloud import CloudCall, CloudWatcher
from flip.simulation.faults.cloud import Reassign
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.invariants.cloud_truth import (
    HOUR,
    MOST_REPAIRS,
    CloudTruth,
    addresses,
    cloud_systems,
)
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import STRETCH, GroundTruth
from flip.simulation.lifetimes import longest_delay
from flip.simulation.machine import Machine
from flip.simulation.world import World

LINGER = 30.0  # seconds


class CloudCoverage(StrEnum):
    """What a run can have put to the test."""

    PAUSED = "AssignsRightly: a paused holder knew of a wrong route"
    MINORITY = "... a holder without a majority did"
    CAPPED = "... a holder reached the limit of repairs"
    LINGERED = "LingersBriefly: an old owner kept answering"
    RELEASED_FIRST = "... an exclusive system, a service or a role was released"


class CloudInvariant(Invariant):
    """An invariant that is checked for each sample of `CloudTruth`."""

    def __init__(self, world: World, truth: GroundTruth, cloud: CloudTruth) -> None:
        super().__init__(world, truth)
        self.cloud = cloud
        self.coverage = cloud.coverage
        cloud.after_sample.append(self.check)

    def check(self, machine: Machine, system: System) -> None:
        """Check one system of an attentive node."""


class AssignsRightly(CloudInvariant, CloudWatcher):
    """Promise 4: a node assigns only what it holds, and does not fight.

    Its system must be enabled, it must know of no present peer that holds the VIP too, and it must
    not have been without quorum for longer than it needs to notice (see `Minority`). A repair,
    which is an assignment after a read has confirmed the holder, needs a majority for as long, in
    which nodes that have stopped or were confirmed down count, and no pause. A node begins at most
    `MOST_REPAIRS` within an hour; that count restarts with any other fault, any change, and the
    alarm that asks for ``flip retry``.
    """

    def __init__(self, world: World, truth: GroundTruth, cloud: CloudTruth) -> None:
        super().__init__(world, truth, cloud)
        self._repairs = defaultdict[tuple[str, str], list[float]](list)  # by node and address
        self._minority_since: dict[str, float] = {}
        world.cloud.watchers.append(self)

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Restart the count, because a peer may have had the address rightly."""
        if fault.kind != Reassign.kind:
            self._repairs.clear()

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Restart the count after a move, and after a re-announcement (R6)."""
        self._repairs.clear()

    def check(self, machine: Machine, system: System) -> None:
        """Record since when a node has lacked a majority, and what it withholds."""
        if self._has_majority(machine):
            self._minority_since.pop(machine.id, None)
        else:
            self._minority_since.setdefault(machine.id, self.world.now)
        for point, address in addresses(machine, system):
            is_wrong = self.cloud.must_know_elsewhere(machine, system, address)
            if is_wrong and self.cloud.is_confirmed(machine, point, address):
                if system.name in machine.faults.checks.paused:
                    self.coverage.add(CloudCoverage.PAUSED)
                elif machine.id in self._minority_since:
                    self.coverage.add(CloudCoverage.MINORITY)
            if self.cloud.is_capped(machine, system.name, address):
                self.coverage.add(CloudCoverage.CAPPED)
                self._repairs.pop((machine.id, address), None)

    def _has_majority(self, machine: Machine) -> bool:
        reached = self.truth.neighbours(machine.id)
        for id in self.truth.ids(reached):
            reached |= self.truth.neighbours(id)
        counted = {*self.truth.ids(reached), *machine.beliefs.stopped_or_confirmed_down}
        return 2 * len(counted) > len(machine.config.servers)

    def called(self, call: CloudCall) -> None:
        """Check an assignment."""
        if call.verb != "assign":
            return
        machine = self.world[call.node]
        own = (addresses(machine, system) for system in cloud_systems(machine))
        point = next((point for pairs in own for point, ip in pairs if ip == call.address), None)
        if point is None or not machine.beliefs.holds_point(point):
            objection: str | None = "does not hold it"
        else:
            objection = self._objection(machine, point, call.address)
        if objection:
            raise self.violated(f"{machine.id} assigns {call.address}, although it {objection}")

    def _objection(self, machine: Machine, point: Point, address: str) -> str | None:
        now = self.world.now
        config = self.truth.configs.slowest
        notice = rotation(config) + STRETCH * config.ping_timeout
        if not machine.beliefs.has_quorum or self.truth.noticeably_alone(machine.id) > notice:
            return "has no quorum"
        if Phase.HELD in machine.beliefs.rival_claims(point).values():
            return "knows of a second holder"
        if not self.cloud.is_confirmed(machine, point, address):
            return None
        if point[0] in machine.faults.checks.paused:
            return "is paused"
        in_minority = now - self._minority_since.get(machine.id, now)
        elsewhere = self.cloud.elsewhere_for(machine, address)
        # An answer from after the change shows that the majority had not taken over by then.
        if in_minority > max(elsewhere, notice) and not self._has_majority(machine):
            return "has no majority"
        if self.cloud.history(machine.id, address).unconfirmed == 1:  # it is no retry
            self._repairs[machine.id, address].append(now)
        recent = sum(now - time < HOUR * 0.9 for time in self._repairs[machine.id, address])
        # The first may be owed to a peer that had the address.
        return f"has repaired it {recent - 1} times" if recent > MOST_REPAIRS + 1 else None


class LingersBriefly(CloudInvariant):
    """Promise 5: only an ordinary VIP stays after its release, and for at most `LINGER` seconds.

    `Machine.resources.lingering` has such addresses, which the other invariants do not count as
    served. The kernel's delay is added, and the machine's own clock counts.
    """

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Check what a release has left."""
        point = call.system, call.datum
        system = machine.config.systems.get(call.system)
        if call.event != "down" or not (good and call.hook.provided and system and system.cloud):
            return
        if system.exclusive or system.runs_programs or system.role_check:
            self.coverage.add(CloudCoverage.RELEASED_FIRST)
            if point in machine.resources.lingering:
                raise self.violated(f"{machine.id} has released {call.datum}, but still has it")
        elif point in machine.resources.lingering:
            self.coverage.add(CloudCoverage.LINGERED)
            self._verify(machine, point, machine.resources.lingering[point])

    def _verify(self, machine: Machine, point: Point, since: float) -> bool:
        if machine.resources.lingering.get(point) == since:
            left = since + LINGER + longest_delay(LINGER) - machine.clock.seconds()
            if left < 0:
                raise self.violated(f"{machine.id} still has {point[1]}, which it has released")
            self.world.schedule(left + 0.1, partial(self._verify, machine, point, since))
        return False
