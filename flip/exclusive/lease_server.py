"""The server side of the lease protocol: connects a `Voter` to the network, disk and timers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.exclusive.lease import Point
from flip.exclusive.transport import LeaseTransport
from flip.exclusive.voter import PendingGrant, Voter
from flip.journal.grant_store import Grant
from flip.log import Logger
from flip.timers import Timers
from flip.wire.messages import (
    AllGranted,
    CanGrant,
    GrantAnswer,
    GrantPoll,
    GrantRelease,
    GrantRenewal,
    GrantRequest,
    Numbered,
)

MISMATCH_LOG_INTERVAL = 60.0  # seconds between log lines about one peer's configuration mismatch

_log = Logger()


class LeaseServer:
    """Handles the lease requests of all claimants, including this node.

    :param persist: persists new grants; fires with whether they are durable.
    """

    def __init__(
        self,
        clock: IReactorTime,
        transport: LeaseTransport,
        voter: Voter,
        persist: Callable[[Mapping[Point, Grant]], Deferred[bool]],
    ) -> None:
        self.voter = voter
        self._clock = clock
        self._transport = transport
        self._persist = persist
        self._timers = Timers(clock)
        self._last_allowed: dict[tuple[str, str], float] = {}
        self._polls: dict[
            tuple[str, str], int
        ] = {}  # nonces that await a sync, by owner and system
        transport.answer(GrantPoll, self._polled)
        transport.answer(GrantRequest, self._requested)
        transport.answer(GrantRenewal, self._renewed)
        transport.answer(GrantRelease, self._released)

    def stop(self) -> None:
        """Stop the timer that passes expired grants on to waiting claimants."""
        self._timers.stop()

    def _requested(self, sender: str, request: GrantRequest) -> None:
        if self._refuses(sender, request):
            return
        reply = self.voter.request(sender, request, self._clock.seconds())
        if reply is None:
            return
        self._award(reply.awards)
        self._answer(sender, request.nonce, request.system, reply.granted, reply.refused)
        for owner, points in reply.queries.items():
            self._transport.query(owner, request.system, points)
        self._wait((request.system, datum) for datum, _ in request.points)

    def _renewed(self, sender: str, renewal: GrantRenewal) -> None:
        if self._refuses(sender, renewal):
            return
        same = self.voter.renew(sender, renewal, self._clock.seconds())
        if same is not None:
            self._transport.send(sender, AllGranted(0, 0, renewal.nonce, renewal.system, same))

    def _refuses(self, sender: str, request: GrantRequest | GrantRenewal) -> bool:
        objection = self.voter.objection(request)
        if objection is None or self.voter.prolonged(sender, request, self._clock.seconds()):
            return False
        self._log_mismatch(sender, request.system, objection)
        return True

    def _released(self, sender: str, release: GrantRelease) -> None:
        now = self._clock.seconds()
        self._award(self.voter.release(sender, release.system, release.points, now))

    def _polled(self, sender: str, poll: GrantPoll) -> None:
        """Test the disk with the write that a grant needs. Concurrent polls share that write."""
        if poll.system not in self.voter.systems or self.voter.abstains(self._clock.seconds()):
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
        self._wait()

    def _wait(self, points: Iterable[Point] | None = None) -> None:
        """Schedule the next expiry that a claimant is waiting for, among `points` or all grants."""
        expiry = self.voter.next_expiry(points)
        if expiry is not None:
            self._timers.by(expiry, self._expire)

    def _award(self, awards: Sequence[PendingGrant]) -> None:
        if awards:
            self._persist({award.point: award.grant for award in awards}).addCallback(
                self._kept, awards
            )

    def _kept(self, durable: bool, awards: Sequence[PendingGrant]) -> None:
        wanted = self.voter.settle(awards, self._clock.seconds())
        answers: dict[tuple[str, int, str], list[Numbered]] = {}
        for (system, datum), grant, nonce in wanted if durable else ():
            answers.setdefault((grant.node, nonce, system), []).append((datum, grant.number))
        for (node, nonce, system), granted in answers.items():
            self._answer(node, nonce, system, granted)
        self._wait(award.point for award in awards)  # other claimants may await the new grants

    def _answer(
        self,
        to: str,
        nonce: int,
        system: str,
        granted: Sequence[Numbered],
        refused: Sequence[Numbered] = (),
    ) -> None:
        bare = GrantAnswer(0, 0, nonce, system)
        for some in self._transport.split(granted, bare):
            self._transport.send(to, GrantAnswer(0, 0, nonce, system, some))
        for some in self._transport.split(refused, bare):
            self._transport.send(to, GrantAnswer(0, 0, nonce, system, (), some))

    def _log_mismatch(self, sender: str, system: str, objection: str) -> None:
        now = self._clock.seconds()
        last = self._last_allowed.get((sender, system))
        if last is None or now - last >= MISMATCH_LOG_INTERVAL:
            self._last_allowed[sender, system] = now
            _log.error(
                "{system}: {sender} {objection} than this node; its lease requests are ignored"
                " until both nodes run the same configuration",
                system=system,
                sender=sender,
                objection=objection,
            )
