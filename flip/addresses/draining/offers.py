"""Finds the peers that still serve earlier connections of a VIP."""

from __future__ import annotations

from typing import NamedTuple

from flip.cluster.membership.roster import Roster
from flip.cluster.wire.draining import DrainingOffer, decode_draining


class OldOwner(NamedTuple):
    """A peer with an offer for some VIP. One that released it later is greater."""

    offer: DrainingOffer
    peer: str


class PeerOffers:
    """A snapshot of the offers of all peers that are neither down nor have left."""

    def __init__(self, roster: Roster) -> None:
        self._by_peer = {
            id: decode_draining(record.draining)
            for id in roster.others
            if (record := roster[id].record) and record.draining and roster.present(id)
        }

    def old_owners(self, ip: str) -> list[OldOwner]:
        """Return the peers that drain an IP, beginning with its latest owner."""
        found = (OldOwner(offers[ip], id) for id, offers in self._by_peer.items() if ip in offers)
        return sorted(found, reverse=True)

    def next_turn(self, ip: str) -> int:
        """Return the turn for this node's offer."""
        return 1 + max((owner.offer.turn for owner in self.old_owners(ip)), default=0)
