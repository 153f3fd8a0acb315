"""Anti-entropy scheduling: the choice of time and peer for full state exchanges.

Every packet carries a digest of its sender's roster. Where gossip alone does not make the digests
equal, or a member's claims do not fit a datagram, two nodes exchange their whole state over TCP
(`flip.cluster.membership.sync`). A node also needs an *initial sync* with a quorum, by equal
digests or by an exchange, before it is ready. `Membership` calls this module after each event that
may make an exchange due.

An exchange also tests TCP. A stateful firewall can pass gossip through a closed port, which would
otherwise go unnoticed until a move or a configuration change is refused.

In a large cluster, with more than `SMALL` peers, `start_due` paces the exchanges of the initial
sync; in a small one, `acked` starts them at once.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from flip.cluster.membership.dissemination import SMALL
from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.member import Change, Member
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster
from flip.config.source import ConfigSource

FOLLOW_UPS = 2  # peers probed after each matching digest, until the initial sync is complete
RECHECK = 30.0  # seconds between retries with a peer whose last exchange failed
RETEST = 300.0  # seconds between tests of TCP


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
        health: LocalHealth,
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
        self._tried_at: dict[str, float] = {}  # by peer: the latest attempt
        self._last_attempt = float("-inf")  # the latest of those times
        self._last_fallback = float("-inf")  # when a random peer or a third party was last tried
        # By member: the stamp of the record whose claims were last fetched, and the time.
        self._fetches: dict[str, tuple[tuple[int, int], float]] = {}
        self._untested: set[str] = set()  # the peers for which a test of TCP is due
        self._retest_at = self._now + RETEST
        roster.subscribe(self._changed)

    def acked(self, peer: str) -> None:
        """Handle an ack from `peer`, which may be needed for the initial sync with a quorum."""
        tracker = self._quorum_tracker
        if self._digests.agrees(peer):
            tracker.synced(peer)
            if self._is_large_cluster and (peers := tracker.to_sync()):
                # Other peers probably agree too, and a ping shows that without an exchange.
                self._probe(self._rng.sample(peers, min(FOLLOW_UPS, len(peers))))
        elif not self._is_large_cluster and not tracker.ready and not tracker.in_sync(peer):
            self._try(peer)

    def start_due(self) -> None:
        """Start the exchanges that are due: divergence, lost quorum, retries, claims and tests."""
        if self._quorum_tracker.ready:
            self._test_tcp()
            if not self._has_work():
                return  # the usual case: the initial sync is over, and gossip suffices
        if self._is_large_cluster:
            # Exchanges follow one another, so that they slow down when the nodes do.
            if self._exchanges.busy and self._now - self._last_attempt < self._pause:
                return
            self._continue_initial_sync()
        overdue_peer = self._longest_overdue_peer()
        if overdue_peer is not None:
            self._try(overdue_peer)
        elif self._is_cut_off:
            self._try_random_peer()
        self._retry_failed_peers()
        self._fetch_unknown_claims()

    def fetch(self, member: Member, source: str) -> None:
        """Fetch a member's claims, preferably from `source`, which just sent its record.

        The claims of one record are requested at most once per gossip interval.
        """
        if member.id == self._roster.me or member.record is None:
            return
        fetched_stamp, fetched_at = self._fetches.get(member.id, (None, 0.0))
        if fetched_stamp != member.record.stamp:
            self._request_claims(member, source)
        elif self._now - fetched_at >= self._config.current.gossip_interval:
            self._request_claims_again(member)

    def _request_claims_again(self, member: Member) -> None:
        """Ask the member itself, because the peer asked earlier did not deliver its claims.

        A third party is asked as well if TCP to the member fails, or if the data lists that are
        needed to decode the claims are still `missing`.
        """
        if member.missing or member.id in self._exchanges.errors:
            self._ask_third_party(member.id)
        self._request_claims(member, member.id)

    def _request_claims(self, member: Member, preferred_peer: str) -> None:
        assert member.record is not None  # `fetch` has checked it
        peer = self._first_reachable(preferred_peer, member.id)
        if peer is not None:
            self._fetches[member.id] = member.record.stamp, self._now
            self._begin(peer)

    def _changed(self, change: Change) -> None:
        """Test TCP to each new run of a peer, unless a large cluster would flood it with tests."""
        if change.record is None or change.member == self._roster.me:
            return
        before = change.record_before
        is_new_run = before is None or before.boot != change.record.boot
        if is_new_run and not self._is_large_cluster:
            self._untested.add(change.member)

    def _test_tcp(self) -> None:
        """Start the tests that are due; that of an unreachable peer waits for its return."""
        if self._now >= self._retest_at:
            self._retest_at = self._now + RETEST
            peers = self._roster.others
            self._untested = {self._rng.choice(peers)} if self._is_large_cluster else set(peers)
        for peer in sorted(self._untested):
            if self._quorum_tracker.reachable.get(peer):
                self._try(peer)

    def _has_work(self) -> bool:
        """Return whether a digest differs, an exchange has failed, or claims are unknown."""
        return bool(self._digests.differing or self._exchanges.errors or self._roster.unread)

    def _longest_overdue_peer(self) -> str | None:
        """Return the overdue peer that has differed longest, of those that can be tried now."""
        replies = self._quorum_tracker.last_direct_reply
        patience = 2 * self._config.current.gossip_interval
        overdue = []
        for peer, since in self._digests.differing.items():
            asked_at = replies.get(peer, since)  # when its last answered request was sent
            is_overdue = asked_at - since >= patience
            if is_overdue and self._quorum_tracker.reachable.get(peer) and self._may_try(peer):
                overdue.append((since, peer))
        if not overdue:
            return None
        _, peer = min(overdue)
        return peer

    def _try_random_peer(self) -> None:
        """Try TCP, which may work where UDP gets no reply.

        That happens behind a firewall, or when a different process with this node's ID receives the
        replies (D9 in docs/internals/design.md).
        """
        if self._now - self._last_fallback >= self._pause:
            self._last_fallback = self._now
            if self._roster.others:  # a single-node cluster has no quorum after leaving
                self._begin(self._rng.choice(self._roster.others))

    def _retry_failed_peers(self) -> None:
        """Retry failed peers, so that the error clears once an operator has unblocked TCP."""
        for peer in list(self._exchanges.errors):
            if self._quorum_tracker.reachable.get(peer) and self._may_try(peer, RECHECK):
                self._try(peer)

    def _fetch_unknown_claims(self) -> None:
        for member in self._roster.unread:
            # The claims of an absent member do not count, and may never have reached any peer.
            if self._roster.present(member.id):
                self.fetch(member, member.id)

    def _continue_initial_sync(self) -> None:
        if self._now - self._last_attempt < self._health.backoff:
            return
        peers = [peer for peer in self._quorum_tracker.to_sync() if self._may_try(peer)]
        if peers:
            self._try(self._rng.choice(peers))

    @property
    def _is_cut_off(self) -> bool:
        """True if this node has no quorum, and is not just waiting for its peers to start."""
        return not (self._quorum_tracker.has_quorum or self._quorum_tracker.starting)

    @property
    def _is_large_cluster(self) -> bool:
        return len(self._roster.others) > SMALL

    def _ask_third_party(self, member: str) -> None:
        """Ask the other peers in turn, one per interval, in case TCP does not reach `member`."""
        reachable = self._quorum_tracker.reachable
        peers = [id for id in self._roster.others if id != member and reachable.get(id)]
        if peers and self._now - self._last_fallback >= self._pause:
            self._last_fallback = self._now
            self._try(min(peers, key=lambda id: self._tried_at.get(id, float("-inf"))))

    def _first_reachable(self, *preferred: str) -> str | None:
        """Return the first reachable one of `preferred`, or else a random reachable peer."""
        reachable = [id for id in self._roster.others if self._quorum_tracker.reachable.get(id)]
        for peer in preferred:
            if peer in reachable:
                return peer
        return self._rng.choice(reachable) if reachable else None

    def _may_try(self, peer: str, pause: float | None = None) -> bool:
        pause = self._pause if pause is None else pause
        return self._now - self._tried_at.get(peer, float("-inf")) >= pause

    @property
    def _pause(self) -> float:
        """Seconds between attempts, scaled by the local health multiplier."""
        return self._config.current.gossip_interval * self._health.multiplier

    def _try(self, peer: str) -> None:
        if self._may_try(peer):
            self._last_attempt = self._now
            self._tried_at[peer] = self._last_attempt
            self._untested.discard(peer)
            self._begin(peer)

    @property
    def _now(self) -> float:
        return self._clock.seconds()
