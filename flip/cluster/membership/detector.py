"""The failure detector: schedules probes and turns failed probes into failure votes.

It uses SWIM's round-robin probing and indirect probes (Das, Gupta, Motivala, 2002) and Lifeguard's
local health multiplier (arXiv 1707.00788). Votes replace SWIM's suspicion timer: each vote is the
voter's first-hand evidence, and a quorum of votes marks a member down.

The members are probed in rotation, a few per round, and also when there is a reason to suspect one.
A missed probe leads to a vote only if this node had quorum throughout, and other peers answered it
meanwhile (D3). The vote accuses the incarnation that was known when the probe began (D4).
`Membership` drives the `Detector`; rules D1 to D10 and R9 are in docs/internals/design.md.

A *sweep* probes a sample of other peers, to tell a member's failure from this node's own. A cluster
counts as large with more than `SMALL` peers. Replies count only within an epoch; see
`flip.cluster.membership.quorum`.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterable
from typing import Protocol

from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.advice import suspect_firewall
from flip.base.log import Logger
from flip.cluster.membership.dissemination import SMALL
from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.load_shedding import LoadShedding
from flip.cluster.membership.member import Change, State
from flip.cluster.membership.probe import PROMPT, TRIES, Probe, Verdict
from flip.cluster.membership.quorum import QuorumTracker, peers_to_hear
from flip.cluster.membership.restart_grace import RestartGrace
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.rounds import PassiveMonitor, Rotation, RoundTimer
from flip.cluster.membership.triggered_probes import ProbeRateLimiter, Sweep
from flip.cluster.wire.messages import RESTART_GRACE
from flip.config import Config, ConfigSource
from flip.config.quorum import WITNESS

HELPERS = 3  # peers asked to probe a suspect indirectly on each retry
ROUND_TRIPS = 3  # an ack is not overdue before this many times the latest round trip


_log = Logger()


class ProbeTransport(Protocol):
    """The network operations that the detector needs."""

    def ping(self, probe: Probe) -> None:
        """Send one ping with a fresh nonce; a matching ack calls `Probe.answered`."""

    def ping_req(self, probe: Probe, helpers: Iterable[str]) -> None:
        """Ask each helper to ping the probe's target."""

    def forget(self, probe: Probe) -> None:
        """Discard the nonces of a finished probe, so that late replies are ignored."""


class Detector:
    """Probes members, in rotation and on demand, and casts failure votes.

    :param judged: re-evaluates quorum and readiness; called after every round, and after each probe
        whose result may change them.
    :param ask_witness: pings the witnesses, if any are configured.
    :param shifted: called when the rotation continues at a different phase.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: random.Random,
        roster: Roster,
        quorum_tracker: QuorumTracker,
        health: LocalHealth,
        transport: ProbeTransport,
        *,
        config: ConfigSource,
        judged: Callable[[], None],
        ask_witness: Callable[[], None] | None = None,
        shifted: Callable[[], None] = lambda: None,
    ) -> None:
        self._clock = clock
        self._rng = rng
        self._roster = roster
        self._quorum_tracker = quorum_tracker
        self._health = health
        self._transport = transport
        self._config = config
        self._judged = judged
        self._ask_witness = ask_witness
        self._shedding = LoadShedding(clock, roster, quorum_tracker, health)
        self._probes: dict[str, Probe] = {}
        self._rotation = Rotation(rng, roster)
        self._early_vote_at: dict[str, float] = {}  # when `_vote_early` last accused each member
        self._restarted_at: dict[str, float] = {}  # when `_reprobe` last restarted each probe
        # The members that were due in the rotation while their probe had no tries left.
        self._probe_again: set[str] = set()
        self._limiter = ProbeRateLimiter(clock, self._probe)
        self._sweep = Sweep(rng, self._sweep_candidates, self._limiter.add)
        self._rounds = RoundTimer(
            clock, roster, config.current.gossip_interval, self._run_round, shifted
        )
        self._passive = PassiveMonitor(
            clock,
            rng,
            quorum_tracker,
            overdue=self._ping_overdue,
            unanswered=lambda id: self.probe_soon((id,)),
        )
        # One probe follows the exemption, and its verdict is due when the grace period ends.
        self.grace = RestartGrace(
            clock, lambda: max(0.0, RESTART_GRACE - self._timeout), self._grace_changed
        )
        roster.subscribe(self._changed)

    def start(self) -> None:
        """Probe every peer once, then continue in rotation."""
        self._rounds.start()
        self.probe_soon(self._roster.others)

    @property
    def _timeout(self) -> float:
        """The probe timeout in seconds, before the local health multiplier."""
        return self._config.current.ping_timeout

    def switch(self, *, ask_witness: Callable[[], None] | None) -> None:
        """Apply a new configuration, after the roster has; probes of remaining members continue."""
        self._ask_witness = ask_witness
        self._rounds.switch(self._config.current.gossip_interval)
        for id in self._probes.keys() - {member.id for member in self._roster}:
            self._probes[id].stop()
        self._rotation.switch()
        self._passive.switch(self._rounds.predecessor, self._rounds.interval, self._timeout)
        self.probe_soon(
            id for id in self._roster.others if id not in self._quorum_tracker.reachable
        )

    def rest(self, seconds: float) -> None:
        """Suspend probing for `seconds`, then resume the rotation without an initial full round."""
        self._stop_probing()
        self._rounds.restart_in(seconds)

    def stop(self) -> None:
        """Stop the rotation and abort all probes without a verdict."""
        self.grace.stop()
        self._stop_probing()

    def _stop_probing(self) -> None:
        self._rounds.stop()
        self._limiter.stop()
        self._passive.stop()
        for probe in list(self._probes.values()):
            probe.stop()

    def probe_soon(self, members: Iterable[str]) -> None:
        """Probe members outside the rotation, as soon as the rate limit allows."""
        if self._rounds.running:
            self._limiter.add(members)

    def slow_down(self) -> None:
        """Reduce the rate of triggered probes, because this node is overloaded."""
        self._limiter.slow_down()

    def probe_all_again(self) -> None:
        """Abort all probes and probe every peer again, because earlier evidence is stale."""
        for probe in list(self._probes.values()):
            probe.stop()
        self.probe_soon(self._roster.others)

    def probe_unacknowledged(self) -> None:
        """Probe every peer that has not responded in the current epoch.

        A running probe of an unreachable peer is restarted: it cannot lead to a vote (see
        `_missed`), and the local health multiplier may have made it long.
        """
        unacknowledged = self._quorum_tracker.unacknowledged()
        for id in unacknowledged:
            if id in self._probes and self._quorum_tracker.reachable.get(id) is False:
                self._probes[id].stop()
        self.probe_soon(unacknowledged)

    def ping_unreachable(self) -> None:
        """Ping one random peer that is not known to be reachable, regardless of the rotation."""
        if self._shedding.sheds:
            return
        others = self._rotation.members()
        reachable = self._quorum_tracker.reachable
        silent = [id for id in others if not (reachable.get(id) or self._shedding.is_unknown(id))]
        if silent and self._limiter.take():
            id = self._rng.choice(silent)
            running = self._probes.get(id)
            if running is not None:
                running.ping()
            else:
                self._probe(id)

    def heard_from(self, id: str) -> None:
        """Probe a member that was not known to be reachable and has just sent a packet."""
        running = self._probes.get(id)
        if running is not None:
            running.nudge()
        else:
            self.probe_soon((id,))

    def pinged_by(self, id: str, response: int) -> int:
        """Handle a ping; return the challenge for its ack, or 0 for none.

        Only the pings of this node's predecessor matter, and only if every round probes all peers.
        They time this node's rounds, and replace its probes of that peer (see `rounds.py`).

        :param response: the challenge that the ping returns, or 0.
        """
        others = self._roster.others
        rounds = self._rounds
        per_round = self._config.current.ping_per_interval
        round_covers_all = len(others) <= per_round
        if id != rounds.predecessor or not round_covers_all or not rounds.running:
            return 0
        if len(others) > 1:  # a pair has only one exchange per interval
            rounds.stagger()
        if not self._is_calm():
            self._passive.stop()
            return 0
        return self._passive.pinged(id, response, rounds.interval, self._timeout)

    def rounds_began(self) -> float | None:
        """Return `RoundTimer.began`, for timers that want to share its wake-ups."""
        return self._rounds.began

    def monitors(self, id: str) -> bool:
        """Return whether a peer's pings arrive on time, and replace this node's probes of it."""
        return id == self._passive.peer

    def expects_answer(self, id: str) -> bool:
        """Return whether a peer answered its last probe, and has not announced a restart since."""
        return bool(self._quorum_tracker.reachable.get(id)) and id not in self.grace

    def _is_calm(self) -> bool:
        """Return whether this node is ready and healthy, and has no sign of a failed peer."""
        tracker = self._quorum_tracker
        return tracker.ready and not (
            self._health.score or tracker.silent_since or self._roster.absent
        )

    def _run_round(self) -> None:
        count = self._shedding.per_round(self._config.current.ping_per_interval)
        monitored = self._passive.peer if self._is_calm() else None
        for id in self._rotation.next(count):
            if id == monitored:
                continue
            started = self._probe(id, in_rotation=True)
            if not started and id in self._probes and self._probes[id].exhausted:
                self._probe_again.add(id)
        self._judged()

    def _ping_overdue(self, id: str) -> None:
        self._probe(id, in_rotation=True, overdue=True)

    def _probe(self, id: str, *, in_rotation: bool = False, overdue: bool = False) -> bool:
        """Start a probe, unless the member has one or needs none; return whether it started.

        :param overdue: an expected ping from the member has not arrived.
        """
        if id in self._probes or id not in self._roster or self._roster.state(id) is State.LEFT:
            return False
        if id in self.grace:
            self._sweep.ended(id, missed=False)  # a sweep must not wait for this probe
            return False
        probe = Probe(
            self._clock,
            id,
            self._roster[id].incarnation,
            self._timeout * self._health.multiplier,
            ping=self._transport.ping,
            ask_others=self._ask_others,
            doubt=self._start_sweep,
            overdue=self._ack_overdue_after(id, already=overdue),
            alert=in_rotation,
            once=self._shedding.pings_once(id, self._timeout),
        )
        self._probes[id] = probe
        probe.start().addCallback(self._ended, probe).addErrback(_log_failure)
        return True

    def _ack_overdue_after(self, id: str, *, already: bool) -> float:
        """Return the seconds after which a missing ack is worth an extra try, or infinity.

        Every voter needs a probe of its own, so a failover waits for the last of them. If the
        helpers include all other voters, an early indirect probe starts theirs almost at once.

        :param already: an expected ping from the member is overdue.
        """
        tracker = self._quorum_tracker
        possible_helpers = len(self._roster.others) - 1  # all peers but the target
        all_peers_help = 0 < possible_helpers <= HELPERS
        if self._health.score or not all_peers_help:
            return math.inf
        if not tracker.reachable.get(id) or id not in tracker.round_trip:
            return math.inf
        if already:
            return 0.0
        return max(self._timeout / PROMPT, ROUND_TRIPS * tracker.round_trip[id])

    def asked_about(self, id: str) -> None:
        """Probe `id`, which a peer cannot reach, unless it is already unreachable or absent.

        A probe that finds nothing new must not trigger probes on other nodes, or the cluster would
        probe a dead member forever.
        """
        if self._quorum_tracker.reachable.get(id, True) and self._roster.present(id):
            self.probe_soon((id,))

    def _ask_others(self, probe: Probe) -> None:
        """Ask some reachable peers to ping a probe's target, unless that is futile."""
        if self._ask_witness is not None:
            # A vote resulting from this probe needs a witness reply from the probe's second half.
            self._ask_witness()
        if self._shedding.is_unknown(probe.target):
            return  # a peer that could reach it would have gossiped its record
        is_last_try_but_one = probe.tries == TRIES - 1
        if self._shedding.sheds and not is_last_try_but_one:
            return  # the ack is probably queued here, so helpers are asked only once
        if not self._roster.present(probe.target):
            return  # already down by quorum: the member has to respond directly to return
        absent = self._roster.absent
        reachable = self._quorum_tracker.reachable
        helpers = [
            id
            for id in self._roster.others
            if id != probe.target and reachable.get(id) and id not in absent
        ]
        # A helper sends a nack after a sixth of the timeout, too late for the last try.
        if helpers and probe.tries < TRIES:
            probe.nacks_due = True
        # An indirect probe costs five datagrams, so a slow node asks fewer helpers.
        count = max(1, HELPERS - self._health.score)
        self._transport.ping_req(probe, self._rng.sample(helpers, min(count, len(helpers))))

    def _ended(self, verdict: Verdict, probe: Probe) -> None:
        del self._probes[probe.target]
        self._transport.forget(probe)
        if verdict is Verdict.ANSWERED:
            self._health.improve()
        elif verdict is Verdict.MISSED:
            self._missed(probe)
        elif self._rounds.running:  # a probe without a verdict is repeated
            self.probe_soon((probe.target,))
        if probe.target in self._probe_again:
            self._probe_again.discard(probe.target)
            self.probe_soon((probe.target,))
        self._sweep.ended(probe.target, missed=verdict is Verdict.MISSED)
        # An ack cannot change the quorum or the readiness of a node that has both.
        if verdict is not Verdict.ANSWERED or not self._quorum_tracker.ready:
            self._judged()

    def _missed(self, probe: Probe) -> None:
        """Vote against the target of a failed probe, or probe it again, or do neither (D3)."""
        if probe.nacks_due and not probe.helped and self._quorum_tracker.has_quorum:
            # Without quorum, no helper is expected to respond and no vote can be cast.
            self._health.worsen("no peer responded to indirect probe requests")
        # A probe that began without quorum may have failed because of this node's own network.
        had_quorum_throughout = (
            self._quorum_tracker.has_quorum and probe.began >= self._quorum_tracker.quorum_since
        )
        self._log_if_unseen(probe.target)
        self._quorum_tracker.missed(probe.target, probe.began)
        # A witness reply from early in the probe proves nothing: a link shared by the witness and
        # the target may have failed since.
        witnessed = self._quorum_tracker.witnessed(probe.midway)
        if not had_quorum_throughout:
            if self._quorum_tracker.has_quorum:  # so the next probe can lead to a vote
                self.probe_soon((probe.target,))
            return
        vote_must_wait = probe.once or self._shedding.hesitates(probe.target, self._timeout)
        if vote_must_wait:
            if not self._shedding.is_unknown(probe.target):  # that one will ping when it starts
                self.probe_soon((probe.target,))
            return
        if self._others_replied(probe.began, probe.target, witnessed):
            self._vote(probe.target, probe.accused, witnessed)

    def _log_if_unseen(self, id: str) -> None:
        """Log the first failed probe of a peer that this run has not seen; it may start later."""
        if id in self._quorum_tracker.reachable or self._roster[id].record is not None:
            return
        server = self._config.current.servers.get(id)
        if server is None:
            return  # the released constructor takes no servers
        log = _log.debug if len(self._roster.others) > SMALL else _log.info
        log(
            "this node has not seen {peer} since it started; if flip runs there, {cause}",
            peer=id,
            cause=suspect_firewall([server.port]),
        )

    def _others_replied(self, since: float, suspect: str, witnessed: bool) -> bool:
        """Return whether enough other peers have replied to show that this node's network works."""
        needed = peers_to_hear(self._quorum_tracker.needed_to_vote(witnessed=witnessed))
        return self._quorum_tracker.replies_since(since, other_than=suspect) >= needed

    def _vote(self, suspect: str, incarnation: int, witnessed: bool) -> None:
        # Once a quorum has voted, further votes only add traffic.
        if self._roster.present(suspect):
            voters = (self._roster.me, WITNESS) if witnessed else (self._roster.me,)
            self._roster.accuse(suspect, incarnation, voters)

    def _start_sweep(self, probe: Probe) -> None:
        """Probe a sample of other peers, unless the silent one was already unreachable (D1)."""
        if self._quorum_tracker.reachable.get(probe.target, True):
            self._sweep.start(probe.target)

    def _sweep_candidates(self) -> list[str]:
        """Return the members worth sweeping: not seen recently, and not being probed."""
        # A sweep starts after a third of the timeout, so this is about when the silence began.
        recently = self._clock.seconds() - self._timeout / 3
        left = self._roster.left
        last_direct_reply = self._quorum_tracker.last_direct_reply
        return [
            id
            for id in self._roster.others
            if id not in self._probes
            and id not in left
            and last_direct_reply.get(id, -1.0) < recently
        ]

    def _changed(self, change: Change) -> None:
        """React to a peer's restart or leave, to votes against it, and to its refutation."""
        if change.member == self._roster.me:
            return
        self.grace.learn(change)
        if change.state is State.LEFT:
            self._quorum_tracker.member_left(change.member)
            self._sweep.ended(change.member, missed=False)
        accused_by_others = bool(change.new_votes - {self._roster.me})
        has_voted = self._roster.me in change.votes
        if accused_by_others and not has_voted and self._shedding.follows(change.member):
            self._reprobe(change.member)
        if self._quorum_tracker.reachable.get(change.member) is False:
            self._unreachable_member_changed(change)

    def _unreachable_member_changed(self, change: Change) -> None:
        """Probe an unreachable member again if its incarnation has risen."""
        record = change.record
        before = change.record_before
        if record is None:
            return
        if before is not None and record.incarnation <= before.incarnation:
            return
        # A restart is not a refutation, and other peers may well learn of it first.
        is_refutation = before is not None and record.boot == before.boot
        is_second_hand = change.source != change.member
        if is_refutation and is_second_hand:
            self._vote_early(change.member)
        self._reprobe(change.member)

    def _grace_changed(self, id: str) -> None:
        """Abort or start the probe of a member whose restart exemption began or ended."""
        if id in self._probes:
            self._probes[id].stop()  # `_ended` starts another, unless the member is exempt
        else:
            self.probe_soon((id,))

    def _reprobe(self, id: str) -> None:
        """Probe a member that peers suspect, or an unreachable one whose incarnation has risen.

        A running probe of an earlier incarnation is useless and is restarted. That happens at most
        once per duration of the probe, which is longer on a slow node. Otherwise a member that
        keeps raising its incarnation would never get a verdict, and this node never become ready.
        """
        running = self._probes.get(id)
        now = self._clock.seconds()
        if running is None or running.accused == self._roster[id].incarnation:
            self.probe_soon((id,))
        elif now - self._restarted_at.get(id, -math.inf) >= running.duration:
            self._restarted_at[id] = now
            running.stop()  # `_ended` starts the next one

    def _vote_early(self, suspect: str) -> None:
        """Vote without a new probe, so that a delayed datagram cannot revive a dead member.

        First-hand evidence outweighs a second-hand refutation, at most once per member and
        `timeout` (rule D10 of docs/internals/design.md).
        """
        now = self._clock.seconds()
        if now - self._early_vote_at.get(suspect, -self._timeout) < self._timeout:
            return
        recently = now - self._timeout - self._rounds.interval
        witnessed = self._quorum_tracker.witnessed(recently)
        may_vote = self._quorum_tracker.has_quorum and not self._shedding.sheds
        if may_vote and self._others_replied(recently, suspect, witnessed):
            self._early_vote_at[suspect] = now
            self._vote(suspect, self._roster[suspect].incarnation, witnessed)


def _log_failure(failure: Failure) -> None:
    _log.failure("unexpected error at the end of a probe", failure)


def rotation(config: Config) -> float:
    """Return the longest time, in seconds, that a node needs to probe every peer once.

    This is R in docs/internals/failure-detection.md. A member may be first in one round and last in
    the next, 2 (n - 1) - 1 probes later, at `ping_per_interval` probes per round.
    """
    others = len(config.servers) - 1
    per_round = config.ping_per_interval
    rounds = 1 if others <= per_round else math.ceil((2 * others - 1) / per_round)
    return rounds * config.gossip_interval
