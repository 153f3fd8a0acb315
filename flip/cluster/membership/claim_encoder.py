"""Keeps this node's claims small while it releases the data points of an earlier configuration.

`OwnRecord` encodes its claims into a body here (see `flip.cluster.wire.claims`). Claims are
normally bitmaps over a system's configured list of data points. A node may also claim data points
that are no longer in that list.

Such unlisted claims are sent by name while they fit a datagram, because every node can read names.
Otherwise peers would have to fetch each update over TCP, and could acquire nothing in the meantime
(R2). They then become bitmaps over a former list: that of the earlier configuration, which the
peers have already, or else a list of the names, which they fetch once.

A renamed system does not wait until its names are too long. Bitmaps cost less CPU, and peers need
the same list for the claims under the new name anyway.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from flip.cluster.membership.member import Claims
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import DataList, Phase, encode_claims, unlisted

Lists = Mapping[str, tuple[str, ...]]  # by system

MOST_NAMES = 1000  # more are not tried: compressed, even consecutive addresses exceed a datagram
MOST_RENAMED = 20  # names that are sent although their list is still configured


class ClaimEncoder:
    """Chooses the encoding of this node's claims.

    :param data: the configured data points of each system.
    :param names: the same, followed by the other members of their groups; these become the former
        lists at the next `switch`.
    :param fits: returns whether a body fits a datagram together with this node's record.
    """

    def __init__(
        self, roster: Roster, data: Lists, names: Lists, fits: Callable[[bytes], bool]
    ) -> None:
        self._roster = roster
        self._data = data
        self._names = names
        self._fits = fits
        self._former: dict[str, tuple[str, ...]] = {}  # the former list of each system
        self._still_configured: set[str] = set()  # systems whose former list is in `data`

    def switch(self, data: Lists, names: Lists, claims: Claims) -> None:
        """Apply a new configuration. A release can outlast several of them."""
        # A system that has unlisted claims keeps its former list. For the others, the list that
        # was configured until now becomes the former one.
        releasing = unlisted(claims, self._data)
        kept = {system: former for system, former in self._former.items() if system in releasing}
        self._former = {**self._names, **kept}
        configured = set(data.values())
        self._still_configured = {
            system for system, former in self._former.items() if former in configured
        }
        self._data = data
        self._names = names

    def encode(self, claims: Claims) -> bytes:
        """Return the body for `claims`, and give the roster the lists that it refers to."""
        unlisted_claims = unlisted(claims, self._data)
        body = self._encode_by_name(claims, unlisted_claims)
        if body is not None:
            return body
        former = {
            system: self._covering(system, points) for system, points in unlisted_claims.items()
        }
        self._roster.lists.update((listed.digest, listed.points) for listed in former.values())
        return encode_claims(claims, self._data, former)

    def _encode_by_name(self, claims: Claims, unlisted_claims: Claims) -> bytes | None:
        """Return a body that has any unlisted claims by name, or None if they are too many."""
        if not unlisted_claims:
            return encode_claims(claims, self._data)
        renamed = all(
            self._is_renamed(system, points) for system, points in unlisted_claims.items()
        )
        most_by_name = MOST_RENAMED if renamed else MOST_NAMES
        if sum(map(len, unlisted_claims.values())) > most_by_name:
            return None
        body = encode_claims(claims, self._data)
        return body if self._fits(body) else None

    def _is_renamed(self, system: str, points: Mapping[str, Phase]) -> bool:
        """Return whether a system's former list is still configured, and has all `points`."""
        return system in self._still_configured and DataList.of(self._former[system]).covers(points)

    def _covering(self, system: str, points: Mapping[str, Phase]) -> DataList:
        """Return a list with all `points`, if possible the one that the peers have."""
        former = self._former.get(system)
        if former is None or not DataList.of(former).covers(points):
            former = self._former[system] = tuple(sorted(points))
            self._still_configured.discard(system)
        return DataList.of(former)
