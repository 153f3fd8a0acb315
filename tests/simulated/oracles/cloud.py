"""The invariants for how soon a node notices, reports and repairs a wrong route in a cloud.

Their times are those of docs/guarantees.md, so they import none from `flip.cloud`.
`CloudTruth` says when a node's API works, and what the node must know.
"""

from __future__ import annotations

import math
from collections import defaultdict
from enum import StrEnum
from functools import partial

from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.config import System
from flip.simulation.cloud import LATENCY
from flip.simulation.invariants.claims import CALM
from flip.simulation.invariants.cloud import LINGER, CloudInvariant
from flip.simulation.invariants.cloud_truth import (
    SLACK,
    CloudTruth,
    addresses,
    allowance,
    cloud_systems,
    notice_bound,
)
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

READS_PER_REHEARSAL = 8

# All in seconds.
PASSING_ERRORS = 4.0  # until failing calls count: 3 s, rounded up to the next retry
FIRST_TEST = 5.0  # for which a new node waits for the first test of a preferred one
RECOVERY = 2.0  # for the reads, and then the rehearsals, that end a failure
RETRY = 4.0  # of a failed assignment
LASTING_RETRY = 30.0  # of one that the credentials did not permit
EFFECT = 5.0  # for an accepted assignment to show; it doubles


class RoutingCoverage(StrEnum):
    """What a run can have put to the test."""

    MISROUTED = "RoutedIfServed: a holder had to know for 1 s that its VIP is routed elsewhere"
    MISROUTED_LONG = "... and a peer had to know too"
    UNABLE = "UnableReported: a node had to know that it cannot use the API"
    READ_ONLY = "... from a rehearsal"
    PASSED_OVER = "... and had to be no candidate"
    OUTAGE = "AnswerStands: the API failed for a node to which the cloud routes a system"
    RESTARTED = "... and that had the answer from before 'flip restart'"
    TAKEOVER = "RouteRestored: a failover had waited for the API"
    REPAIR = "... a holder had to repair a route"


class RoutingInvariant(CloudInvariant):
    """An invariant about what a node and its peers know of the routes."""

    def check_soon(self, machine: Machine, name: str) -> None:
        """Check a system after this step, because its state may not last until the next sample."""

        def check() -> bool:
            for system in cloud_systems(machine):
                if system.name == name and machine.running and not machine.leaving:
                    self.check(machine, system)
            return False

        if machine.resources.is_in_cloud((name, "")):
            self.world.schedule(LATENCY / 2, check)

    def companions(self, machine: Machine) -> list[Machine]:
        """Return the attentive peers with the same configuration that know a node's record."""
        return [
            peer
            for peer in self.truth.running()
            if peer is not machine
            and peer.config.digest == machine.config.digest
            and not (peer.faults.blind or machine.faults.blind)
            and min(self.truth.together(machine.id, peer.id), self.cloud.attentive_for(peer)) > CALM
        ]


class RoutedIfServed(RoutingInvariant):
    """Promise 1: no node counts a holder as serving a VIP that the cloud routes elsewhere.

    That holds at once if the cloud has never routed it there, and otherwise as soon as the holder's
    API has worked for an interval. A connected peer has `CALM` seconds more. Unless a different
    node claims the VIP, health must call it unserved, moving or of unknown route. Once the holder
    alone has had it for `LINGER` seconds and an answer, it must be unserved, unless reads have
    failed since the cloud accepted an assignment.
    """

    def __init__(self, world: World, truth: GroundTruth, cloud: CloudTruth) -> None:
        super().__init__(world, truth, cloud)
        self._left_at = defaultdict[Point, dict[str, float]](dict)

    def check(self, machine: Machine, system: System) -> None:
        """See the class."""
        for point, address in addresses(machine, system):
            held = self.cloud.held_for(machine, point)
            if held is None or not self.cloud.must_know_elsewhere(machine, system, address):
                continue
            if held > SLACK:  # every takeover has a moment of this
                self.coverage.add(RoutingCoverage.MISROUTED)
            known = min(held, self.cloud.attentive_for(machine))
            is_overdue = min(known, self._alone_for(machine, point)) > allowance(machine, LINGER)
            is_overdue &= self.cloud.is_informed(machine, system)
            is_overdue &= not self.cloud.is_unanswered(machine, address)
            self._check_verdict(machine, machine, point, is_overdue=is_overdue)
            if known > CALM and self._has_known_for_long(machine, system, address):
                for peer in self.companions(machine):
                    self.coverage.add(RoutingCoverage.MISROUTED_LONG)
                    self._check_verdict(peer, machine, point, is_overdue=is_overdue)

    def _alone_for(self, machine: Machine, point: Point) -> float:
        """Return the seconds since a different machine last had a data point."""
        ends = self._left_at[point]
        return self.world.now - max((ends[id] for id in ends if id != machine.id), default=0.0)

    def addressed_changed(self, machine: Machine, point: Point, has: bool) -> None:
        """Record until when a machine has had a data point."""
        self._left_at[point][machine.id] = math.inf if has else self.world.now
        self.check_soon(machine, point[0])

    def _has_known_for_long(self, machine: Machine, system: System, address: str) -> bool:
        return self.cloud.elsewhere_for(machine, address) > notice_bound(machine, system) + CALM

    def _check_verdict(
        self, judge: Machine, holder: Machine, point: Point, *, is_overdue: bool
    ) -> None:
        verdict = judge.beliefs.route_verdict(holder.id, point)
        if verdict == "served" or (is_overdue and verdict in ("moving", "unknown")):
            raise self.violated(
                f"{judge.id} counts {point[1]} on {holder.id} as {verdict}, but the cloud does not"
                " route it there"
            )


class UnableReported(RoutingInvariant):
    """Promise 2: a node that cannot use the API reports that, and is no candidate.

    It must have the alarm once all its calls have failed for an interval and `PASSING_ERRORS`, or
    its writes for `READS_PER_REHEARSAL` intervals and one more. If it knows that none of a system's
    addresses is routed to it, it must also advertise that it is unhealthy; `Served` then requires a
    different owner.
    """

    def check(self, machine: Machine, system: System) -> None:
        """See the class."""
        assert system.cloud is not None
        interval = system.cloud.interval
        rehearsal = (READS_PER_REHEARSAL + 1) * interval
        if self.cloud.read_only_for(machine) > allowance(machine, rehearsal):
            self.coverage.add(RoutingCoverage.READ_ONLY)
        elif self.cloud.failing_for(machine) <= allowance(machine, interval + PASSING_ERRORS):
            return
        self.coverage.add(RoutingCoverage.UNABLE)
        if not machine.beliefs.has_alarm(AlarmCode.CLOUD_API_FAILED, system.name):
            raise self.violated(f"{machine.id} cannot use the API, but does not report that")
        knows = partial(self.cloud.must_know_elsewhere, machine, system)
        is_useless = all(
            knows(address) and not self.cloud.history(machine.id, address).unconfirmed
            for _, address in addresses(machine, system)
        )
        if is_useless and self.cloud.is_informed(machine, system):
            self.coverage.add(RoutingCoverage.PASSED_OVER)
            if machine.eligibility_state(system.name) < EligibilityState.UNFIT:
                raise self.violated(f"{machine.id} cannot use the API, but is a candidate")


class AnswerStands(RoutingInvariant):
    """Promise 3: an API error proves nothing.

    A node that must know that the cloud routes all of a system's addresses to it does not exclude
    itself because of the API, whatever fails later, and also after ``flip restart``. It does not
    report those addresses as routed elsewhere or unknown. That lapses while it cannot reach a peer
    that last claimed to serve them, and until it has read again, because that peer may repair them.
    So it does if that peer's configuration has no cloud for the system.

    Nor does a node exclude itself once its API has worked for an interval and `RECOVERY`, and for
    `FIRST_TEST`, unless no read has confirmed its last assignment, or an address is missing.
    """

    def __init__(self, world: World, truth: GroundTruth, cloud: CloudTruth) -> None:
        super().__init__(world, truth, cloud)
        self._misled_at: dict[tuple[str, str], float] = {}  # by node and system

    def _is_misled(self, machine: Machine, system: System) -> bool:
        key = machine.id, system.name
        for point, _ in addresses(machine, system):
            for id, phase in machine.beliefs.rival_claims(point).items():
                is_reached = self.world[id].running and self.truth.mutual(machine.id, id)
                theirs = self.world[id].config.systems.get(system.name)
                has_cloud = theirs is not None and theirs.cloud is not None
                if phase is Phase.HELD and not (is_reached and has_cloud):
                    self._misled_at[key] = self.world.now
        return key in self._misled_at and self._misled_at[key] >= self.cloud.informed_at(*key)

    def check(self, machine: Machine, system: System) -> None:
        """See the class."""
        own = addresses(machine, system)
        is_excluded = machine.beliefs.is_excluded_by_cloud(system.name)
        is_known = all(self.cloud.must_know_here(machine, system, address) for _, address in own)
        if not self._is_misled(machine, system) and is_known:
            self._note_outage(machine, system)
            doubts = machine.beliefs.points_without_route().intersection(dict(own))
            if is_excluded or doubts:
                error = "is no candidate for" if is_excluded else "doubts the route of"
                raise self.violated(
                    f"{machine.id} {error} {system.name}, although it has read that the cloud"
                    " routes that there"
                )
        working = min(self.cloud.working_for(machine), self.cloud.writing_for(machine))
        has_failed = any(self.cloud.history(machine.id, address).unconfirmed for _, address in own)
        has_failed |= any(address in self.world.cloud.missing for _, address in own)
        bound = max(notice_bound(machine, system) + RECOVERY, allowance(machine, FIRST_TEST))
        if is_excluded and working > bound and not has_failed:
            raise self.violated(f"{machine.id} is no candidate, although it can use the API")

    def eligibility_changed(self, machine: Machine, system: str, state: EligibilityState) -> None:
        """Check before a peer has taken over."""
        self.check_soon(machine, system)

    def _note_outage(self, machine: Machine, system: System) -> None:
        if machine.beliefs.has_alarm(AlarmCode.CLOUD_API_FAILED, system.name):
            self.coverage.add(RoutingCoverage.OUTAGE)
            failing = self.cloud.failing_for(machine)
            if machine.beliefs.adopted_resources and failing == self.cloud.attentive_for(machine):
                self.coverage.add(RoutingCoverage.RESTARTED)


class RouteRestored(RoutingInvariant):
    """Promises 3 and 4: the cloud routes a VIP to its only holder within a stated time.

    A takeover has `RETRY` seconds, and a repair an interval more. The time counts while the holder
    is ready, its API works, assignments take effect at once, and it is in a connected quorum that
    has no rival claim. A repair also needs a majority, and no pause. It begins `LASTING_RETRY`
    after the credentials were read-only, and `EFFECT` after an assignment that no read has
    confirmed; that doubles with each. A holder is excused if it has made `MOST_REPAIRS` assignments
    within an hour, and reports that it withholds the next.
    """

    def __init__(self, world: World, truth: GroundTruth, cloud: CloudTruth) -> None:
        super().__init__(world, truth, cloud)
        self._since: dict[tuple[str, str], float] = {}  # by node and address

    def check(self, machine: Machine, system: System) -> None:
        """See the class."""
        now = self.world.now
        for point, address in addresses(machine, system):
            since = self._since.pop((machine.id, address), now)
            elsewhere = self.cloud.elsewhere_for(machine, address)
            held = self.cloud.held_for(machine, point)
            if held is None or not elsewhere or not self._may_assign(machine, point, address):
                continue
            self._since[machine.id, address] = since
            is_new = self.cloud.must_know_elsewhere(machine, system, address)
            if self.cloud.is_confirmed(machine, point, address):
                self.coverage.add(RoutingCoverage.REPAIR)
            elif self.cloud.working_for(machine) < min(held, self.cloud.attentive_for(machine)):
                self.coverage.add(RoutingCoverage.TAKEOVER)
            waited = min(now - since, held, elsewhere, self.cloud.working_for(machine))
            bound = allowance(machine, RETRY) + (0 if is_new else notice_bound(machine, system))
            if waited > bound and not self._waits_for_effect(machine, address, bound):
                raise self.violated(
                    f"{machine.id} holds {address}, but has not had it routed for {waited:.3f} s"
                )

    def _may_assign(self, machine: Machine, point: Point, address: str) -> bool:
        name, _ = point
        cloud, beliefs = self.world.cloud, machine.beliefs
        if cloud.propagation or self.world.now < cloud.quiet_at or address in cloud.missing:
            return False
        if self.cloud.writing_for(machine) < allowance(machine, LASTING_RETRY):
            return False
        side = self.truth.quorum_side()
        if machine.id not in side or not beliefs.may_act or self.truth.is_disturbed(name):
            return False
        if Phase.HELD in beliefs.rival_claims(point).values():
            return False
        if self.cloud.is_capped(machine, name, address):
            return False
        has_majority = 2 * len(side) > len(machine.config.servers)
        may_repair = has_majority and name not in machine.faults.checks.paused
        return may_repair or not self.cloud.is_confirmed(machine, point, address)

    def _waits_for_effect(self, machine: Machine, address: str, bound: float) -> bool:
        count = self.cloud.history(machine.id, address).accepted
        if not count:
            return False
        wait = allowance(machine, EFFECT * 2 ** (count - 1))
        return self.world.now < self.cloud.history(machine.id, address).assigned_at + wait + bound
