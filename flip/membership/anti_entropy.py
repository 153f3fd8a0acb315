"""Anti-entropy scheduling: the choice of time and peer for full state exchanges."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from flip.config.values import ConfigSource
from flip.membership.dissemination import SMALL
from flip.membership.health import Health
from flip.membership.quorum import QuorumTracker
from flip.membership.roster import Member, Roster

FOLLOW_UPS = 2  # peers probed after each matching digest, until the initial sync is complete
RECHECK = 30.0  # seconds between retries with a peer whose last exchange failed


class Digests(Protocol):
    """The peers' state digests, as seen in their packets."""

    def agrees(self, peer: str) -> bool:
        """Return whether the last packet from `peer` carried this node's current digest."""

    @property
    def differing(self) -> Mapping[str, float]:
        """The time since which each diverged peer's packets have carried a different digest."""


class StateExchanges(Protocol):
    """The progress of the state exchanges that this node has started."""

    @property
    def errors(self) -> Collection[str]:
        """The peers whose last exchange failed."""

    @property
    def busy(self) -> bool:
        """True while an exchange is in progress."""


class AntiEntropy:
    """Starts rate-limited state exchanges where gossip alone does not converge.

    A peer is overdue if its digest still differs in a reply to a request sent two gossip intervals
    after it first differed. A failed or ineffective exchange is retried after one interval.

    :param health: the local health multiplier lengthens the pause between attempts.
    :param begin: starts an exchange with a peer, unless one is in progress.
    :param probe: probes peers outside the rotation.
    """

    def __init__(
        self,
        config: ConfigSource,
        clock: IReactorTime,
        rng: random.Random,
        roster: Roster,
        quorum_tracker: QuorumTracker,
        health: Health,
        *,
        digests: Digests,
        exchanges: StateExchanges,
        begin: Callable[[str], None],
        probe: Callable[[Iterable[str]], None],
    ) -> None:
        self._config = config
        self._clock = clock
        self._rng = rng
        self._roster = roster
        self._quorum_tracker = quorum_tracker
        self._health = health
        self._digests = digests
        self._exchanges = exchanges
        self._begin = begin
        self._probe = probe
        self._tried: dict[str, float] = {}
        self._asked = self._began = float("-inf")
        self._fetches: dict[str, tuple[tuple[int, int], float]] = {}

    def acked(self, peer: str) -> None:
        """Handle an ack from `peer`, which may be needed for the initial sync with a quorum."""
        if self._digests.agrees(peer):
            self._quorum_tracker.synced(peer)
            if self._large and (peers := self._quorum_tracker.to_sync()):
                # Other peers probably agree too, and a ping shows that without an exchange.
                self._probe(self._rng.sample(peers, min(FOLLOW_UPS, len(peers))))
        elif not (self._large or self._quorum_tracker.ready or self._quorum_tracker.in_sync(peer)):
            self._try(peer)

    def start_due(self) -> None:
        """Start the exchanges that are due: for divergence, lost quorum, retries and claims."""
        if self._quorum_tracker.ready and not (
            self._digests.differing or self._exchanges.errors or self._roster.unread
        ):
            return
        if self._large:
            # Exchanges follow one another, so that they slow down when the nodes do.
            if self._exchanges.busy and self._now - self._began < self._pause:
                return
            self._continue_initial_sync()
        replies = self._quorum_tracker.last_direct_reply
        patience = 2 * self._config.current.gossip_interval
        overdue = [
            (since, peer)
            for peer, since in self._digests.differing.items()
            if replies.get(peer, since) - since >= patience
            and self._quorum_tracker.reachable.get(peer)
            and self._may_try(peer)
        ]
        if overdue:
            self._try(min(overdue)[1])
        elif self._is_cut_off and self._now - self._asked >= self._pause:
            # TCP may work where UDP gets no reply: behind a firewall, or when another process with
            # this node's ID receives the replies (D9).
            self._asked = self._now
            if self._roster.others:  # a single-node cluster has no quorum after leaving
                self._begin(self._rng.choice(self._roster.others))
        # Retry failed peers, so that the error clears once an operator has unblocked TCP.
        for peer in list(self._exchanges.errors):
            if self._quorum_tracker.reachable.get(peer) and self._may_try(peer, RECHECK):
                self._try(peer)
        for member in self._roster.unread:
            # The claims of an absent member do not count, and may never have reached any peer.
            if self._roster.present(member.id):
                self.fetch(member, member.id)

    def _continue_initial_sync(self) -> None:
        if self._now - self._began < self._health.backoff:
            return
        if peers := [peer for peer in self._quorum_tracker.to_sync() if self._may_try(peer)]:
            self._try(self._rng.choice(peers))

    @property
    def _is_cut_off(self) -> bool:
        return not (self._quorum_tracker.has_quorum or self._quorum_tracker.starting)

    @property
    def _large(self) -> bool:
        return len(self._roster.others) > SMALL

    def fetch(self, member: Member, source: str) -> None:
        """Fetch a member's claims, preferably from `source`, which just sent its record."""
        if member.id == self._roster.me or member.record is None:
            return
        stamp, since = self._fetches.get(member.id, (None, 0.0))
        if stamp == member.record.stamp:
            if self._now - since < self._config.current.gossip_interval:
                return
            source = member.id  # the peer asked earlier did not have this record's claims
            if member.missing or member.id in self._exchanges.errors:
                self._ask_third_party(member.id)
        peer = self._first_reachable(source, member.id)
        if peer is not None:
            self._fetches[member.id] = member.record.stamp, self._now
            self._begin(peer)

    def _ask_third_party(self, member: str) -> None:
        """Ask the other peers in turn, one per interval, in case TCP does not reach `member`."""
        reachable = self._quorum_tracker.reachable
        peers = [id for id in self._roster.others if id != member and reachable.get(id)]
        if peers and self._now - self._asked >= self._pause:
            self._asked = self._now
            self._try(min(peers, key=lambda id: self._tried.get(id, float("-inf"))))

    def _first_reachable(self, *preferred: str) -> str | None:
        able = [id for id in self._roster.others if self._quorum_tracker.reachable.get(id)]
        for peer in preferred:
            if peer in able:
                return peer
        return self._rng.choice(able) if able else None

    def _may_try(self, peer: str, pause: float | None = None) -> bool:
        pause = self._pause if pause is None else pause
        return self._now - self._tried.get(peer, float("-inf")) >= pause

    @property
    def _pause(self) -> float:
        """Seconds between attempts, scaled by the local health multiplier."""
        return self._config.current.gossip_interval * self._health.multiplier

    def _try(self, peer: str) -> None:
        if self._may_try(peer):
            self._tried[peer] = self._began = self._now
            self._begin(peer)

    @property
    def _now(self) -> float:
        return self._clock.seconds()
