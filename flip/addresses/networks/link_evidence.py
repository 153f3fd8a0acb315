"""Decides whom to ask on one link, and whether this host is cut off from it; pure.

In each *turn*, the link watch sends the `requests` and later reports `answered` or `missed`. At
rest, it asks one neighbour. A miss begins a *search*, in which it asks several, and in which the
peers ask one of them too, and then this host. Those questions are a `NeighbourEvidence.round`.

This host is cut off after `TRIES` misses in a row, if in the last two rounds the same peer has
reached a neighbour, but not this host. Silence alone proves nothing, because the neighbours may be
off. A search that finds neither a reply nor that proof leaves the link silent, and tested slowly.

Gateways and peers are *preferred* neighbours. Any other host is a *bystander*, which may be behind
the same uplink, as a guest of this host or of its hypervisor is. Its reply therefore ends a search
only after `TRIES` misses, and only if no peer has reached a preferred neighbour meanwhile. It never
ends a cut.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from typing import NamedTuple

from flip.cluster.membership.probe import TRIES
from flip.kernel.interface import Neighbour

CANDIDATES = 8  # the most neighbours that are asked in turn
ROUND_TURNS = TRIES // 2  # misses from one round to the next in a search
SEARCH_TURNS = 2 * TRIES  # misses after which a search ends, unless a peer has just reached one
SILENT_ROUND_TURNS = 2  # the same as `ROUND_TURNS` on a silent link, whose turns are rarer
RECHECK_TURNS = 120  # replies after which a neighbour with a better rank is asked again


class LinkStage(enum.Enum):
    """How a link is tested."""

    ANSWERING = enum.auto()
    SEARCHING = enum.auto()
    SILENT = enum.auto()


class Sighting(NamedTuple):
    """A peer's report that it reaches a neighbour, but not this host.

    :ivar is_repeated: whether its report in the round before said the same.
    """

    peer: str
    ip: str
    round: int
    is_repeated: bool


class NeighbourEvidence:
    """The state of one link.

    :ivar misses: the turns without a reply in a row, since the last search began.
    :ivar round: the number of the latest questions to the peers.
    :ivar has_worked: whether this host has ever been reached on the link.
    :ivar first: the neighbour that is asked most often: the last to reply here, or to a peer.
    """

    def __init__(self, interface: str) -> None:
        self.interface = interface
        self.stage = LinkStage.SEARCHING
        self.misses = 0
        self.round = 0
        self.has_worked = False
        self.first: Neighbour | None = None
        self._ranking: list[str] = []  # the IPs of neighbours, the most suitable first
        self._preferred: set[str] = set()
        self._bystander: Neighbour | None = None  # one that has replied in this search
        self._replies = 0
        self._sightings: dict[str, Sighting] = {}  # by peer

    def rank(self, preferred: Sequence[str], others: Sequence[str]) -> None:
        """Replace the list of neighbours.

        :param preferred: gateways and peers. The replies of any other host count against the limit
            of its own switch port, so one is asked only while none of these answers.
        """
        first = [] if self.first is None else [self.first.ip]
        self._preferred = set(preferred)
        self._ranking = list(dict.fromkeys([*preferred, *first, *others]))[:CANDIDATES]

    def search(self) -> None:
        """Begin a search, and forget the reports so far."""
        self.stage = LinkStage.SEARCHING
        self.misses = 0
        self._bystander = None
        self._forget_reports()

    def requests(self) -> list[Neighbour]:
        """Return whom to ask in this turn, the most important first."""
        if self.stage is LinkStage.ANSWERING and self.first is not None:
            return [self.first, *self._recheck(self.first)]
        # These go to all hosts, because a neighbour's MAC may have changed.
        ips = self._candidates()
        if self.stage is LinkStage.SILENT:
            chosen = _alternate(ips, self.misses)
        else:
            chosen = ips[:1] + (_in_turn(ips[1:], self.misses - 1) if self.misses else [])
        return [Neighbour(self.interface, ip) for ip in chosen]

    def accept(self, replies: Sequence[Neighbour], *, is_cut: bool) -> bool:
        """Return whether some replies show at once that the link works; else set them aside."""
        first = None if self.first is None else self.first.ip
        for reply in replies:
            if reply.ip == first or reply.ip in self._preferred:
                return True
        if is_cut:  # `first` is the neighbour of the proof
            return False
        self._bystander = replies[0]
        return self.stage is LinkStage.SILENT or not self._preferred

    @property
    def fallback(self) -> Neighbour | None:
        """The bystander whose reply counts by now, or None."""
        is_outdone = any(seen.ip in self._preferred for seen in self._sightings.values())
        return None if self.misses < TRIES or is_outdone else self._bystander

    def answered(self, replies: Sequence[Neighbour]) -> None:
        """Record that some neighbours have replied, whether or not the link watch has asked."""
        self._bystander = None
        self.stage = LinkStage.ANSWERING
        self.misses = 0
        self._replies += 1
        self.reached()
        if replies == [self.first]:  # the usual case
            return
        by_ip = {reply.ip: reply for reply in replies}
        ranked = (by_ip[ip] for ip in self._ranking if ip in by_ip)
        self.first = next(ranked, None) or self.first or next(iter(replies), None)

    def reached(self) -> None:
        """Record that the link works in both directions."""
        self.has_worked = True
        self._forget_reports()

    def missed(self) -> bool:
        """Record a turn without a reply; return whether a round with the peers begins now."""
        if self.stage is LinkStage.ANSWERING:
            self.search()
        self.misses += 1
        is_promising = any(seen.round == self.round for seen in self._sightings.values())
        if self.stage is LinkStage.SEARCHING and self.misses >= SEARCH_TURNS and not is_promising:
            self.end_search()
        turns = ROUND_TURNS if self.stage is LinkStage.SEARCHING else SILENT_ROUND_TURNS
        is_due = self.misses % turns == turns - 1
        if is_due:
            self.round += 1
        return is_due

    def end_search(self) -> None:
        """Test the link slowly from now on."""
        self._bystander = None  # it is asked again
        self.stage = LinkStage.SILENT
        self._forget_reports()

    def neighbour_for(self, peer: str, peer_ip: str) -> str | None:
        """Return the IP that a peer is to ask for in this round, or None if there is none."""
        seen = self._sightings.get(peer)
        if seen is not None and seen.round == self.round - 1:
            return seen.ip
        ips = [ip for ip in self._candidates() if ip != peer_ip]
        turns = ROUND_TURNS if self.stage is LinkStage.SEARCHING else SILENT_ROUND_TURNS
        return next(iter(_alternate(ips, self.misses // turns)), None)

    def has_seen_one(self, peer: str) -> bool:
        """Return whether a peer has reached a neighbour in this search."""
        return peer in self._sightings

    def sighted(self, peer: str, ip: str, round: int) -> None:
        """Record that a peer has reached a neighbour in a round, but not this host."""
        if round != self.round:
            return  # the report is late
        before = self._sightings.get(peer)
        is_repeated = before is not None and before.round == round - 1
        self._sightings[peer] = Sighting(peer, ip, round, is_repeated)
        if self.first is None or self.first.ip != ip:
            self.first = Neighbour(self.interface, ip)

    @property
    def is_doubted(self) -> bool:
        """Whether a search has lasted most of its time, and a peer has done better in it."""
        is_late = self.stage is LinkStage.SEARCHING and self.misses > ROUND_TURNS
        return is_late and bool(self._sightings)

    @property
    def proof(self) -> Sighting | None:
        """The report that shows this host to be cut off, or None."""
        if self.stage is not LinkStage.SEARCHING or self.misses < TRIES:
            return None
        fresh = (seen for seen in self._sightings.values() if seen.round == self.round)
        return next((seen for seen in fresh if seen.is_repeated), None)

    def _forget_reports(self) -> None:
        """Forget the sightings, and make the reports that are on their way late."""
        self._sightings.clear()
        self.round += 1

    def _candidates(self) -> list[str]:
        first = [] if self.first is None else [self.first.ip]
        return list(dict.fromkeys([*first, *self._ranking]))

    def _recheck(self, first: Neighbour) -> list[Neighbour]:
        """Return a neighbour with a better rank now and then, such as a gateway that was off."""
        count, rest = divmod(self._replies, RECHECK_TURNS)
        if rest:
            return []
        ranking = self._ranking
        better = ranking[: ranking.index(first.ip)] if first.ip in ranking else ranking
        return [Neighbour(self.interface, ip) for ip in _in_turn(better, count)]


def _in_turn(ips: Sequence[str], turn: int) -> list[str]:
    """Return the IP whose turn it is, as a list that is empty if there are none."""
    return [ips[turn % len(ips)]] if ips else []


def _alternate(ips: Sequence[str], turn: int) -> list[str]:
    """Return the first IP in even turns, and each of the others in turn in between."""
    other = _in_turn(ips[1:], turn // 2) if turn % 2 else []
    return other or list(ips[:1])
