"""Quorum and readiness tracking, which decides whether this node may act.

A node has quorum (`has_quorum`, R1) when enough members respond to show that it is not the one that
is isolated. It is ready (`ready`) once it has also synchronized with a quorum and every member
has had one full probe to respond. The wait keeps the first two nodes that reconnect after a total
partition from voting down a healthy third.

Evidence counts only if it is from the current *epoch*, which begins at startup, after a long stall,
and when quorum is lost. A reply is dated by the time at which its request was sent. See
docs/internals/failure-detection.md.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator

from flip.base.durations import Durations
from flip.base.observers import call_each
from flip.cluster.membership.dissemination import SMALL
from flip.cluster.membership.member import Change, State
from flip.cluster.membership.roster import Roster
from flip.config import Config
from flip.config.quorum import nodes_needed, votes_needed

GROWTH = 1.5  # the largest factor by which one ack raises the estimated round-trip time
OTHERS = 3  # the most peers that must reply before a voter trusts its own network
STARTUP_GAP = 4  # timeouts without a new member, after which no more are expected to start

# Returns whether a witness has replied to a ping sent since the given time.
Reached = Callable[[float], bool]


def has_quorum(config: Config, reachable: int, *, witnessed: bool, confirmed: int = 0) -> bool:
    """Return whether a node with this configuration has quorum.

    :param reachable: the members that it reaches, including itself and those confirmed down.
    :param witnessed: whether its witness responds; ignored if it has none.
    :param confirmed: how many of `reachable` are members that an operator confirmed down.
    """
    needed = _needed(
        len(config.servers),
        config.quorum,
        has_witness=config.witness is not None,
        witnessed=witnessed,
        confirmed=confirmed,
    )
    return reachable >= needed


def can_vote_down(config: Config, voters: int, *, witnessed: bool) -> bool:
    """Return whether the votes of `voters` running nodes, each with quorum, mark a member down.

    Members that are confirmed down count towards quorum, but they cast no votes.
    """
    servers = len(config.servers)
    has_witness = config.witness is not None
    needed = _needed(servers, config.quorum, has_witness=has_witness, witnessed=witnessed)
    nodes_to_hear = 1 + peers_to_hear(needed)  # the voter itself, and its peers
    votes_to_cast = votes_needed(servers, config.quorum, witnessed=has_witness and witnessed)
    return voters >= max(nodes_to_hear, votes_to_cast)


def peers_to_hear(needed_to_vote: int) -> int:
    """Return how many peers must reply to a node before it votes against a silent one.

    :param needed_to_vote: see `QuorumTracker.needed_to_vote`; it includes the node itself.
    """
    return min(needed_to_vote - 1, OTHERS)


def _needed(
    servers: int, quorum: int, *, has_witness: bool, witnessed: bool, confirmed: int = 0
) -> int:
    """Return how many members a node needs for quorum; see `has_quorum` for the arguments."""
    if not has_witness:
        return nodes_needed(servers, quorum, witnessed=None)
    # Both sides of a partition count a member that is confirmed down, so a side that reaches only
    # half with it is a minority of the others, and not in a tie.
    may_break_tie = witnessed and confirmed == 0
    return nodes_needed(servers, quorum, witnessed=may_break_tie)


class QuorumTracker:
    """This node's first-hand evidence about each peer, and the quorum state derived from it.

    There are four kinds of positive evidence. Each has a method, which updates the marked fields::

        method          evidence about the member      round_  last_direct_  last_direct_  last_any_
                                                       trip    ack           reply         ack
        acked           it acked a ping directly       x       x             x             x
        responded       a direct answer, not timed             x             x             x
        replied         as a helper: a nack or relay                         x
        mark_reachable  a helper relayed its ack                                           x

    :param roster: the members and their states; the caller supplies the evidence.
    :param grace: seconds to wait for a member that missed a probe to respond or be voted down,
        before this node becomes ready without it.
    :param seconds: the monotonic clock.
    :param witness: returns whether a witness recently replied to a ping sent since the given time;
        None without witnesses. A witness only breaks an exact tie.
    :param barred: returns whether this starting node must have no quorum, whatever the evidence.
    :ivar has_quorum: the verdict of the last `judge`. The function of this name applies the same
        threshold to a supposed situation.
    :ivar last_direct_ack: only these acks count towards gaining quorum.
    :ivar last_direct_reply: these replies show that this node's own network works, so it may vote.
    :ivar last_any_ack: such an ack makes its member `reachable`, and ends the wait for it before
        this node is ready.
    :ivar quorum_since: when this node last gained quorum.
    :ivar round_trips: statistics of the round-trip times of all direct pings.
    :ivar round_trip: each member's latest round-trip time, with outliers damped.
    :ivar known_down: the members that were down before a graceful restart, until this run is ready.
    """

    def __init__(
        self,
        roster: Roster,
        grace: float,
        seconds: Callable[[], float],
        witness: Reached | None = None,
        barred: Callable[[], bool] = lambda: False,
    ) -> None:
        self.round_trips = Durations()
        self.round_trip: dict[str, float] = {}
        self._roster = roster
        self._grace = grace
        self._seconds = seconds
        self._barred = barred
        self._witness = witness
        # The epoch is the time before which evidence is stale.
        self.epoch = seconds()
        self.has_quorum = False
        self.ready = False
        self.quorum_since = self.epoch
        self.reachable: dict[str, bool] = {}  # the latest result; no entry if there is none
        self.known_down: frozenset[str] = frozenset()
        # These three hold the send time of the newest request that each member has answered.
        self.last_direct_ack: dict[str, float] = {}
        self.last_direct_reply: dict[str, float] = {}
        self.last_any_ack: dict[str, float] = {}
        self.silent_since: dict[str, float] = {}  # the first of consecutive missed probes
        self._reached_observers: list[Callable[[str], None]] = []
        # The end of its first failed probe that began with quorum; `grace` counts from there.
        self._missed_at: dict[str, float] = {}
        self._synced_at: dict[str, float] = {}  # when it last had the same state as this node
        self._discovered_at = -math.inf  # when a member was last seen for the first time
        roster.subscribe(self._changed)

    def _changed(self, change: Change) -> None:
        is_first_record = change.record is not None and change.record_before is None
        if is_first_record and change.member != self._roster.me:
            self._discovered_at = self._seconds()

    @property
    def starting(self) -> bool:
        """True if this node of a large cluster is not ready, and is still discovering members."""
        recently = self._seconds() - STARTUP_GAP * self._grace
        return (
            not self.ready and self._discovered_at > recently and len(self._roster.others) > SMALL
        )

    def switch(self, grace: float, witness: Reached | None) -> None:
        """Apply a new configuration, after the roster has."""
        self._grace = grace
        self._witness = witness
        times = self.last_direct_ack, self.last_direct_reply, self.last_any_ack, self.silent_since
        for by_member in (
            *times,
            self.reachable,
            self._missed_at,
            self._synced_at,
            self.round_trip,
        ):
            for id in by_member.keys() - {member.id for member in self._roster}:
                del by_member[id]

    def begin_epoch(self) -> None:
        """Treat all evidence as stale, after startup or a long stall."""
        self.epoch = self._seconds()
        self.has_quorum = False
        self.ready = False

    def on_reached(self, observer: Callable[[str], None]) -> None:
        """Call `observer` with each member that becomes reachable."""
        self._reached_observers.append(observer)

    def acked(self, member: str, sent: float) -> None:
        """Record a direct ack from `member` to a ping sent at `sent`."""
        seconds = self._seconds() - sent
        self.round_trips.add(seconds)
        previous = self.round_trip.get(member) or seconds
        self.round_trip[member] = min(seconds, GROWTH * previous)
        self.responded(member, sent)

    def responded(self, member: str, sent: float) -> None:
        """Record a direct response from `member` to a ping or challenge sent at `sent`."""
        if sent >= self.last_direct_ack.get(member, sent):
            self.last_direct_ack[member] = sent
        self.replied(member, sent)
        self.mark_reachable(member, sent)

    def is_cut(self, member: str) -> bool:
        """Return whether the last probe of `member` failed, or was answered only through peers."""
        direct = self.last_direct_ack.get(member, -math.inf)
        was_relayed = self.last_any_ack.get(member, -math.inf) > direct
        return was_relayed or self.reachable.get(member) is False

    def mark_reachable(self, member: str, sent: float) -> None:
        """Record a direct or indirect ack from `member` to a ping sent at `sent`."""
        if sent >= self.last_any_ack.get(member, sent):
            self.last_any_ack[member] = sent
        self._missed_at.pop(member, None)
        if self.reachable.get(member) is not True:
            self.reachable[member] = True
            self.silent_since.pop(member, None)
            call_each(self._reached_observers, member)

    def replied(self, member: str, sent: float) -> None:
        """Record a direct reply (ack or nack) from `member` to a request sent at `sent`."""
        if sent >= self.last_direct_reply.get(member, sent):
            self.last_direct_reply[member] = sent

    def missed(self, member: str, began: float) -> None:
        """Record the failure of a probe of `member` that started at `began`."""
        self.reachable[member] = False
        self.silent_since.setdefault(member, self._seconds())
        if self.has_quorum and began >= self.quorum_since:
            self._missed_at.setdefault(member, self._seconds())

    def member_left(self, member: str) -> None:
        """Forget the reachability of a member that left."""
        self.reachable.pop(member, None)
        self.silent_since.pop(member, None)
        self._missed_at.pop(member, None)

    def synced(self, member: str) -> None:
        """Record that this node and `member` have just had the same state."""
        self._synced_at[member] = self._seconds()

    def in_sync(self, member: str) -> bool:
        """Return whether this node has synchronized with `member` in this epoch."""
        return self._synced_at.get(member, -1.0) >= self.epoch

    def to_sync(self) -> list[str]:
        """Return the peers that could complete the initial sync, while more of them are needed."""
        if self.ready or not self.has_quorum:
            return []
        if self._has_synced(self.needed(witnessed=self.witnessed(self.epoch))):
            return []
        fresh = (id for id, sent in self.last_direct_ack.items() if sent >= self.epoch)
        return [id for id in fresh if self.reachable.get(id) and not self.in_sync(id)]

    def replies_since(self, since: float, other_than: str) -> int:
        """Count the members, except `other_than`, that replied to a request sent since `since`."""
        return sum(
            sent >= since for member, sent in self.last_direct_reply.items() if member != other_than
        )

    def unreachable(self) -> list[str]:
        """Return the peers that failed their last probe or left, except those confirmed down."""
        unreachable = self._out_of_reach
        return [id for id in self._roster.others if id in unreachable] if unreachable else []

    @property
    def _out_of_reach(self) -> set[str]:
        # A member that an operator confirmed down cannot be active in another partition. This node
        # always reaches itself, even after announcing that it left.
        never_counted = self._roster.confirmed | {self._roster.me}
        return (self.silent_since.keys() | self._roster.left) - never_counted

    def unacknowledged(self) -> list[str]:
        """Return the peers that have not acknowledged a ping in this epoch and have not left."""
        return list(self._unacknowledged())

    def _unacknowledged(self) -> Iterator[str]:
        acks = self.last_any_ack
        left = self._roster.left
        others = self._roster.others
        return (id for id in others if acks.get(id, -1.0) < self.epoch and id not in left)

    def judge(self) -> bool:
        """Re-evaluate the evidence; return whether `has_quorum` or `ready` changed."""
        if self.ready and not self._may_lose_quorum():
            return False
        before = self.has_quorum, self.ready
        needed = self.needed(witnessed=self.witnessed(self.epoch))
        few_are_missing = len(self._out_of_reach) <= len(self._roster) - needed
        # Gaining quorum takes fresh acks; keeping it only takes few enough failed probes.
        is_quorate = self._reaches_quorum(needed) and few_are_missing and not self._barred()
        if is_quorate and not self.has_quorum:
            self._gain_quorum()
        elif self.has_quorum and not is_quorate:
            self._lose_quorum()
        self.ready = self.has_quorum and (self.ready or self._is_ready(needed))
        if self.ready:
            self.known_down = frozenset()
        return (self.has_quorum, self.ready) != before

    def _may_lose_quorum(self) -> bool:
        """Return whether there is a witness, or a peer out of reach; nothing else ends quorum."""
        return self._witness is not None or bool(self.silent_since or self._roster.left)

    def _gain_quorum(self) -> None:
        self.has_quorum = True
        self.quorum_since = self._seconds()
        self._missed_at.clear()  # only probes that begin from now on start a member's `grace`

    def _lose_quorum(self) -> None:
        """Begin a new epoch, so that only newer evidence can restore quorum."""
        self.has_quorum = False
        self.ready = False
        self.epoch = self._seconds()

    def needed(self, *, witnessed: bool) -> int:
        """Return how many members, including itself, this node must reach to have quorum."""
        roster = self._roster
        return _needed(
            len(roster),
            roster.quorum,
            has_witness=self._witness is not None,
            witnessed=witnessed,
            confirmed=len(roster.confirmed),
        )

    @property
    def relies_on_witness(self) -> bool:
        """True if this node has quorum, and would have none without its witness."""
        reached = len(self._roster) - len(self._out_of_reach)
        return self.has_quorum and reached < self.needed(witnessed=False)

    def needed_to_vote(self, *, witnessed: bool) -> int:
        """Return how many running members, including itself, this node must hear to vote."""
        roster = self._roster
        has_witness = self._witness is not None
        return _needed(len(roster), roster.quorum, has_witness=has_witness, witnessed=witnessed)

    def witnessed(self, since: float) -> bool:
        """Return whether a witness recently replied to a ping sent since `since`."""
        return self._witness is not None and self._witness(since)

    def _reaches_quorum(self, needed: int) -> bool:
        """Return whether this node has quorum already, or enough peers acked in this epoch."""
        if self.has_quorum:
            return True
        confirmed = self._roster.confirmed
        fresh = {id for id, sent in self.last_direct_ack.items() if sent >= self.epoch} | confirmed
        return len(fresh) >= needed - 1  # `needed` includes this node

    def _has_synced(self, needed: int) -> bool:
        """Return whether the peers synchronized in this epoch make up `needed` with this node."""
        synced = {id for id, at in self._synced_at.items() if at >= self.epoch}
        return len(synced | self._roster.confirmed) >= needed - 1

    def _is_ready(self, needed: int) -> bool:
        return all(map(self._wait_is_over, self._unacknowledged())) and self._has_synced(needed)

    def _wait_is_over(self, id: str) -> bool:
        """Return whether this node may become ready although a peer has not answered."""
        if id in self._roster.confirmed:
            return True
        if id in self.known_down and self._witness is None and not self._roster.present(id):
            return True  # the sync with a quorum would show its return
        missed_at = self._missed_at.get(id)
        if missed_at is None:
            return False
        if self._roster.state(id) is State.DOWN:
            return True
        return self._seconds() - missed_at >= self._grace and not self.starting
