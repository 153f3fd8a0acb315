"""The time bounds of docs/guarantees.md for the lab's settings, and its tolerances, in seconds."""

from tests.chaos.clusters import EXCLUSIVE_LEASE, FENCED_LEASE, KERNEL_LEASE, Kind

PING_TIMEOUT = 1.5
SLOWEST_PROBE = 4 * PING_TIMEOUT  # of a node that was recently slow or cut off
GOSSIP_INTERVAL = 1.0
DELAY = 0.1
LEASES = {Kind.EXCLUSIVE: EXCLUSIVE_LEASE, Kind.FENCED: FENCED_LEASE}

KERNEL_EXPIRY = KERNEL_LEASE + 1.2
RESTART_GRACE = 10.0  # by which `flip restart` prolongs that
DEMOTION = 2.0  # until a node knows that its database is a standby
VOTER_OUTAGE = 2.4  # what a fenced owner survives

ALLOWANCE = 2.0  # for hooks, the client's probes and a busy machine; never for two owners
KERNEL_SKEW = 0.02  # between the observers of two kernels; services stamp their own logs


def probe_round(nodes: int) -> float:
    """Return R, the time to probe all peers."""
    return GOSSIP_INTERVAL if nodes <= 4 else 3 * GOSSIP_INTERVAL


def lease_wait(kind: Kind) -> float:
    """Return W, the wait for a lease to expire."""
    return LEASES.get(kind, 0) * 1.05 / 0.95


def isolation(nodes: int) -> float:
    """Return the time until a node that is cut off has lost quorum; the page allows more."""
    return probe_round(nodes) + 3 * PING_TIMEOUT


def failover(kind: Kind, nodes: int) -> float:
    """Return the time from one failure in a settled cluster until a peer serves."""
    detection = probe_round(nodes) + 2 * PING_TIMEOUT + DELAY
    return max(detection, lease_wait(kind))


def giving_way(kind: Kind, nodes: int) -> float:
    """Return the time from a partial partition of the owner until a peer serves."""
    return 2 * lease_wait(kind) + probe_round(nodes) + PING_TIMEOUT + 2 * DELAY + 1


def promotion(kind: Kind, nodes: int) -> float:
    """Return the time from a switchover until the new primary serves."""
    return 3.0


SINGLE_EVENTS = {"failure": failover, "partition": giving_way, "switchover": promotion}


def recovery(kind: Kind, nodes: int) -> float:
    """Return the time from the last of any series of faults until a node serves."""
    convergence = 3 * probe_round(nodes) + 3 * SLOWEST_PROBE + GOSSIP_INTERVAL + 2 * DELAY + 1
    return convergence + LEASES.get(kind, 0) + lease_wait(kind)
