"""The claims that a lease voter still renews although the configuration no longer allows them.

In a system with a watchdog device, the holder's host is reset if a lease ends before its release
does. When a change of configuration ends a granted claim of such a system, the result is an
*outgoing claim*, which is renewed until it is released or has expired once (E13 in
docs/internals/leases.md). Only a graceful restart keeps the outgoing claims, because the stored
grants do not show whether they have expired.

A voter and a holder apply a change at different times, so the voter's configuration does not show
whether a claim has a device. The claim counts as outgoing until its holder says that it has none.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.journal.grant_store import Grant
from flip.cluster.leases.voted_systems import VotedSystems, is_grantable
from flip.cluster.wire.messages import ClaimNumber, GrantRenewal, GrantRequest, Numbered
from flip.process.memories import Memory


class _Outgoing(NamedTuple):
    """An outgoing claim, and the hash of its system's voter list before the change."""

    node: str
    number: ClaimNumber
    voters: bytes


class _SavedClaim(Memory, frozen=True):
    """An outgoing claim whose grant cannot have expired before `promised_until`."""

    point: Point
    claim: _Outgoing
    promised_until: float


class OutgoingMemory(Memory, frozen=True):
    """The state of `OutgoingClaims`."""

    lasting = True
    claims: tuple[_SavedClaim, ...] = ()


class OutgoingClaims:
    """A voter's outgoing claims.

    :param grants: returns the voter's grants.
    :param is_free: returns whether a data point has no unexpired grant at the given time.
    """

    def __init__(
        self,
        grants: Callable[[], Mapping[Point, Grant]],
        is_free: Callable[[Point, float], bool],
    ) -> None:
        self._grants = grants
        self._is_free = is_free
        self._systems: VotedSystems = {}
        self._claims: dict[Point, _Outgoing] = {}  # ended ones stay until `_drop_ended`

    def switch(self, systems: VotedSystems) -> None:
        """Add the granted claims that were allowed so far, and drop all that `systems` allow."""
        before = self._systems
        self._systems = systems
        if any(system.has_watchdog_device for system in before.values()):
            for point, grant in self._grants().items():
                if _allows_with_device(before, point, grant.node):
                    name, _ = point
                    self._claims[point] = _Outgoing(grant.node, grant.number, before[name].voters)
        self._claims = {
            point: claim
            for point, claim in self._claims.items()
            if not _allows_with_device(systems, point, claim.node)
        }

    def drop_unfenced(self, sender: str, request: GrantRequest) -> None:
        """Drop the claims that a request names as having no watchdog device.

        A claim never gains or loses its device, so a delayed request is still right about it.
        """
        if not request.unfenced:
            return
        for datum, number in request.points:
            point = request.system, datum
            claim = self._claims.get(point)
            if claim is not None and (claim.node, claim.number) == (sender, number):
                del self._claims[point]

    def points(self, now: float) -> list[Point]:
        """Return the data points that have an outgoing claim."""
        self._drop_ended(now)
        return list(self._claims)

    def memory(self, expiries: Mapping[Point, float]) -> OutgoingMemory:
        """Return the claims to the data points in `expiries`, which says when their grants end."""
        claims = (_SavedClaim(point, self._claims[point], end) for point, end in expiries.items())
        return OutgoingMemory(tuple(claims))

    def resume(self, memory: OutgoingMemory, now: float) -> None:
        """Take over the claims that the previous run cannot have reported as expired."""
        for saved in memory.claims:
            if now < saved.promised_until:
                self._claims[saved.point] = saved.claim

    def renewable_by(
        self, sender: str, request: GrantRequest | GrantRenewal, now: float
    ) -> set[Numbered]:
        """Return the outgoing claims that a request may renew."""
        if not self._claims:
            return set()
        self._drop_ended(now)
        return {
            (datum, claim.number)
            for (name, datum), claim in self._claims.items()
            if name == request.system
            and claim.node == sender
            and self._has_valid_terms(request, (name, datum), claim)
        }

    def _has_valid_terms(
        self, request: GrantRequest | GrantRenewal, point: Point, claim: _Outgoing
    ) -> bool:
        """Return whether a request has the right voter list, and a lease that is not too long."""
        granted_lease = self._grants()[point].lease
        system = self._systems.get(request.system)
        if system is None:  # this node no longer votes in it, so the former values count
            return request.voters == claim.voters and request.lease <= granted_lease
        longest_lease = max(granted_lease, system.longest_lease)
        return request.voters == system.voters and request.lease <= longest_lease

    def _drop_ended(self, now: float) -> None:
        """Drop the claims whose grant is gone or has expired, so that nothing revives them."""
        grants = self._grants()

        def is_granted(point: Point, claim: _Outgoing) -> bool:
            grant = grants.get(point)
            return grant is not None and grant.node == claim.node and grant.number == claim.number

        self._claims = {
            point: claim
            for point, claim in self._claims.items()
            if is_granted(point, claim) and not self._is_free(point, now)
        }


def _allows_with_device(systems: VotedSystems, point: Point, node: str) -> bool:
    """Return whether `node` may claim a data point, and its system has a watchdog device."""
    if not is_grantable(systems, point):
        return False
    name, _ = point
    return systems[name].has_watchdog_device and node in systems[name].claimants
