"""Leaves VIPs to a peer that is down in gossip, for as long as it proves that it serves them (R12).

No acquisition waits for a challenge, and the first one follows the reply to a conflict probe. The
failover from a dead host thus costs no extra time or packet.

This applies to two nodes with a witness; `flip.addresses.peers.owner_proofs` exchanges the
challenges and proofs. This node yields a data point from the peer's first proof until the peer
falls silent, or until gossip works again.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass
from itertools import islice
from random import Random

from twisted.internet.interfaces import IReactorTime

from flip.addresses.neighbours.conflicts import (
    HELD_INTERVAL,
    ConditionLog,
    ConflictDetector,
    WantedPoints,
)
from flip.addresses.peers.owner_proofs import OwnerProofs
from flip.addresses.vips.managed import Assignment, assignment
from flip.addresses.vips.view import ViewHolder
from flip.base.abbreviation import few
from flip.base.points import Point
from flip.base.timers import Timers
from flip.cluster.membership.member import State
from flip.cluster.membership.roster import Roster
from flip.config.kernel_expiry import lateness
from flip.config.sections.address_settings import sweep
from flip.process.memories import Memory
from flip.reconciler.cluster.cluster_view import ClusterView, by_system

MISSES = 10  # unanswered challenges in a row, over one `ping_timeout`, that mean silence
SHORTEST_PAUSE = 0.05  # seconds between two rounds
JITTER = 0.1  # of the pause, because challenges that cross can void each other
RATE = 30  # challenges per second for conflicts
SAMPLE = 2  # yielded data points per round, system and link; they take turns


class YieldingMemory(Memory, frozen=True):
    """The data points that were left to the peer."""

    points: tuple[tuple[str, str], ...] = ()


@dataclass(slots=True)
class _Silence:
    """The challenges for a yielded data point since its last proof.

    :ivar midway: when half of `MISSES` were unanswered, or None before that. The witness must
        answer after this time.
    """

    misses: int = 0
    midway: float | None = None


@dataclass(slots=True)
class _Attempts:
    """The challenges for a data point with a conflict, and the time of the next one."""

    count: int = 0
    due: float = -math.inf


class Yielding:
    """Decides when to challenge the peer, and maintains `ClusterView.yielded`.

    A data point is in that set exactly while it is in `_watched`. `_attempts` has the conflicts
    that are challenged but not yielded. Each round sends the challenges that are due for both.

    A round challenges the first `SAMPLE` yielded data points of each link. A proof moves its data
    point to the end, so the others take turns while an unanswered one stays in the sample.

    :param ask_witness: returns whether a witness has answered a ping that was sent since the given
        time; if not, it pings again.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: Random,
        view: ViewHolder,
        roster: Roster,
        cluster_view: ClusterView,
        *,
        proofs: OwnerProofs,
        conflicts: ConflictDetector,
        wanted: WantedPoints,
        ask_witness: Callable[[float], bool],
        events: ConditionLog,
    ) -> None:
        self._clock = clock
        self._rng = rng
        self._view = view
        self._roster = roster
        self._cluster_view = cluster_view
        self._yielded = cluster_view.yielded  # the same set, which the reconciler reads
        self._proofs = proofs
        self._conflicts = conflicts
        self._wanted = wanted
        self._ask_witness = ask_witness
        self._events = events
        self._watched: dict[tuple[str, str], dict[Point, _Silence]] = {}  # by system and interface
        self._attempts: dict[Point, _Attempts] = {}
        self._timers = Timers(clock)

    def start(self) -> None:
        """Start answering challenges, and following the conflicts and the peer's state."""
        self._proofs.proven = self._proven
        self._proofs.switch()
        self._cluster_view.add_obstacle(self._obstacle, self._concerns)
        self._conflicts.on_duplicates(lambda _: self._schedule())
        self._roster.subscribe(lambda _: self._peer_changed())

    def switch(self) -> None:
        """Apply the active configuration, before the reconciler reconsiders all data points."""
        self._proofs.switch()
        for watched in self._watched.values():
            for point in [point for point in watched if not self._is_configured(point)]:
                del watched[point]
                self._yielded.discard(point)
        self._schedule()

    def stop(self) -> None:
        """Stop challenging."""
        self._timers.stop()

    def memory(self) -> YieldingMemory:
        """Return the current state."""
        return YieldingMemory(tuple(sorted(self._yielded)))

    def resume(self, memory: YieldingMemory) -> None:
        """Keep leaving data points to the peer, until it falls silent."""
        for point in filter(self._is_configured, memory.points):
            self._watch(point)

    def _concerns(self, system: str) -> bool:
        return bool(self._yielded) and system in self._proofs.systems

    def _obstacle(self, system: str, datum: str) -> str | None:
        if (system, datum) not in self._yielded:
            return None
        return f"{self._proofs.peer} still serves it, although gossip with that node fails"

    def _is_configured(self, point: Point) -> bool:
        name, datum = point
        return name in self._proofs.systems and datum in self._view.current.systems[name].points

    def _assignment(self, point: Point) -> Assignment:
        return assignment(*self._wanted.configured(*point))

    @property
    def _peer_is_down(self) -> bool:
        peer = self._proofs.peer
        return peer in self._roster and self._roster.state(peer) is State.DOWN

    @property
    def _pause(self) -> float:
        """The seconds between two rounds, without jitter."""
        return max(SHORTEST_PAUSE, self._view.current.config.ping_timeout / MISSES)

    def _peer_changed(self) -> None:
        if not self._peer_is_down:
            self._attempts.clear()
        self._schedule()

    def _schedule(self) -> None:
        if self._proofs.systems and (self._yielded or self._peer_is_down):
            self._timers.ensure(0, self._round)

    def _round(self) -> None:
        self._defer_to_gossip()
        for (system, _), watched in self._watched.items():
            if watched and self._conflicts.ready:
                self._check_owner(system, watched)
        self._challenge_conflicts()
        if self._yielded or self._attempts:
            self._timers.start(self._pause * self._rng.uniform(1, 1 + JITTER), self._round)

    def _challenge_conflicts(self) -> None:
        """Challenge the down peer for the data points that another host answers for, at `RATE`."""
        self._update_attempts()
        now = self._clock.seconds()
        for point in self._due_attempts(now):
            attempts = self._attempts[point]
            attempts.count += 1
            # Once in every round at first; after `MISSES`, the responder is hardly the peer.
            attempts.due = now if attempts.count < MISSES else now + HELD_INTERVAL
            self._proofs.challenge(point, self._assignment(point))

    def _update_attempts(self) -> None:
        """Keep an entry for exactly those conflicts that the down peer may cause."""
        answered = self._conflicts.answered if self._peer_is_down else ()
        self._attempts = {
            point: self._attempts.get(point) or _Attempts()
            for point in answered
            if point not in self._yielded
            and self._is_configured(point)
            and self._assignment(point).macvlan is None  # VIPs of a virtual MAC cannot move alone
        }

    def _due_attempts(self, now: float) -> list[Point]:
        """Return the conflicts to challenge in this round, the most overdue first."""
        due = [point for point, attempts in self._attempts.items() if attempts.due <= now]
        due.sort(key=lambda point: self._attempts[point].due)
        per_round = math.ceil(RATE * self._pause)
        return due[:per_round]

    def _proven(self, point: Point) -> None:
        """Handle the peer's proof: restart the count of misses, or begin to yield."""
        if point in self._yielded:
            self._watch(point)
        elif self._peer_is_down:
            self._watch(point)
            self._conflicts.concede(point)
            self._wanted.mark(*point)

    def _watch(self, point: Point) -> None:
        """Yield a data point, with no misses, and put it last in the order of challenges."""
        for watched in self._watched.values():
            watched.pop(point, None)
        system, _ = point
        link = (system, self._assignment(point).interface)
        self._watched.setdefault(link, {})[point] = _Silence()
        self._yielded.add(point)
        self._schedule()

    def _check_owner(self, system: str, watched: dict[Point, _Silence]) -> None:
        """Challenge the next data points, and take back those whose owner has fallen silent."""
        sample = dict(islice(watched.items(), SAMPLE))
        silent = [point for point, silence in sample.items() if self._is_silent(system, silence)]
        if not silent:
            self._challenge_sample(sample)
            return
        whole_sample_is_failing = all(silence.midway is not None for silence in sample.values())
        if whole_sample_is_failing:  # it then stands for all, so that they fail over together
            silent = list(watched)
        self._events.warn(
            "address-conflict",
            f"{system}: {self._proofs.peer} no longer proves that it serves"
            f" {few(by_system(silent)[system])}; this node takes over",
        )
        for point in silent:
            self._end(watched, point)

    def _challenge_sample(self, sample: dict[Point, _Silence]) -> None:
        """Send challenges; each counts as a miss until a proof resets the count."""
        for point, silence in sample.items():
            if silence.misses == MISSES // 2:
                silence.midway = self._clock.seconds()
            silence.misses += 1
            self._proofs.challenge(point, self._assignment(point))

    def _is_silent(self, system: str, silence: _Silence) -> bool:
        """Return whether the peer has missed enough challenges to have lost a data point.

        From `midway` on, this also pings the witness until it answers.
        """
        if silence.midway is None:
            return False
        # As for a failure vote, the witness must show that this node's own network still works.
        connected = self._ask_witness(silence.midway) or self._proofs.peer in self._roster.confirmed
        if not connected:
            return False
        lease_rounds = self._lease_wait(system) / self._pause
        return silence.misses >= MISSES + lease_rounds

    def _lease_wait(self, system: str) -> float:
        """Return the seconds for which `wait_for_lease` delays a takeover."""
        addressing = self._view.current.systems[system].addressing
        if addressing is None or not addressing.wait_for_lease:
            return 0.0
        lease = addressing.kernel_lease
        return lease + lateness(lease) + sweep(len(self._yielded))

    def _defer_to_gossip(self) -> None:
        """Let R2 decide again, once the peer is reachable or is known to have released.

        Its mere presence is not enough: if only TCP works, it is soon voted down again.
        """
        if self._peer_is_down:
            return
        for (system, _), watched in self._watched.items():
            for point in list(watched):
                if self._peer_is_reachable(system) or not self._peer_may_claim(point):
                    self._end(watched, point)

    def _peer_is_reachable(self, system: str) -> bool:
        """Return whether the only peer is present, reachable and not leaving."""
        return bool(self._cluster_view.contenders(system))

    def _peer_may_claim(self, point: Point) -> bool:
        """Return whether the peer is present and claims a data point, or its claims are unknown."""
        return bool(self._cluster_view.claims(*point))

    def _end(self, watched: dict[Point, _Silence], point: Point) -> None:
        """Stop yielding a data point, so that the reconciler may acquire it."""
        del watched[point]
        self._yielded.discard(point)
        self._wanted.mark(*point)
