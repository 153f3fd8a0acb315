"""All invariants that hold after every step: those of safety, and those that only tests check.

Invariant 3 holds only some time after the last fault; see `tests.simulated.oracles.convergence`.
"""

from __future__ import annotations

from flip.simulation.invariants.addresses import (
    LeaseExpiry,
    RegainAfterStall,
    RestoresOnlyItsOwn,
    WaitForLease,
)
from flip.simulation.invariants.claims import BreakBeforeMake, ClaimsPersisted, Minority
from flip.simulation.invariants.cloud import AssignsRightly, LingersBriefly
from flip.simulation.invariants.cloud_truth import CloudTruth
from flip.simulation.invariants.disabled import DisableHonoured
from flip.simulation.invariants.exclusive import Exclusive, ExclusiveParts
from flip.simulation.invariants.fencing import Fenced
from flip.simulation.invariants.isolation import Isolated
from flip.simulation.invariants.outdated import OnlyUnchanged
from flip.simulation.invariants.overlaps import Overlaps
from flip.simulation.invariants.roles import FollowsPrimary
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.world import World
from tests.simulated.oracles.addresses import AddressRestored
from tests.simulated.oracles.alerts import CriticalReported
from tests.simulated.oracles.cloud import (
    AnswerStands,
    RoutedIfServed,
    RouteRestored,
    UnableReported,
)
from tests.simulated.oracles.convergence import UnpairedCalls
from tests.simulated.oracles.detection import FalseDown, MissedDown
from tests.simulated.oracles.eligibility import (
    DrainHonoured,
    FailureDetected,
    HealthyOwnerKept,
    NoNeedlessMove,
    PauseHonoured,
)
from tests.simulated.oracles.exits import PromptExit
from tests.simulated.oracles.failback import FailbackRespected
from tests.simulated.oracles.former_leases import FormerLeases
from tests.simulated.oracles.holdings import LegalHoldings
from tests.simulated.oracles.latest_report import LatestReportTrue
from tests.simulated.oracles.lease_stability import LeaseStability
from tests.simulated.oracles.lost_voters import GivesWay
from tests.simulated.oracles.neighbours import Neighbours
from tests.simulated.oracles.networks import (
    CutsJudged,
    DeadLanHarmless,
    NetworkCoverage,
    StrandingJudged,
)
from tests.simulated.oracles.next_owner import LiveNextOwner
from tests.simulated.oracles.relayed import RelayedGivesWay
from tests.simulated.oracles.reports import OutagesReported
from tests.simulated.oracles.served import Served
from tests.simulated.oracles.services import PatientStart, ServiceOrder, ServiceRestarted
from tests.simulated.oracles.stays import FutileMovesStop, StayJustified


class Invariants:
    """The full set of invariants, observing one world from its start.

    :param reports: whether to check alerts and the figures of events.
    """

    def __init__(self, world: World, *, reports: bool = True) -> None:
        self.truth = truth = GroundTruth(world)
        self.former_leases = FormerLeases(world, lambda: truth.calm)
        self.overlaps = Overlaps(world, truth)
        self.exclusive = Exclusive(world, truth)
        self.neighbours = Neighbours()
        self.reports = OutagesReported(world, truth)
        self.alerts = CriticalReported(world, truth)
        self.latest_report = LatestReportTrue(world, truth, self.alerts)
        self.cloud = CloudTruth(world, truth)
        served = Served(world, truth, self.former_leases)
        for observer in (
            truth,  # first, because the invariants query it
            truth.leases,
            self.former_leases,
            served.unleased,
            self.cloud,
            Minority(world, truth),
            BreakBeforeMake(world, truth),
            OnlyUnchanged(world, truth),
            ClaimsPersisted(world, truth),
            self.overlaps,
            self.exclusive,
            ExclusiveParts(world, truth, self.exclusive),
            ServiceOrder(world, truth),
            PatientStart(world, truth),
            ServiceRestarted(world, truth),
            Fenced(world, truth),
            PromptExit(world, truth),
            self.neighbours,
            UnpairedCalls(truth),
            FalseDown(world, truth),
            MissedDown(world, truth),
            Isolated(world, truth),
            LiveNextOwner(world, truth),
            LeaseStability(world, truth, self.former_leases),
            served,
            GivesWay(world, truth, self.former_leases),
            RelayedGivesWay(world, truth),
            LeaseExpiry(world, truth),
            WaitForLease(world, truth),
            AddressRestored(world, truth),
            RegainAfterStall(world, truth),
            RestoresOnlyItsOwn(world, truth),
            FailureDetected(world, truth),
            DrainHonoured(world, truth),
            PauseHonoured(world, truth),
            DisableHonoured(world, truth),
            NoNeedlessMove(world, truth),
            StayJustified(world, truth),
            FutileMovesStop(world, truth),
            FailbackRespected(world, truth),
            HealthyOwnerKept(world, truth),
            FollowsPrimary(world, truth),
            LegalHoldings(world, truth),
            RoutedIfServed(world, truth, self.cloud),
            UnableReported(world, truth, self.cloud),
            AnswerStands(world, truth, self.cloud),
            RouteRestored(world, truth, self.cloud),
            AssignsRightly(world, truth, self.cloud),
            LingersBriefly(world, truth, self.cloud),
        ):
            world.observe(observer)
        self.network_coverage: set[NetworkCoverage] = set()
        if world.network.lans is not None:
            world.observe(CutsJudged(world, truth, self.network_coverage))
            world.observe(StrandingJudged(world, truth, self.network_coverage))
            world.observe(DeadLanHarmless(world, truth, self.neighbours, self.network_coverage))
        if reports:
            world.observe(self.reports)
            world.observe(self.alerts)
