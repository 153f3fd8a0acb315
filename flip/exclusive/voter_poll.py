"""Asks the lease voters, before a handover, whether they could grant a lease to the next owner.

A renewal needs no disk, but a new grant does (E1). An owner that released while most voters' disks
hang would thus end a working service. The poll only postpones a release, so safety does not depend
on it. `flip.exclusive.lease_server` answers it.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count

from twisted.internet.interfaces import IReactorTime

from flip.config import System
from flip.exclusive.lease import majority
from flip.exclusive.transport import LeaseTransport
from flip.journal.grant_store import STUCK
from flip.membership.roster import Roster
from flip.observers import call_each
from flip.timers import Timers
from flip.wire.messages import GRANT_POLLS, CanGrant, GrantPoll

RETRY = 0.1  # seconds after which a silent voter is asked again
VALID = 1.0  # seconds for which a majority's answers allow a release


@dataclass
class _Round:
    """One poll of a system's voters. It is given up at `deadline`, because its answers age."""

    nonce: int
    voters: tuple[str, ...]
    deadline: float
    answered: set[str] = field(default_factory=set)


class VoterPoll:
    """The polls of this node's exclusive systems.

    :param boot: this run's boot ID, which keeps an answer to an earlier run from matching.
    :ivar observers: called with a system's name when its poll has succeeded or was given up.
    """

    def __init__(
        self, clock: IReactorTime, transport: LeaseTransport, roster: Roster, boot: int
    ) -> None:
        self.observers: list[Callable[[str], None]] = []
        self._clock = clock
        self._transport = transport
        self._roster = roster
        self._nonces = count(boot // 2)
        self._rounds: dict[str, _Round] = {}
        self._valid_until: dict[str, float] = {}
        self._timers = Timers(clock)
        transport.answer(CanGrant, self._answered)

    def confirm(self, system: System) -> bool:
        """Return whether a majority has just answered. If not, ask, and notify the observers."""
        now = self._clock.seconds()
        if now < self._valid_until.get(system.name, -math.inf):
            return True
        running = self._rounds.get(system.name)
        if running is None or running.voters != system.voters:
            self._rounds[system.name] = _Round(next(self._nonces), system.voters, now + STUCK)
            self._timers.start(0, self._ask, system.name)
        return False

    def stop(self) -> None:
        """Stop asking."""
        self._timers.stop()
        self._rounds.clear()

    def _ask(self, system: str) -> None:
        running = self._rounds[system]
        if self._clock.seconds() >= running.deadline:
            self._end(system)
            return
        self._timers.start(RETRY, self._ask, system)
        for voter in running.voters:
            if voter in running.answered or voter not in self._roster:
                continue
            if voter == self._roster.me or self._roster[voter].features & GRANT_POLLS:
                self._transport.send(voter, GrantPoll(0, 0, running.nonce, system))
            elif self._roster.present(voter):  # an older version, which cannot be asked
                self._count(voter, system, running.nonce)

    def _answered(self, sender: str, answer: CanGrant) -> None:
        self._count(sender, answer.system, answer.nonce)

    def _count(self, voter: str, system: str, nonce: int) -> None:
        running = self._rounds.get(system)
        if running is None or running.nonce != nonce:
            return
        running.answered.add(voter)
        if len(running.answered) >= majority(len(running.voters)):
            self._valid_until[system] = self._clock.seconds() + VALID
            self._end(system)

    def _end(self, system: str) -> None:
        del self._rounds[system]
        self._timers.cancel(self._ask, system)
        call_each(self.observers, system)
