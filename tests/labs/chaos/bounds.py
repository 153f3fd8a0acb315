"""The time bounds of docs/guarantees.md for the lab's settings, and its tolerances, in seconds.

docs/reference/lease-timing.md has the formulas and their symbols.
"""

from tests.labs.chaos.clusters import (
    DRAINING_TIME,
    EXCLUSIVE_LEASE,
    FENCED_LEASE,
    HOLD_LEASE,
    HOOK_TIMEOUT,
    KERNEL_LEASE,
    Kind,
    Resource,
)

PING_TIMEOUT = 1.5
SLOWEST_PROBE = 4 * PING_TIMEOUT  # of a node that was recently slow or cut off
GOSSIP_INTERVAL = 1.0
DELAY = 0.1
LEASES = {Kind.EXCLUSIVE: EXCLUSIVE_LEASE, Kind.HOLD: HOLD_LEASE, Kind.FENCED: FENCED_LEASE}

KERNEL_LATENESS = 1.2  # K, for a lifetime of less than 14 s
KERNEL_EXPIRY = KERNEL_LEASE + KERNEL_LATENESS
RESTART_GRACE = 10.0  # by which `flip restart` prolongs that
COPY_REMOVAL = DRAINING_TIME + 0.5  # a daemon looks at the deadline twice a second
COPY_LIFETIME = DRAINING_TIME + 3.0  # of a draining VIP on lo
COPY_EXPIRY = COPY_LIFETIME + KERNEL_LATENESS
DEMOTION = 2.0  # until a node knows that its database is a standby
VOTER_OUTAGE = 2.4  # what a fenced owner survives

SERVICE_STOP = 0.3  # see service.sh
# For what the page tells its reader to add (a hook's start, round trips, a disk write), and for two
# probes of the client. A busy machine gets only the stalls that were measured.
ALLOWANCE = 0.5
TCP_PROBE = 1.0  # for a connection attempt that was lost, and the next one
KERNEL_SKEW = 0.02  # between the observers of two kernels; services stamp their own logs


def probe_round(nodes: int) -> float:
    """Return R, the time to probe all peers."""
    return GOSSIP_INTERVAL if nodes <= 4 else 3 * GOSSIP_INTERVAL


def lease_wait(kind: Kind) -> float:
    """Return W, the wait for a lease to expire."""
    return LEASES.get(kind, 0) * 1.05 / 0.95


def detection(nodes: int) -> float:
    """Return D, the time to detect a failed node."""
    return probe_round(nodes) + 2 * PING_TIMEOUT + DELAY


def isolation(nodes: int) -> float:
    """Return the time until a node that is cut off has lost quorum."""
    return detection(nodes) + 2 * PING_TIMEOUT


def held_outage(resource: Resource) -> float:
    """Return the longest network outage that an owner with `hold` always survives."""
    margin = HOOK_TIMEOUT + 0.3 if resource.has_service else KERNEL_LATENESS
    return 0.75 * (HOLD_LEASE - margin) - PING_TIMEOUT / 3 - 0.1


def failover(kind: Kind, nodes: int) -> float:
    """Return the time from one failure in a settled cluster until a peer serves."""
    return max(detection(nodes), lease_wait(kind))


def giving_way(kind: Kind, nodes: int) -> float:
    """Return the time from a partial partition of the owner until a peer serves."""
    return 2 * lease_wait(kind) + probe_round(nodes) + PING_TIMEOUT + 2 * DELAY + 1


def promotion(kind: Kind, nodes: int) -> float:
    """Return the time from a switchover until the new primary serves."""
    return 3.0


def failed_check(kind: Kind, nodes: int) -> float:
    """Return the time from a failure of the owner's service until a peer serves."""
    return 4.0


SINGLE_EVENTS = {
    "failure": failover,
    "partition": giving_way,
    "switchover": promotion,
    "check": failed_check,
}


def recovery(kind: Kind, nodes: int) -> float:
    """Return the time from the last of any series of faults until a node serves."""
    convergence = 3 * probe_round(nodes) + 3 * SLOWEST_PROBE + GOSSIP_INTERVAL + 2 * DELAY + 1
    return convergence + LEASES.get(kind, 0) + lease_wait(kind)
