"""Lease arithmetic: how long the holder may rely on a grant, and how long a voter must keep it.

If both clocks run within r = `DRIFT` of real time, a lease by the claimant's clock lasts at most
lease / (1 - r) in real time, and at most lease x (1 + r) / (1 - r) by the voter's clock.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

import msgspec

from flip.cluster.wire.messages import ClaimNumber, Datum
from flip.config import System
from flip.config.kernel_expiry import lateness
from flip.guard.fence import SERVING
from flip.guard.interface import RESOLUTION
from flip.guard.running import PART

DRIFT = 0.05  # maximum rate error of any clock, relative to real time
NOTICE = 0.05  # seconds before the guard's deadline at which the daemon starts the release itself
KILL_TIME = 2.0  # the most seconds of the margin that are reserved for killing units
RENEWALS = 4  # renewals per `LeaseTerms.permit` period


def kept(lease: float) -> float:
    """Return the seconds, by its own clock, that a voter keeps a grant after the last renewal."""
    return lease * (1 + DRIFT) / (1 - DRIFT)


def majority(voters: int) -> int:
    """Return the quorum of lease voters, which is independent of the cluster's `quorum`."""
    return voters // 2 + 1


def voters_hash(voters: Iterable[str]) -> bytes:
    """Return the 8-byte hash of a voter list, independent of its order."""
    return hashlib.sha256(msgspec.msgpack.encode(sorted(voters))).digest()[:8]


def claims_hash(claims: Mapping[Datum, ClaimNumber]) -> bytes:
    """Return the 16-byte hash of a set of data points and their claim numbers."""
    return hashlib.sha256(msgspec.msgpack.encode(sorted(claims.items()))).digest()[:16]


@dataclass(frozen=True, slots=True)
class LeaseTerms:
    """The lease parameters of one exclusive system; times are in seconds.

    :ivar margin: the time reserved at the end of the lease for `down` to finish: the hook timeout,
        the time to kill the hook, and the latency of the guard (the lease watchdog). With a
        provider, it covers the kernel's delay in expiring an address. In a fenced system, it is all
        of the lease but the fraction `SERVING`.
    :ivar fenced: whether the watchdog device enforces the end of the lease.
    """

    voters: tuple[str, ...]
    lease: float
    margin: float
    fenced: bool = False

    @classmethod
    def of(cls, system: System) -> LeaseTerms:
        """Derive the terms from a system's configuration."""
        if system.fence is not None:
            return cls(system.voters, system.lease, system.lease * (1 - SERVING), fenced=True)
        kernel = 0.0 if system.provider is None else lateness(system.lease)
        hook = system.hook_timeout + RESOLUTION if system.runs_programs else 0.0
        return cls(system.voters, system.lease, max(kernel, hook))

    @property
    def quorum(self) -> int:
        """The number of voters that must grant a lease."""
        return majority(len(self.voters))

    @property
    def permit(self) -> float:
        """Seconds for which a grant permits serving, counted from when the request was sent."""
        return self.lease - self.margin

    @property
    def stop_time(self) -> float:
        """Seconds after the deadline at which units are killed, unless there is a fence (E18)."""
        available = self.margin - RESOLUTION
        return available - min(KILL_TIME, available / PART)

    @property
    def renewal(self) -> float:
        """Seconds between renewals with one voter."""
        return self.permit / RENEWALS

    def asked_for(self) -> int:
        """Return the lease in whole milliseconds, rounded up, as sent in requests."""
        return math.ceil(self.lease * 1000)
