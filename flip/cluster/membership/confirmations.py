"""Operator confirmations that members are down (`flip confirm-down`).

A confirmation is a failure vote by the pseudo-voter `member.OPERATOR`. It is a quorum by itself,
and is gossiped and merged like any vote. It applies to one incarnation, so a member that returns is
alive at once.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import ClassVar

from flip.base.log import Logger
from flip.cluster.membership.member import PREVIOUS_RUN, Change, State
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.messages import Update
from flip.config.quorum import OPERATOR
from flip.errors import CannotConfirm
from flip.process.memories import Memory

REPEATS = 3  # times a confirmation is reasserted against second-hand updates about the member

_log = Logger()


@dataclass
class _Confirmation:
    """A confirmation about the run `boot` of a member; None if no record was known."""

    boot: int | None
    repeats: int = REPEATS  # how many more times the vote may be cast again


class ConfirmationsMemory(Memory, frozen=True):
    """The members that are confirmed down.

    :ivar confirmed: the ID of each, its confirmed incarnation, and the fields of `_Confirmation`.
    """

    lasting: ClassVar[bool] = True

    confirmed: tuple[tuple[str, int, int | None, int], ...] = ()


class Confirmations:
    """Casts and reasserts failure votes on behalf of an operator.

    A survivor that has just started knows no incarnation of a dead member, and may learn one later
    from another survivor. That would void the confirmation, so the vote is cast again. A member
    that is in fact alive ends this by contacting this node, by restarting, or by refuting the vote
    more than `REPEATS` times through other peers.
    """

    def __init__(self, roster: Roster, quorum_tracker: QuorumTracker) -> None:
        self._roster = roster
        self._quorum_tracker = quorum_tracker
        self._confirmations: dict[str, _Confirmation] = {}
        roster.subscribe(self._changed)

    def confirm(self, ids: Iterable[str]) -> None:
        """Mark each of the members as down.

        :raises CannotConfirm: a member cannot be confirmed down; nothing was changed.
        """
        ids = tuple(ids)
        for id in ids:
            self._check(id)
        for id in ids:
            member = self._roster[id]
            boot = None if member.record is None else member.record.boot
            self._confirmations[id] = _Confirmation(boot)
            self._roster.accuse(id, member.incarnation, (OPERATOR,))

    def _check(self, id: str) -> None:
        if id not in self._roster:
            peers = ", ".join(self._roster.others) or "none"
            raise CannotConfirm(f"Unknown node {id!r}; the peers are: {peers}.")
        if id == self._roster.me:
            raise CannotConfirm(f"{id} is this node. To take it down, stop its process.")
        reachable = self._quorum_tracker.reachable.get(id)
        if reachable:
            raise CannotConfirm(
                f"{id} still responds to this node. If it was just powered off, wait until its"
                " probes fail, then try again."
            )
        if reachable is None and self._roster.state(id) is not State.LEFT:
            raise CannotConfirm(f"This node has not probed {id} yet. Try again in a moment.")

    def switch(self) -> None:
        """Drop the confirmations of members that are no longer in the roster."""
        self._confirmations = {
            id: confirmation
            for id, confirmation in self._confirmations.items()
            if id in self._roster
        }

    def memory(self) -> ConfirmationsMemory:
        """Return the confirmations, including those that were given to a peer."""
        confirmed = []
        for id in sorted(self._roster.confirmed - {self._roster.me}):
            # One that was given to a peer is that peer's to reassert.
            confirmation = self._confirmations.get(id, _Confirmation(None, repeats=0))
            confirmed.append(
                (id, self._roster[id].accused, confirmation.boot, confirmation.repeats)
            )
        return ConfirmationsMemory(tuple(confirmed))

    def resume(self, memory: ConfirmationsMemory) -> None:
        """Cast the previous run's votes again; a member that has returned since voids them."""
        for id, accused, boot, repeats in memory.confirmed:
            if id in self._roster.others:
                self._confirmations[id] = _Confirmation(boot, repeats)
                self._roster.merge((Update(id, accused=accused, voters=(OPERATOR,)),), PREVIOUS_RUN)

    def _changed(self, change: Change) -> None:
        """Cast a confirmation again if an update has voided it, unless the member has returned."""
        confirmation = self._confirmations.get(change.member)
        record = change.record
        if confirmation is None:
            return
        if OPERATOR in change.votes:  # the confirmation still stands
            if confirmation.boot is None and record is not None:
                confirmation.boot = record.boot
            return
        is_first_hand = change.source == change.member
        restarted = record is not None and confirmation.boot not in (None, record.boot)
        if is_first_hand or restarted or not confirmation.repeats:
            del self._confirmations[change.member]
            _log.info("{member} has returned and is no longer confirmed down", member=change.member)
            return
        if record is not None:
            confirmation.boot = record.boot
        confirmation.repeats -= 1
        # Votes may be ahead of the record, so target the highest known incarnation.
        self._roster.accuse(change.member, self._roster[change.member].incarnation, (OPERATOR,))
