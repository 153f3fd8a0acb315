"""The set of invariants that ``flip simulate`` checks."""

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


def check_safety(world: World) -> None:
    """Have the safety invariants observe a world, which must not have started."""
    truth = GroundTruth(world)
    cloud = CloudTruth(world, truth)
    exclusive = Exclusive(world, truth)
    for observer in (
        truth,  # first, because the invariants query it
        truth.leases,
        cloud,
        Minority(world, truth),
        BreakBeforeMake(world, truth),
        OnlyUnchanged(world, truth),
        ClaimsPersisted(world, truth),
        Overlaps(world, truth),
        exclusive,
        ExclusiveParts(world, truth, exclusive),
        Fenced(world, truth),
        Isolated(world, truth),
        LeaseExpiry(world, truth),
        WaitForLease(world, truth),
        RegainAfterStall(world, truth),
        RestoresOnlyItsOwn(world, truth),
        DisableHonoured(world, truth),
        FollowsPrimary(world, truth),
        AssignsRightly(world, truth, cloud),
        LingersBriefly(world, truth, cloud),
    ):
        world.observe(observer)
