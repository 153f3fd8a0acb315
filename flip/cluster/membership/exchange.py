"""Direct and indirect pings, matched to their acks and nacks by nonce.

Only an ack that carries the nonce of a ping proves liveness, and only as of the time that ping was
sent.

A node that gets no ack asks some peers, its helpers, to ping the target for it (`PingReq`). A
helper relays the target's ack, or sends a `Nack`, which shows that the helper itself is reachable.

An ack may carry a challenge: a number that this node returns in its next ping to that peer. It
saves the peer a probe of its own (`flip.cluster.membership.rounds`).
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.membership.datagram import GossipProtocol
from flip.cluster.membership.probe import TRIES, Probe
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import Ack, Gossip, Nack, Ping, PingReq

# Limit of concurrent indirect probes for one requester, which has four indirect tries per probe and
# spreads them over several helpers.
MAX_INDIRECT_PROBES = 64


@dataclass(slots=True)
class _Request:
    """A `Ping` or `PingReq` of a probe; `asked` is the target or the helper that it was sent to."""

    probe: Probe
    asked: str
    sent: float


@dataclass(slots=True)
class _IndirectProbe:
    """A ping sent on behalf of the member `client`, whose request had this `nonce`."""

    client: str
    nonce: int
    target: str
    sent: float


class Exchange:
    """Implements `flip.cluster.membership.detector.ProbeTransport` and answers the probes of peers.

    :param timeout: the probe timeout, in seconds.
    :param keeps_up: returns whether this node has the capacity to run indirect probes.
    :param asked_about: called with the target of an indirect probe that a peer requested.
    :param heard_from: called with a member that pings this node but is not known to be reachable.
    :param pinged: called with the sender and the `response` of every ping; returns the `challenge`
        for the ack.
    :param acked: called with a member that has just sent this node a valid ack.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: random.Random,
        protocol: GossipProtocol,
        roster: Roster,
        quorum_tracker: QuorumTracker,
        timeout: float,
        *,
        keeps_up: Callable[[], bool],
        asked_about: Callable[[str], None],
        heard_from: Callable[[str], None],
        acked: Callable[[str], None],
        pinged: Callable[[str, int], int] = lambda member, response: 0,
    ) -> None:
        self._clock = clock
        self._rng = rng
        self._protocol = protocol
        self._roster = roster
        self._quorum_tracker = quorum_tracker
        self._timeout = timeout
        self._keeps_up = keeps_up
        self._asked_about = asked_about
        self._heard_from = heard_from
        self._acked = acked
        self._pinged = pinged
        self._timers = Timers(clock)
        self._challenges: dict[str, int] = {}  # by peer: to be returned in the next ping
        self._consulted: set[Probe] = set()  # the pings of `consult`
        self._requests: dict[int, _Request] = {}  # by nonce
        self._indirect_probes: dict[int, _IndirectProbe] = {}  # by the nonce of this node's ping
        self._indirect_counts: Counter[str] = Counter()  # by client
        protocol.answers |= {
            Ping: self._ping_received,
            Ack: self._ack_received,
            PingReq: self._ping_req_received,
            Nack: self._nack_received,
            Gossip: lambda sender, message: None,  # it has only updates, which are merged already
        }

    def ping(self, probe: Probe) -> None:
        """Send one ping with a fresh nonce; a matching ack calls `Probe.answered`."""
        self._ping(probe.target, self._new_request(probe, probe.target))

    def ping_req(self, probe: Probe, helpers: Iterable[str]) -> None:
        """Ask each helper to ping the probe's target."""
        for peer in helpers:
            self._protocol.ping_req(peer, self._new_request(probe, peer), probe.target)

    def forget(self, probe: Probe) -> None:
        """Discard the nonces of a finished probe, so that late replies are ignored."""
        for nonce in probe.nonces:
            self._requests.pop(nonce, None)

    def consult(self, member: str) -> Deferred[object]:
        """Return a Deferred that fires when `member` acks a ping with this node's current record.

        It also fires after a fifth of `ping_timeout`, because a slower link fails its probes, and
        at once if the member has recently been reachable only indirectly.
        """
        direct_ack = self._quorum_tracker.last_direct_ack.get(member)
        any_ack = self._quorum_tracker.last_any_ack.get(member, 0.0)
        only_indirect = direct_ack is None or any_ack - direct_ack > self._timeout
        if only_indirect:
            return succeed(None)
        ping = Probe(
            self._clock,
            member,
            accused=0,  # this probe never leads to a vote
            duration=self._timeout / 5,
            ping=self.ping,
            ask_others=lambda probe: None,
            doubt=lambda probe: None,
        )
        self._consulted.add(ping)

        def finished(verdict: object) -> None:
            self._consulted.discard(ping)
            self.forget(ping)

        return ping.start().addCallback(finished)

    def switch(self, timeout: float) -> None:
        """Apply a new timeout, and cancel indirect probes for members no longer in the roster."""
        self._timeout = timeout
        for ping in [probe for probe in self._consulted if probe.target not in self._roster]:
            ping.stop()
        for nonce, indirect in list(self._indirect_probes.items()):
            if indirect.client not in self._roster or indirect.target not in self._roster:
                self._end_indirect(nonce)

    def stop(self) -> None:
        """Discard all outstanding pings and indirect probes."""
        for ping in list(self._consulted):
            ping.stop()
        self._requests.clear()
        self._timers.clear()
        self._indirect_probes.clear()
        self._indirect_counts.clear()

    def _ping(self, peer: str, nonce: int) -> None:
        self._protocol.ping(peer, nonce, self._challenges.pop(peer, 0))

    def _new_request(self, probe: Probe, peer: str) -> int:
        """Record a request of a probe to `peer`, and return its nonce."""
        nonce = self._rng.getrandbits(63)
        probe.nonces.append(nonce)
        self._requests[nonce] = _Request(probe, peer, self._clock.seconds())
        return nonce

    def _ping_received(self, sender: str, ping: Ping) -> None:
        if self._quorum_tracker.reachable.get(sender) is False:
            self._protocol.renumber()  # it may be rejecting this node's packets as replays
        me = self._roster.me
        challenge = self._pinged(sender, ping.response)
        self._protocol.ack(sender, ping.nonce, me, self._roster[me].incarnation, challenge)
        if not self._quorum_tracker.reachable.get(sender):
            self._heard_from(sender)

    def _ack_received(self, sender: str, ack: Ack) -> None:
        if ack.challenge:
            self._challenges[sender] = ack.challenge
        indirect = self._indirect_probes.get(ack.nonce)
        if indirect is not None and indirect.target == sender == ack.target:
            self._relay_ack(indirect, ack)
            return
        request = self._requests.get(ack.nonce)
        if request is None or request.asked != sender or request.probe.target != ack.target:
            return
        if sender == ack.target:
            self._quorum_tracker.acked(sender, request.sent)
        else:  # a helper relays the target's ack
            self._roster.witness(ack.target, ack.target_incarnation)
            self._quorum_tracker.replied(sender, request.sent)
            self._quorum_tracker.mark_reachable(ack.target, request.sent)
            request.probe.helped.add(sender)
        request.probe.answered()
        self._acked(sender)

    def _nack_received(self, sender: str, nack: Nack) -> None:
        request = self._requests.get(nack.nonce)
        if request is not None and sender == request.asked and sender != request.probe.target:
            request.probe.helped.add(sender)
            self._quorum_tracker.replied(sender, request.sent)

    def _ping_req_received(self, sender: str, request: PingReq) -> None:
        if request.target not in self._roster or request.target == self._roster.me:
            return
        if self._indirect_counts[sender] >= MAX_INDIRECT_PROBES:
            return  # the requester sees packet loss, and asks other helpers too
        if not self._keeps_up():
            # An overloaded node would reply late and delay its own probes further. On a crowded
            # host, indirect probes are what sustains the overload.
            self._protocol.nack(sender, request.nonce)
            return
        nonce = self._rng.getrandbits(63)
        self._indirect_counts[sender] += 1
        # The nack is due after the time between two tries of a probe.
        self._timers.start(self._timeout / TRIES, self._send_nack, nonce)
        self._indirect_probes[nonce] = _IndirectProbe(
            sender, request.nonce, request.target, self._clock.seconds()
        )
        self._ping(request.target, nonce)
        self._asked_about(request.target)

    def _send_nack(self, nonce: int) -> None:
        """Send a nack because the target has not responded yet, and keep waiting for its ack."""
        indirect = self._indirect_probes[nonce]
        self._timers.start(self._timeout, self._end_indirect, nonce)
        self._protocol.nack(indirect.client, indirect.nonce)

    def _relay_ack(self, indirect: _IndirectProbe, ack: Ack) -> None:
        self._end_indirect(ack.nonce)
        self._quorum_tracker.acked(indirect.target, indirect.sent)
        self._protocol.ack(indirect.client, indirect.nonce, indirect.target, ack.target_incarnation)

    def _end_indirect(self, nonce: int) -> None:
        self._timers.cancel(self._send_nack, nonce)
        self._timers.cancel(self._end_indirect, nonce)
        indirect = self._indirect_probes.pop(nonce)
        self._indirect_counts[indirect.client] -= 1
