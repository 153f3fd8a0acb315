"""The peers that answer no ping although their daemon is running (R1, refusal).

Such a peer is refusing this node. An inquiry over TCP tells it from a dead one
(`flip.cluster.membership.inquiry`).

The witness breaks a tie against a silent peer. A peer that refuses this node is not silent: it
keeps serving, so a starting node that outvoted it would serve everything a second time. A node that
has been ready keeps its witness, or starting a misconfigured peer would take away its quorum.

Two starting nodes that answer each other's inquiries would both wait forever, so one of them
yields: its answer tells the other to use the witness. Both never do so. The yielding node is itself
blocked by the other's answers, and stays blocked, because those continue once the other serves.

In a tie, exactly half of the members are silent. They are a starting node's *opponents*: the peers
that it would outvote with its witness.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import Alarm
from flip.cluster.membership.inquiry import Reaction, inquire
from flip.cluster.membership.probe import TRIES
from flip.cluster.membership.quorum import QuorumTracker, Reached
from flip.cluster.membership.repeat import repeating
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.sync import TIME_LIMIT
from flip.cluster.wire.seal import Seal
from flip.config import Config

# The message and the remedy.
TEXTS = {
    Reaction.REJECTS: (
        "{peer} is running but rejects this node: it does not know {me}, or uses a different key"
        " or protocol version",
        "Run 'flip invite {me}' there, then 'flip join' here",
    ),
    Reaction.ANSWERS: (
        "{peer} is running but does not answer this node's pings: it has a different address for"
        " {me}, or UDP is blocked",
        "Correct servers.{me} on {peer}, or open UDP on the same port as TCP",
    ),
    Reaction.REPLACED: (
        "a different node is running at the address of {peer}",
        "Correct servers.{peer} here, or stop that node",
    ),
}

_log = Logger()


class Refusals:
    """Inquires about silent peers, and keeps the result of the latest inquiry about each.

    A starting node in a tie inquires with every try of its first probe, so that it knows of a
    refusal before it can vote. A refusal is checked again once per `ping_timeout`, and ends with
    the first inquiry to which no daemon reacts.

    :param changed: called when an inquiry or a round begins, alters or ends a refusal.
    :param reached: returns whether a witness has answered, even if this node may not use it.
    :param barred: returns whether this node must not contact its peers.
    :ivar starting: whether this node has yet to become ready, or to adopt resources.
    :ivar removed: the IDs of the nodes that were removed from the cluster, or are leaving it.
    """

    def __init__(
        self,
        config: Config,
        reactor: Any,
        seal: Seal,
        roster: Roster,
        quorum_tracker: QuorumTracker,
        changed: Callable[[], None],
        reached: Reached,
        barred: Callable[[], bool],
    ) -> None:
        self.starting = True
        self.removed: Collection[str] = ()
        self._config = config
        self._reactor = reactor
        self._seal = seal
        self._roster = roster
        self._quorum_tracker = quorum_tracker
        self._changed = changed
        self._barred = barred
        self._witness_reached = reached
        self._reactions: dict[str, Reaction] = {}  # only of the peers that refuse; never YIELDS
        self._asked: dict[str, float] = {}  # by peer: the start of the latest inquiry
        self._concluded: dict[str, float] = {}  # the start of the latest one that has ended
        self._pending: list[Deferred[Reaction | None]] = []
        self._running = False
        self._loop = repeating(reactor, self._round, "the inquiry about silent peers")
        quorum_tracker.on_reached(self._reached)

    @property
    def blocks_witness(self) -> bool:
        """True if this node must not use its witness."""
        return self.starting and bool(self._reactions)

    @property
    def alarm(self) -> Alarm | None:
        """The alarm about the first peer that refuses this node, if there is one."""
        for peer, reaction in self._reactions.items():
            message, action = (
                text.format(peer=peer, me=self._config.id) for text in TEXTS[reaction]
            )
            if self.starting and self._config.witness_counts:
                message += ". This node acquires no resources while that lasts"
            return Alarm(AlarmCode.NODE_REJECTED, message, action=action)
        return None

    def yields_to(self, peer: str) -> bool:
        """Return whether this node of a pair is held back by `peer`, and lets it serve."""
        if len(self._roster) != 2 or not self.blocks_witness:
            return False
        answers = self._reactions.get(peer) is Reaction.ANSWERS
        # The greater ID yields, and so does a node that cannot reach its witness anyway.
        return answers and (peer < self._config.id or not self._has_witness)

    def start(self) -> None:
        """Start inquiring."""
        self._running = True
        self._start_rounds()

    def stop(self) -> None:
        """Abort all inquiries."""
        self._running = False
        self._loop.stop()
        for inquiry in list(self._pending):
            inquiry.cancel()

    def switch(self, config: Config) -> None:
        """Apply a new configuration; refusals by the remaining peers are checked again."""
        self._config = config
        for by_peer in (self._reactions, self._asked, self._concluded):
            for peer in by_peer.keys() - config.servers.keys():
                del by_peer[peer]
        self._loop.stop()
        self._start_rounds()

    def ready(self) -> None:
        """Record that this node is ready; a node with only a join file has not started yet."""
        if not self._config.joining:
            self.starting = False

    def suspect(self, peer: str) -> None:
        """Inquire about a peer that has closed a connection, unless it is known to refuse."""
        if self._running and peer not in self._reactions and self._matters(peer):
            self._ask(peer)

    @property
    def _timeout(self) -> float:
        """Seconds for one inquiry; it must end before the connection's own limit closes it."""
        return min(self._config.ping_timeout, TIME_LIMIT / 2)

    @property
    def _has_witness(self) -> bool:
        """True if a witness has answered since startup, the last long stall or loss of quorum."""
        return self._witness_reached(self._quorum_tracker.epoch)

    @property
    def _may_need_witness(self) -> bool:
        return self.starting and self._config.witness_counts and not self._config.joining

    def _start_rounds(self) -> None:
        if self._running and not self._loop.running and (self._may_need_witness or self._reactions):
            self._loop.start(self._timeout / TRIES, now=False)  # as often as a probe retries

    def _opponents(self) -> list[str]:
        """Return the peers that this starting node would outvote with its witness."""
        # A witness gives no quorum while a member is confirmed down.
        if not self._may_need_witness or self._roster.confirmed:
            return []
        silent = [id for id in self._roster.others if not self._quorum_tracker.reachable.get(id)]
        is_tie = 2 * len(silent) == len(self._roster)
        return silent if is_tie else []

    def _matters(self, peer: str) -> bool:
        """Return whether a refusal by `peer` would explain why this node is not in a cluster."""
        roster = self._roster
        reachable = self._quorum_tracker.reachable
        if peer not in roster or peer in self.removed or peer in roster.confirmed:
            return False
        if reachable.get(peer) or self._barred():
            return False
        is_in_cluster = self._quorum_tracker.has_quorum and any(reachable.values())
        return not is_in_cluster or peer in self._opponents()

    def _round(self) -> None:
        """Inquire about each opponent, check known refusals again, and drop the irrelevant ones."""
        overdue = self._reactor.seconds() - self._timeout
        for peer in dict.fromkeys((*self._opponents(), *self._reactions)):
            if not self._matters(peer):
                self._record(peer, None)
            elif peer not in self._reactions or self._asked[peer] <= overdue:
                self._ask(peer)
        if not (self._may_need_witness or self._reactions):
            self._loop.stop()

    def _ask(self, peer: str) -> None:
        server = self._config.servers[peer]
        timeout = self._timeout
        began = self._reactor.seconds()
        self._asked[peer] = began
        address = server.ip, server.port
        pause = timeout / TRIES  # before the inquiry's last byte
        inquiry = Deferred.fromCoroutine(
            inquire(self._reactor, self._seal, peer, address, pause, self.removed)
        )
        self._pending.append(inquiry)
        limit = self._reactor.callLater(timeout, inquiry.cancel)

        def ended(result: Reaction | Failure | None) -> None:
            self._pending.remove(inquiry)
            timed_out = not limit.active()
            if not timed_out:
                limit.cancel()
                if isinstance(result, Failure) and self._running:
                    result.raiseException()  # neither the timeout nor `stop` has caused it
            self._ended(peer, began, None if isinstance(result, Failure) else result)

        inquiry.addBoth(ended).addErrback(partial(_log.failure, "cannot inquire about a peer"))

    def _ended(self, peer: str, began: float, reaction: Reaction | None) -> None:
        if not self._running or not self._matters(peer):
            return
        if began < self._concluded.get(peer, began):
            return  # a later inquiry has already ended
        self._concluded[peer] = began
        self._record(peer, self._refusal(peer, reaction))

    def _refusal(self, peer: str, reaction: Reaction | None) -> Reaction | None:
        """Return the refusal that a reaction amounts to, or None if it is harmless."""
        if reaction not in (Reaction.ANSWERS, Reaction.YIELDS):
            return reaction
        if reaction is Reaction.YIELDS and self._has_witness:
            return None  # yielding helps only a node that reaches its witness
        # Outside a tie, an answer is normal: an invited node gets one before it is a member.
        return Reaction.ANSWERS if peer in self._opponents() else None

    def _reached(self, peer: str) -> None:
        self._reactions.pop(peer, None)

    def _record(self, peer: str, reaction: Reaction | None) -> None:
        """Store a peer's refusal, or None for its end, and report the change."""
        if reaction is self._reactions.get(peer):
            return
        before = self.alarm
        if reaction is None:
            del self._reactions[peer]
        else:
            self._reactions[peer] = reaction
        alarm = self.alarm
        if alarm is not None and alarm != before:
            _log.info("{text} [{code}]", text=str(alarm), code=AlarmCode.NODE_REJECTED.value)
        self._start_rounds()
        self._changed()
