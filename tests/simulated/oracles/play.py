"""Schedule playback: inject the faults, clear them, and require convergence within a bound."""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, replace

from flip.cloud.route import FIRST_BAR
from flip.cluster.membership.detector import rotation
from flip.config import Config
from flip.process.programs.call import LONGEST_PAUSE
from flip.reconciler.candidacy.damping import LONGEST_WAIT
from flip.simulation.invariants.bounds import diagnosis_bound
from flip.simulation.invariants.truth import STRETCH
from flip.simulation.schedules.injection import (
    checked_run,
    inject,
    start_stopped_nodes,
)
from flip.simulation.schedules.schedule import Schedule
from flip.simulation.world import World
from tests.simulated.oracles.convergence import Convergence, ConvergenceLimit
from tests.simulated.oracles.invariants import Invariants
from tests.simulated.oracles.maintenance_reach import MaintenanceReach
from tests.simulated.oracles.stop_window import StopWindow
from tests.simulated.oracles.stops import StopLimit

SIGNAL = 0.2  # seconds within which a slow process handles a signal or a check result
CHECK_FAULTS = {"fail-check", "hang-check", "flap-check", "overload-check", "promote", "demote"}
RUN_ON = 2.0  # the least seconds after which a converged cluster is examined again
STARTING = 5.0  # seconds that a node may take to become ready, in addition to its probes


@dataclass(frozen=True)
class ScheduleResult:
    """The measurements of a run that violated no invariant.

    :ivar recovery: the seconds from the end of the faults until convergence.
    :ivar overlap: the longest time, in seconds, that two connected nodes held the same data point.
    :ivar unguarded: the seconds for which an exclusive data point had two owners while one ran
        neither flip nor a guard.
    :ivar simulated: the total simulated seconds.
    :ivar window_events: the kinds of event that happened while a change stopped a fenced resource.
    :ivar reached: the features that the run has reached; see `Reached`, `AlertCoverage`,
        `RoutingCoverage`, `CloudCoverage` and `NetworkCoverage`.
    """

    recovery: float
    overlap: float
    unguarded: float
    simulated: float
    window_events: tuple[str, ...] = ()
    reached: tuple[str, ...] = ()


def recovery_bound(config: Config) -> float:
    """Return the seconds allowed for convergence once faults have ended and all processes run.

    The bound is the sum of everything that may have to happen in turn, each at its longest.
    """
    systems = config.systems.values()
    # Flap damping, the backoff before a hook retry, or ineligibility after `alive` failed.
    own_wait = max(LONGEST_WAIT, LONGEST_PAUSE, *(system.retry_after for system in systems), 0.0)
    failback = max(
        (system.failback for system in systems if system.failback < math.inf), default=0.0
    )
    checks = max(
        (diagnosis_bound(check) for system in systems for check in system.checks), default=0.0
    )
    down_and_alive = 2 * max((system.hook_timeout for system in systems), default=0.0)
    return_delay = max((system.delay for system in systems), default=0.0)
    # Voters that lost their disk, and then claimants, each wait about one lease. A third is spare.
    leases = max((3 * system.lease for system in systems if system.exclusive), default=0.0)
    # Two rounds of probes, to regain quorum and to catch up.
    probes = 2 * (rotation(config) + STRETCH * config.ping_timeout)
    # A slow call and the next read, and the wait after three assignments that have failed.
    clouds = (system.cloud for system in systems if system.cloud)
    routing = max((cloud.timeout + cloud.interval + 4 * FIRST_BAR for cloud in clouds), default=0.0)
    acquisition = down_and_alive + return_delay + leases + routing
    return own_wait + failback + checks + acquisition + probes + STARTING


def play(
    schedule: Schedule, watch: Callable[[World], object] = lambda world: None
) -> ScheduleResult:
    """Play a schedule to its end and return its measurements.

    :param watch: called with the world before the run starts, to attach observers.
    :raises Violation: an invariant was violated, the cluster did not converge within
        `recovery_bound`, or a node logged an unexpected error.
    :raises BadFault: the schedule contains a fault that cannot be parsed.
    """
    world = schedule.world()
    invariants = Invariants(world)
    stops = StopLimit(world)
    window = StopWindow(world)
    reach = MaintenanceReach(world)
    with checked_run(world):
        watch(world)
        inject(world, schedule)
        world.run(_notice_delay(world, {fault.kind for fault in schedule.parsed}))
        outcome = _recover(world, invariants, stops)
        features = *reach.features, *invariants.alerts.coverage, *invariants.cloud.coverage
        reached = tuple(sorted(map(str, (*features, *invariants.network_coverage))))
        return replace(outcome, window_events=tuple(sorted(window.events)), reached=reached)


def _notice_delay(world: World, kinds: set[str]) -> float:
    """Return the seconds after the last fault until every process has noticed its effects.

    A signal may still be queued for a slow process, and a health check that started during a fault,
    even at its last moment, fails only when it finishes. Until then the cluster appears healthy.
    """
    signal = SIGNAL if kinds & {"leave", "poweroff", "upgrade", "pause"} else 0.0
    if kinds.isdisjoint(CHECK_FAULTS):
        return signal
    checks = (check for system in world.base.systems.values() for check in system.checks)
    return signal + SIGNAL + max((check.timeout for check in checks), default=0.0)


def _recover(world: World, invariants: Invariants, stops: StopLimit) -> ScheduleResult:
    """Wait for the stops, and require that the cluster converges and stays so."""
    cleared = world.now
    stops.wait()
    convergence = Convergence(world, invariants.neighbours)

    def converge_and_run_on() -> float:
        """Return the recovery time, after running on to give the cluster a chance to diverge."""
        converged = _settle(
            world, convergence, ConvergenceLimit(world, invariants.truth, invariants.former_leases)
        )
        world.run(max(RUN_ON, 2 * world.base.gossip_interval))
        if convergence.lacks_only_gossip():  # a record may be in flight, as when an alarm has ended
            world.run(invariants.truth.round_trip)
        return converged - cleared

    recovery = converge_and_run_on()
    if not convergence.reached() and _delays_failback(world):  # allow one late failback wait
        recovery = converge_and_run_on()
    if not convergence.reached():
        raise convergence.violated(cause=None)
    return ScheduleResult(
        recovery, invariants.overlaps.longest, invariants.exclusive.unguarded, world.now
    )


def _settle(world: World, convergence: Convergence, limit: ConvergenceLimit) -> float:
    """Run the world until it converges, and return the time at which it did."""

    def settled() -> bool:
        start_stopped_nodes(world)
        if convergence.reached():
            return True
        # This ends the wait like a timeout of `run_until`, whose `Violation` is an AssertionError.
        assert not limit.over(), "not converged, and no node has a pending action"
        return False

    try:
        world.run_until(settled, recovery_bound(world.base) + _slow_jobs(world))
    except AssertionError as error:
        # `violated` passes on the violation of a different invariant unchanged.
        raise convergence.violated(error) from None
    return world.now


def _slow_jobs(world: World) -> float:
    """Return the seconds for which a slow job of any unit may still run."""
    return max(machine.services.slow_for for machine in world.machines.values())


def _delays_failback(world: World) -> bool:
    """Return whether `failback` is set, so a node may learn late that it was down and wait."""
    return any(system.failback for system in world.base.systems.values())
