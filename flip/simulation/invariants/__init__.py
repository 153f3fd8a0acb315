"""Safety invariants, checked against what machines actually serve, not what nodes report.

`GroundTruth`, the observer events and the attributes of `Machine` are facts. `Machine.beliefs` is a
node's own view: an invariant reads it to compare it with the facts, or to learn why the node acts.

The docstrings cite rules by number, such as R2 or E4; docs/internals/ defines them. A `Point` is
a pair of a system's name and a data point's ID.

tests/README.md lists the invariants. Invariant 3, which holds only some time after the last fault,
is in `flip.simulation.invariants.convergence`.
"""

from __future__ import annotations

from flip.simulation.invariants.addresses import (
    AddressRestored,
    LeaseExpiry,
    RegainAfterStall,
    WaitForLease,
)
from flip.simulation.invariants.alerts import CriticalReported
from flip.simulation.invariants.claims import BreakBeforeMake, ClaimsPersisted, Minority
from flip.simulation.invariants.cloud import CLOUD_INVARIANTS
from flip.simulation.invariants.cloud_truth import CloudTruth
from flip.simulation.invariants.convergence import UnpairedCalls
from flip.simulation.invariants.detection import FalseDown, MissedDown
from flip.simulation.invariants.disabled import DisableHonoured
from flip.simulation.invariants.eligibility import (
    DrainHonoured,
    FailureDetected,
    HealthyOwnerKept,
    NoNeedlessMove,
    PauseHonoured,
)
from flip.simulation.invariants.exits import PromptExit
from flip.simulation.invariants.failback import FailbackRespected
from flip.simulation.invariants.fencing import Fenced
from flip.simulation.invariants.holdings import LegalHoldings
from flip.simulation.invariants.isolation import Isolated, LiveNextOwner
from flip.simulation.invariants.latest_report import LatestReportTrue
from flip.simulation.invariants.lost_voters import GivesWay
from flip.simulation.invariants.outdated import OnlyUnchanged
from flip.simulation.invariants.owners import Exclusive, LeaseStability, Neighbours, Overlaps
from flip.simulation.invariants.relayed import RelayedGivesWay
from flip.simulation.invariants.reports import OutagesReported
from flip.simulation.invariants.roles import FollowsPrimary
from flip.simulation.invariants.served import Served
from flip.simulation.invariants.services import (
    ExclusiveParts,
    PatientStart,
    ServiceOrder,
    ServiceRestarted,
)
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.world import World


class Invariants:
    """The full set of invariants, observing one world from its start.

    :param reports: whether to check alerts and the figures of events, which is no matter of safety.
    """

    def __init__(self, world: World, *, reports: bool = True) -> None:
        self.truth = truth = GroundTruth(world)
        self.overlaps = Overlaps(world, truth)
        self.exclusive = Exclusive(world, truth)
        self.neighbours = Neighbours()
        self.reports = OutagesReported(world, truth)
        self.alerts = CriticalReported(world, truth)
        self.latest_report = LatestReportTrue(world, truth, self.alerts)
        self.cloud = CloudTruth(world, truth)
        for observer in (
            truth,  # first, because the invariants query it
            truth.leases,
            truth.former_leases,
            truth.unleased,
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
            LeaseStability(world, truth),
            Served(world, truth),
            GivesWay(world, truth),
            RelayedGivesWay(world, truth),
            LeaseExpiry(world, truth),
            WaitForLease(world, truth),
            AddressRestored(world, truth),
            RegainAfterStall(world, truth),
            FailureDetected(world, truth),
            DrainHonoured(world, truth),
            PauseHonoured(world, truth),
            DisableHonoured(world, truth),
            NoNeedlessMove(world, truth),
            FailbackRespected(world, truth),
            HealthyOwnerKept(world, truth),
            FollowsPrimary(world, truth),
            LegalHoldings(world, truth),
            *(cls(world, truth, self.cloud) for cls in CLOUD_INVARIANTS),
        ):
            world.observe(observer)
        if reports:
            world.observe(self.reports)
            world.observe(self.alerts)
