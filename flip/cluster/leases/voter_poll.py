"""Asks the lease voters, before a handover, whether they could grant a lease to the next owner.

A renewal needs no disk, but a new grant does (E1). An owner that released while most voters' disks
hang would thus end a working service. The poll only postpones a release, so safety does not depend
on it. `flip.cluster.leases.lease_server` answers it.

A *roll call* is the same poll on this node's own behalf, which lasts until a majority answers
(`flip.reconciler.supervision.voter_watch`). All systems with the same voters share one. It tests no
disk, because that would delay the grants of a slow one.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import count

from twisted.internet.interfaces import IReactorTime

from flip.base.observers import call_each
from flip.base.timers import Timers
from flip.cluster.journal.grant_store import STUCK
from flip.cluster.leases.lease import majority
from flip.cluster.leases.transport import LeaseTransport
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.impairments import Voters
from flip.cluster.wire.messages import CanGrant, GrantPoll
from flip.config import System
from flip.process.part import Part

RETRY = 0.2  # seconds after which a silent voter is asked again
VALID = 1.0  # seconds for which a majority's answers allow a release
PATIENCE = 5.0  # seconds after which a poll is overdue
# Seconds for which one voter's answer counts towards a majority: as long as its write may hang
# without an alarm (10 s).
_ANSWER_LIFETIME = STUCK


@dataclass
class _Poll:
    """The open poll of one system's voters.

    :ivar answered: when each voter has answered.
    :ivar wanted: whether `confirm` was called since the last review.
    :ivar overdue: whether it has been open for `PATIENCE` or longer.
    :ivar systems: those that a roll call names in turn, because a voter may not know them all.
    """

    nonce: int
    voters: tuple[str, ...]
    answered: dict[str, float] = field(default_factory=dict)
    wanted: bool = True
    overdue: bool = False
    systems: Sequence[str] = ()

    def silent(self, now: float, seconds: float = _ANSWER_LIFETIME) -> list[str]:
        """Return the voters that have not answered in the last `seconds`."""
        return [
            voter for voter in self.voters if now - self.answered.get(voter, -math.inf) >= seconds
        ]

    def has_majority(self, now: float) -> bool:
        """Return whether a majority has answered recently."""
        return len(self.voters) - len(self.silent(now)) >= majority(len(self.voters))


class VoterPoll(Part):
    """The polls of this node's exclusive systems.

    `confirm` opens a poll, or replaces one whose voters have changed, together with its timers.
    Silent voters are asked every `RETRY`. The poll closes when a majority has answered, and
    `confirm` then returns True for `VALID`. Every `PATIENCE`, it is marked as overdue, or closed if
    nobody has called `confirm` since the last time.

    :param boot: this run's boot ID, which keeps an answer to an earlier run from matching.
    :ivar observers: called with a system's name when a waiting handover must call `confirm` again.
    """

    def __init__(
        self,
        clock: IReactorTime,
        transport: LeaseTransport,
        roster: Roster,
        boot: int,
    ) -> None:
        self.observers: list[Callable[[str], None]] = []
        self._clock = clock
        self._transport = transport
        self._roster = roster
        self._roll_calls: dict[Voters, _Poll] = {}
        self._nonces = count(boot // 2)  # halved, so that counting up stays within 64 bits
        self._polls: dict[str, _Poll] = {}  # by system
        self._valid_until: dict[str, float] = {}  # by system: until when `confirm` returns True
        self._timers = Timers(clock)
        transport.answer(CanGrant, self._answered)

    def confirm(self, system: System) -> bool:
        """Return whether a majority has just answered. If not, ask, and notify the observers."""
        name = system.name
        if self._clock.seconds() < self._valid_until.get(name, -math.inf):
            return True
        if name not in self._polls or self._polls[name].voters != system.voters:
            self._polls[name] = _Poll(next(self._nonces), system.voters)
            self._timers.start(0, self._ask, name)
            self._timers.start(PATIENCE, self._review, name)
        self._polls[name].wanted = True
        return False

    def overdue_voters(self, system: str) -> list[str]:
        """Return the voters for which a handover has been waiting for too long."""
        poll = self._polls.get(system)
        if poll is None or not poll.overdue:
            return []
        return poll.silent(self._clock.seconds())

    def start_roll_call(self, voters: Voters, systems: Sequence[str]) -> None:
        """Ask the voters of these systems until a majority has answered."""
        if voters not in self._roll_calls:
            self._roll_calls[voters] = _Poll(next(self._nonces), voters)
            self._timers.start(0, self._repeat_roll_call, voters)
        roll_call = self._roll_calls[voters]
        if set(roll_call.systems) != set(systems):
            roll_call.systems = systems

    def unanswered(self, voters: Voters) -> list[str]:
        """Return the voters for which a roll call is waiting; none if it has ended."""
        roll_call = self._roll_calls.get(voters)
        return [] if roll_call is None else roll_call.silent(self._clock.seconds())

    def end_roll_call(self, voters: Voters) -> None:
        """End a roll call, if it is open."""
        self._roll_calls.pop(voters, None)
        self._timers.cancel(self._repeat_roll_call, voters)

    def stop(self) -> None:
        """Stop asking."""
        self._timers.stop()
        self._polls.clear()

    def _ask(self, system: str) -> None:
        self._timers.start(RETRY, self._ask, system)
        self._ask_silent(self._polls[system], system)

    def _repeat_roll_call(self, voters: Voters) -> None:
        self._timers.start(RETRY, self._repeat_roll_call, voters)
        roll_call = self._roll_calls[voters]
        system, *others = roll_call.systems
        roll_call.systems = [*others, system]
        self._ask_silent(roll_call, system, is_roll_call=True)

    def _ask_silent(self, poll: _Poll, system: str, *, is_roll_call: bool = False) -> None:
        # Ask again well before an answer is too old.
        for voter in poll.silent(self._clock.seconds(), _ANSWER_LIFETIME / 2):
            if voter in self._roster:
                request = GrantPoll(0, 0, poll.nonce, system, skip_sync=is_roll_call)
                self._transport.send(voter, request)

    def _answered(self, sender: str, answer: CanGrant) -> None:
        self._count(sender, answer.system, answer.nonce)

    def _count(self, voter: str, system: str, nonce: int) -> None:
        """Count a voter's answer, and close its poll once a majority has answered recently."""
        now = self._clock.seconds()
        for roll_call in list(self._roll_calls.values()):
            if roll_call.nonce == nonce:
                roll_call.answered[voter] = now
                if roll_call.has_majority(now):
                    self.end_roll_call(roll_call.voters)
        poll = self._polls.get(system)
        if poll is None or poll.nonce != nonce:
            return
        poll.answered[voter] = now
        if poll.has_majority(now):
            self._valid_until[system] = now + VALID
            self._close(system)
            call_each(self.observers, system)

    def _review(self, system: str) -> None:
        """Mark a poll as overdue, or end it if no handover waits, as after `flip undrain`.

        The observers make a waiting handover call `confirm`, which sets `wanted` again.
        """
        poll = self._polls[system]
        if poll.wanted:
            poll.wanted = False
            poll.overdue = True
            self._timers.start(PATIENCE, self._review, system)
        else:
            self._close(system)
        call_each(self.observers, system)

    def _close(self, system: str) -> None:
        del self._polls[system]
        self._timers.cancel(self._ask, system)
        self._timers.cancel(self._review, system)
