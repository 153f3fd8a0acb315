"""Why data moves: what this node knows of the member that has it no more, or of the new plan.

A member that is down, leaves, or cannot serve is a cause by itself. One that is well lets go only
because the data is divided anew: the cause of that is the last thing that changed a division.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from flip.membership.member import OPERATOR, spoken
from flip.membership.roster import Change, State
from flip.wire.eligibility import EligibilityState, UnhealthyReason, ailment, standing
from flip.wire.messages import Record, Status

RECENT = 30.0  # seconds in which what changed a division may move data
VOTERS_TOLD = 4


class Cause(NamedTuple):
    """Why data moves.

    :ivar reason: a word that stays the same when texts change; docs/operations/monitoring.md has them all.
    :ivar text: the same for people.
    """

    reason: str
    text: str


NOBODY_HAD_IT = Cause("vacant", "nobody had it")
DIVIDED = Cause("division", "the data was divided anew")
ISOLATED = Cause("isolated", "it reaches no quorum")
REANNOUNCED = Cause("reannounced", "another node may have held it in the meantime")
CONFIGURATION = Cause("configuration", "the configuration was changed")
WORDS = {
    EligibilityState.RETURNED: Cause("returned", "{} was away, and waits until it is let in"),
    EligibilityState.DRAINED: Cause("drained", "{} is drained"),
    EligibilityState.FAILING: Cause("failing", "{} could not hold what it was given"),
    EligibilityState.UNFIT: Cause("unfit", "{} is unfit"),
}
AILMENTS = {
    UnhealthyReason.CHECK: Cause("check", "the health check fails on {}"),
    UnhealthyReason.LINK: Cause("link", "a link is down on {}"),
}


class MoveCauses:
    """What may be the cause of a move.

    :param me: this node.
    :param own: why this node must not have data of a system; None: it may.
    """

    def __init__(
        self, me: str, seconds: Callable[[], float], own: Callable[[str], str | None]
    ) -> None:
        self._me = me
        self._seconds = seconds
        self._own = own
        # By system, and under "" for all of them.
        self._latest: dict[str, tuple[float, Cause]] = {}

    def changed(self, cause: Cause, system: str = "") -> None:
        """Data may be divided anew because of this."""
        self._latest[system] = self._seconds(), cause

    def learn(self, change: Change) -> None:
        """A member changed."""
        before, after = change.record_before, change.record
        present, was_present = change.state.present, change.state_before.present
        if was_present and not present:
            self.changed(_absence(change))
        if after is None:
            return
        if _configuration(before) not in (None, _configuration(after)):
            self.changed(CONFIGURATION)
        acts = present and after.status == Status.ACTIVE
        if acts and not (was_present and before is not None and before.status == Status.ACTIVE):
            self.changed(Cause("back", f"{change.member} is back"))
        elif after.status == Status.LEAVING and (before is None or before.status != after.status):
            self.changed(_stopped(change.member))
        if before is not None and (before.ineligible or after.ineligible):
            for system in {*before.ineligible, *after.ineligible}:
                word, was = standing(after, system), standing(before, system)
                if word is EligibilityState.FIT is not was:
                    self.changed(self._recovery(change.member, was), system)
                elif word is not was and word in WORDS:
                    self.changed(self._unfitness(after, system, word), system)

    def of_loss(self, change: Change, system: str) -> Cause:
        """Why a member has data of a system no more, or is about to let go of it."""
        before, after, member = change.record_before, change.record, change.member
        if not change.state.present:
            return _absence(change)
        if after is None:
            return DIVIDED
        if after.status in (Status.LEAVING, Status.LEFT):
            return _stopped(member)
        if before is not None and before.boot != after.boot:
            return Cause("restarted", f"{member} was restarted")
        word = standing(after, system)
        return self._unfitness(after, system, word) if word in WORDS else self.of_plan(system)

    def of_failure(self, change: Change, system: str, before: Cause) -> Cause:
        """Why another one has to take what a member was to take because of `before`."""
        if standing(change.record, system) not in WORDS:
            return before
        cause = self.of_loss(change, system)
        return cause._replace(text=f"{before.text}; then {cause.text}")

    def of_plan(self, system: str) -> Cause:
        """Why the data of a system is divided otherwise than before."""
        known = [self._latest[name] for name in ("", system) if name in self._latest]
        at, cause = max(known, default=(0.0, DIVIDED))
        return cause if self._seconds() - at <= RECENT else DIVIDED

    def of_first(self) -> Cause:
        """Why somebody takes what nobody had."""
        return CONFIGURATION if self.of_plan("") is CONFIGURATION else NOBODY_HAD_IT

    def _unfitness(self, record: Record, system: str, word: EligibilityState) -> Cause:
        member, cause = record.member, WORDS[word]
        if word is EligibilityState.UNFIT:
            cause = AILMENTS.get(ailment(record, system), cause)
        why = self._own(system) if member == self._me else None
        return cause._replace(text=f"{member}: {why}" if why else cause.text.format(member))

    def _recovery(self, member: str, was: EligibilityState) -> Cause:
        if was is EligibilityState.DRAINED:
            return Cause("undrained", f"{member} is drained no more")
        return Cause("fit", f"{member} is fit again")


def _absence(change: Change) -> Cause:
    member = change.member
    if change.state is State.LEFT:
        return _stopped(member)
    if OPERATOR in change.votes:
        return Cause("confirmed-down", f"an operator confirmed that {member} is off")
    voters = spoken(change.votes)
    if len(voters) > VOTERS_TOLD:
        voters[VOTERS_TOLD - 1 :] = [f"{len(voters) - VOTERS_TOLD + 1} others"]
    return Cause("down", f"{member} is down, {' and '.join(voters)} cannot reach it")


def _stopped(member: str) -> Cause:
    return Cause("stopped", f"{member} was stopped")


def _configuration(record: Record | None) -> object:
    return record and (record.config_digest, record.config_version, record.revision)
