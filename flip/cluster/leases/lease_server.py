"""The server side of the lease protocol: connects a `Voter` to the network, disk and timers.

A new grant is sent only after it is on disk (E1 in docs/internals/leases.md); renewals and refusals
are sent at once. Messages are built with 0 for the incarnation and the digest, which the transport
fills in.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.points import Point
from flip.base.throttle import Throttle
from flip.base.timers import Timers
from flip.cluster.journal.grant_store import Grant
from flip.cluster.leases.hold_down import VoterHoldDown
from flip.cluster.leases.outgoing import OutgoingMemory
from flip.cluster.leases.transport import LeaseTransport
from flip.cluster.leases.voter import PendingGrant, Voter
from flip.cluster.wire.messages import (
    AllGranted,
    CanGrant,
    GrantAnswer,
    GrantPoll,
    GrantRelease,
    GrantRenewal,
    GrantRequest,
    Numbered,
)
from flip.config import Config
from flip.process.memories import RememberingObjects
from flip.process.part import Part

MISMATCH_LOG_INTERVAL = 60.0  # seconds between log lines about one peer's configuration mismatch

_log = Logger()


class LeaseServer(Part):
    """Handles the lease requests of all claimants, including this node.

    :param persist: persists new grants; fires with whether they are durable.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        transport: LeaseTransport,
        voter: Voter,
        hold_down: VoterHoldDown,
        persist: Callable[[Mapping[Point, Grant]], Deferred[bool]],
    ) -> None:
        self.voter = voter
        self._config = config
        self._hold_down = hold_down
        self._clock = clock
        self._transport = transport
        self._persist = persist
        self._timers = Timers(clock)
        self._mismatch_throttle = Throttle(clock.seconds, MISMATCH_LOG_INTERVAL)
        # By owner and system: the nonces of the polls that wait for the disk.
        self._polls: dict[tuple[str, str], int] = {}
        transport.answer(GrantPoll, self._polled)
        transport.answer(GrantRequest, self._requested)
        transport.answer(GrantRenewal, self._renewed)
        transport.answer(GrantRelease, self._released)

    def start(self) -> None:
        """Apply the resumed claims and the hold-down, which may have resumed too."""
        self.switch(self._config)

    def switch(self, config: Config) -> None:
        """Apply a new configuration, after the hold-down has."""
        self._config = config
        self.voter.switch(config, config.ping_timeout, self._hold_down.until)

    def stop(self) -> None:
        """Stop the timer that passes expired grants on to waiting claimants."""
        self._timers.stop()

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"outgoing claims": self}

    def memory(self) -> OutgoingMemory:
        """Return what the voter of the next run needs beside the stored grants."""
        return self.voter.memory(self._clock.seconds())

    def resume(self, memory: OutgoingMemory) -> None:
        """Give the voter the memory of the previous run."""
        self.voter.resume(memory, self._clock.seconds())

    def _requested(self, sender: str, request: GrantRequest) -> None:
        if self._ignores(sender, request):
            return
        reply = self.voter.request(sender, request, self._clock.seconds())
        if reply is None:  # this node abstains, or does not vote on this sender's claims
            return
        self._award(reply.awards)
        self._answer(sender, request.nonce, request.system, reply.granted, reply.refused)
        for owner, points in reply.queries.items():
            self._transport.query(owner, request.system, points)
        self._schedule_expiry((request.system, datum) for datum, _ in request.points)

    def _renewed(self, sender: str, renewal: GrantRenewal) -> None:
        if self._ignores(sender, renewal):
            return
        hash_matches = self.voter.renew(sender, renewal, self._clock.seconds())
        if hash_matches is not None:  # None means that the renewal is ignored
            self._transport.send(
                sender, AllGranted(0, 0, renewal.nonce, renewal.system, hash_matches)
            )

    def _ignores(self, sender: str, request: GrantRequest | GrantRenewal) -> bool:
        """Return whether a request is ignored for a configuration mismatch, and log it if so.

        One that renews a fenced claim which a change has ended is exempt, because the holder's
        host is reset if that lease ends before the release does (E13).
        """
        objection = self.voter.objection(request)
        if objection is None or self.voter.prolonged(sender, request, self._clock.seconds()):
            return False
        self._log_mismatch(sender, request.system, objection)
        return True

    def _released(self, sender: str, release: GrantRelease) -> None:
        now = self._clock.seconds()
        self._award(self.voter.release(sender, release.system, release.points, now))

    def _polled(self, sender: str, poll: GrantPoll) -> None:
        """Tell an owner, before its handover, whether this voter could grant a new lease.

        An empty write tests the disk, and concurrent polls share it. Silence means no.
        """
        if poll.system not in self.voter.systems or self.voter.abstains(self._clock.seconds()):
            return
        if poll.skip_sync:
            self._transport.send(sender, CanGrant(0, 0, poll.nonce, poll.system))
            return
        is_syncing = bool(self._polls)
        self._polls[sender, poll.system] = poll.nonce
        if not is_syncing:
            self._persist({}).addCallback(self._answer_polls)

    def _answer_polls(self, durable: bool) -> None:
        polls = self._polls
        self._polls = {}
        if durable:
            for (owner, system), nonce in polls.items():
                self._transport.send(owner, CanGrant(0, 0, nonce, system))

    def _expire(self) -> None:
        self._award(self.voter.expire(self._clock.seconds()))
        self._schedule_expiry()

    def _schedule_expiry(self, points: Iterable[Point] | None = None) -> None:
        """Schedule the next expiry that a claimant is waiting for, among `points` or all grants."""
        expiry = self.voter.next_expiry(points)
        if expiry is not None:
            self._timers.by(expiry, self._expire)

    def _award(self, awards: Sequence[PendingGrant]) -> None:
        """Write new grants to the disk; `_kept` sends them afterwards."""
        if awards:
            self._persist({award.point: award.grant for award in awards}).addCallback(
                self._kept, awards
            )

    def _kept(self, durable: bool, awards: Sequence[PendingGrant]) -> None:
        """Complete new grants after their write, and send them if they are on disk.

        A failed write may still have reached the disk, so its grants are kept too, but not sent.
        """
        current = self.voter.settle(awards, self._clock.seconds())
        if durable:
            self._send_grants(current)
        self._schedule_expiry(award.point for award in awards)  # claimants may wait for these

    def _send_grants(self, awards: Sequence[PendingGrant]) -> None:
        """Send new grants, grouped by the request that they answer."""
        answers: dict[tuple[str, int, str], list[Numbered]] = {}
        for (system, datum), grant, nonce in awards:
            answers.setdefault((grant.node, nonce, system), []).append((datum, grant.number))
        for (node, nonce, system), granted in answers.items():
            self._answer(node, nonce, system, granted)

    def _answer(
        self,
        to: str,
        nonce: int,
        system: str,
        granted: Sequence[Numbered],
        refused: Sequence[Numbered] = (),
    ) -> None:
        empty_answer = GrantAnswer(0, 0, nonce, system)
        for chunk in self._transport.split(granted, empty_answer):
            self._transport.send(to, GrantAnswer(0, 0, nonce, system, granted=chunk))
        for chunk in self._transport.split(refused, empty_answer):
            self._transport.send(to, GrantAnswer(0, 0, nonce, system, refused=chunk))

    def _log_mismatch(self, sender: str, system: str, objection: str) -> None:
        topic = sender, system
        # Nodes differ for a moment during every change of the voters or the lease.
        persists = self._mismatch_throttle.elapsed(topic) < 2 * MISMATCH_LOG_INTERVAL
        if self._mismatch_throttle.allows(topic):
            log = _log.error if persists else _log.info
            log(
                "{system}: {sender} {objection} than this node; its lease requests are ignored"
                " until both nodes run the same configuration",
                system=system,
                sender=sender,
                objection=objection,
            )
