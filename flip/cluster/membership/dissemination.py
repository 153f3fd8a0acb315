"""Gossip dissemination: selects the updates that are piggybacked on each packet.

Every change is sent at most lambda * log2(n + 1) times, newest first (SWIM, section 4.1). An update
that is too large for a packet is sent with its claims compressed; failing that, without them, so
that the receiver fetches them over TCP; failing that, with a subset of its votes. An oversized
record, which is too large by itself, gets a larger datagram of its own, which the network may
fragment, so that probes never depend on fragments.

A peer whose digest differs also gets any other state that fits, this node's record first, so that
small clusters converge in one round trip and only large ones need TCP. Large clusters do this only
when the queue is empty: one failure among 128 nodes causes 127 votes, all digests differ while they
spread, and full packets would cost 150 kB per node.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterator
from itertools import chain

from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.membership.member import OUTSIDERS, Change
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.claims import deflated
from flip.cluster.wire.messages import Update, encode

RETRANSMISSIONS = 3  # lambda: at 20 % loss a change misses a given member in 1 of 3,000 cases
VOTERS_SHARE = 0.75  # share of the space for a partial set of votes; the rest is for other updates
PATIENCE = 8  # updates that do not fit the remaining space before a packet counts as full
FANOUT = 3  # random peers that a change is pushed to, in addition to those concerned
RELAY_PAUSE = 0.05  # minimum seconds between pushes of updates relayed from peers
SMALL = 8  # the most peers of a small cluster, in which a change is pushed to all of them


class Dissemination:
    """The queue of updates that are waiting to be piggybacked.

    :param roster: the source of the updates.
    :param room: bytes available for updates in one packet.
    :param largest_room: the same for the datagram of an oversized record.
    """

    def __init__(
        self, roster: Roster, room: int, rng: random.Random, largest_room: int = 0
    ) -> None:
        self._roster = roster
        self._rng = rng
        # The queue, by member. Insertion order is age: one that changes again moves to the end.
        self._times_sent: dict[str, int] = {}
        self._oversized: dict[str, int] = {}  # the same for those that `updates` has passed over
        # By member: its full update, the form that `_reduced` gives it, and the size of that.
        self._fitting: dict[str, tuple[Update, Update, int]] = {}
        self.switch(room, largest_room)
        roster.subscribe(self._changed)

    def switch(self, room: int, largest_room: int = 0) -> None:
        """Adapt to the roster's current members, and to the bytes available in packets."""
        roster = self._roster
        self._room = room
        self._largest_room = largest_room
        # The most bytes that one voter adds to an update.
        self._longest_id = max(len(encode(id)) for id in (roster.me, *roster.others, *OUTSIDERS))
        self._most_sends = RETRANSMISSIONS * math.ceil(math.log2(len(roster) + 1))
        self._times_sent = {id: times for id, times in self._times_sent.items() if id in roster}
        self._oversized = {id: times for id, times in self._oversized.items() if id in roster}
        self._fitting.clear()

    def _changed(self, change: Change) -> None:
        """Queue a member's update as the newest."""
        self._oversized.pop(change.member, None)
        self._times_sent.pop(change.member, None)
        self._times_sent[change.member] = 0

    def forget(self) -> None:
        """Drop all queued updates."""
        self._times_sent.clear()
        self._oversized.clear()

    def about(self, id: str) -> Update | None:
        """Return a member's update, reduced to fit one packet, or None if its record does not."""
        update, size = self._fit(id)
        return update if size <= self._room else None

    def fits(self, update: Update) -> bool:
        """Return whether an update fits one packet with its claims."""
        reduced, _ = _reduced(update, self._room)
        return reduced.claims is not None

    def updates(self, peer: str, *, differs: bool, taken: int = 0) -> tuple[Update, ...]:
        """Select the updates to piggyback on a packet to `peer`.

        :param differs: whether the peer's last digest differed from this node's.
        :param taken: bytes of the available space that the message itself needs.
        """
        if not (self._times_sent or differs or self._roster[peer].votes):
            return ()
        chosen: list[Update] = []
        room = self._room - taken
        too_large = 0
        if self._roster[peer].votes:
            # The votes against a suspect always go first, because only the suspect can refute them.
            accusation, size = self._accusation(peer)
            if size > room:
                return ()
            chosen.append(accusation)
            room -= size
        for id, is_queued in self._candidates(differs):
            update, size = self._fit(id)
            if size <= room:
                room -= size
                chosen.append(update)
                if is_queued:
                    self._count_send(self._times_sent, id)
                continue
            if is_queued and size > self._room:
                self._oversized[id] = self._times_sent.pop(id)
            too_large += 1
            if too_large == PATIENCE:
                break
        return tuple(chosen)

    def oversized(self, *, with_own: bool) -> list[Update]:
        """Select the updates that each need a datagram of their own; call after `updates`.

        :param with_own: whether to include this node's update even if it is not queued.
        """
        members = list(self._oversized)
        for id in members:
            self._count_send(self._oversized, id)
        me = self._roster.me
        if with_own and me not in members and self.about(me) is None:
            members.append(me)
        reduced = (_reduced(self._roster[id].update, self._largest_room) for id in members)
        return [update for update, size in reduced if size <= self._largest_room]

    def _candidates(self, differs: bool) -> Iterator[tuple[str, bool]]:
        """Yield members in order of priority, each with whether its update is queued."""
        queued = tuple(self._times_sent)
        for id in reversed(queued):
            yield id, True
        me = self._roster.me
        others = self._roster.others
        if not differs or (queued and len(others) > SMALL):
            return  # in a large cluster, the queued updates are probably what the peer lacks
        yielded = set(queued)
        if me not in yielded:
            yield me, False
        start = self._rng.randrange(len(others))  # so that each packet has different members
        for id in chain(others[start:], others[:start]):
            member = self._roster[id]
            if id not in yielded and (member.record is not None or member.voters):
                yield id, False

    def _count_send(self, queue: dict[str, int], id: str) -> None:
        queue[id] += 1
        if queue[id] >= self._most_sends:
            del queue[id]

    def _fit(self, id: str) -> tuple[Update, int]:
        """Return a member's update, reduced to fit one packet, and its size in bytes."""
        update = self._roster[id].update
        cached = self._fitting.get(id)
        if cached is not None and cached[0] is update:  # a change replaces the `Update` object
            _, fitting, size = cached
        else:
            fitting, size = _reduced(update, self._room)
            self._fitting[id] = update, fitting, size
        return (fitting, size) if size <= self._room else self._with_fewer_voters(fitting)

    def _accusation(self, id: str) -> tuple[Update, int]:
        """Return an update with only the votes against a member, and its size in bytes."""
        update = self._roster[id].update
        accusation = Update(id, accused=update.accused, voters=update.voters)
        size = len(encode(accusation))
        return (accusation, size) if size <= self._room else self._with_fewer_voters(accusation)

    def _with_fewer_voters(self, update: Update) -> tuple[Update, int]:
        """Trim an update to a random subset of its voters, so that each vote is eventually sent."""
        voters = update.voters
        fewer = replace(update, voters=())
        size = len(encode(fewer))
        if not voters or size > self._room:
            return fewer, size
        room = int((self._room - size) * VOTERS_SHARE) - 2  # a longer array has a longer header
        count = max(0, room) // self._longest_id
        start = self._rng.randrange(len(voters))
        chosen = (voters[start:] + voters[:start])[:count]
        fewer = replace(update, voters=tuple(sorted(chosen)))
        return fewer, len(encode(fewer))


def _reduced(update: Update, room: int) -> tuple[Update, int]:
    """Compress or omit the claims of an update if it exceeds `room`; return it with its size."""
    fitting = update
    size = len(encode(update))
    if size > room and update.claims:
        fitting = replace(update, claims=deflated(update.claims))
        size = len(encode(fitting))
    if size > room:
        fitting = replace(update, claims=None)
        size = len(encode(fitting))
    return fitting, size


class GossipBatcher:
    """Coalesces the changes of one event-loop iteration into a single gossip push.

    :param gossip: sends the queued updates to one peer.
    :param backoff: returns the minimum seconds between pushes in a large cluster.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: random.Random,
        roster: Roster,
        gossip: Callable[[str], None],
        backoff: Callable[[], float] = lambda: 0.0,
    ) -> None:
        self._clock = clock
        self._rng = rng
        self._roster = roster
        self._gossip = gossip
        self._backoff = backoff
        self._concerned: set[str] = set()  # the members that the next push must include
        self._last_push = float("-inf")
        self._timers = Timers(clock)

    def soon(self, concerned: frozenset[str], *, relayed: bool = False) -> None:
        """Schedule a push to the `concerned` members and a few random peers.

        :param relayed: the update came from a peer, which spreads it too. Such pushes are
            rate-limited, so that a failure in a large cluster does not cause one push per vote on
            every node.
        """
        self._concerned |= concerned
        pause = RELAY_PAUSE if relayed else 0.0
        if len(self._roster.others) > SMALL:
            pause = max(pause, self._backoff())
        wait = max(0.0, self._last_push + pause - self._clock.seconds())
        due = self._timers.deadline(self._push)
        if due is None or due - self._clock.seconds() > wait:
            self._timers.start(wait, self._push)

    def stop(self) -> None:
        """Cancel the pending push."""
        self._timers.clear()

    def _push(self) -> None:
        self._last_push = self._clock.seconds()
        others = self._roster.others
        chosen = set(others)
        if len(others) > SMALL:
            concerned = {id for id in self._concerned if id in self._roster}
            chosen = (concerned - {self._roster.me}) | set(self._rng.sample(others, FANOUT))
        self._concerned.clear()
        for peer in sorted(chosen - self._roster.left):
            self._gossip(peer)
