"""What an operator wants to read: one line per thing that happened to the cluster."""

from __future__ import annotations

from flip.config import Config
from flip.journal.journal import EventDetails, Journal
from flip.journal.store import NOTHING
from flip.log import Logger
from flip.membership.member import OPERATOR, spoken
from flip.membership.roster import Change, State
from flip.membership.service import Membership
from flip.wire.eligibility import EligibilityState, standing
from flip.wire.messages import Record, Status

VOTES_TOLD = 8  # of one member, each in a line; of more only when their number has doubled

_log = Logger()


class MembershipLogger:
    """Turns changes of membership into log lines and journal events."""

    def __init__(self, config: Config, membership: Membership, journal: Journal) -> None:
        self._config = config
        self._membership = membership
        self._journal = journal
        self._in_touch = self._settled = False
        membership.roster.subscribe(self._changed)
        membership.on_touch(self._touch_changed)
        incarnation, all = membership.own.record.incarnation, len(config.servers)
        waits = f"waits until it reaches {config.quorum} of {all} members, itself included"
        self.note("started", f"{config.id} started (incarnation {incarnation}): {waits}")

    def switch(self, config: Config) -> None:
        """Go by another configuration."""
        self._config = config

    def warn(self, kind: str, text: str, about: EventDetails = NOTHING) -> None:
        """Something that an operator will ask about."""
        _log.warn("{text}", text=text)
        self._journal.note_event(kind, text, about)

    def note(self, kind: str, text: str, about: EventDetails = NOTHING) -> None:
        """Something that needs nobody."""
        _log.info("{text}", text=text)
        self._journal.note_event(kind, text, about)

    def _say(self, member: str, kind: str, text: str) -> None:
        """What has become of a member."""
        self.note(kind, text, EventDetails(source=member))

    def _changed(self, change: Change) -> None:
        mine = change.member == self._config.id
        if OPERATOR in change.new_votes and not mine:
            self._report_confirmation(change.member)
        elif change.new_votes and not mine and change.state in (State.PROBABLY_DOWN, State.DOWN):
            self._report_votes(change)
        if change.state is change.state_before:
            self._report_life(change)
        elif change.state is State.LEFT:
            self._say(change.member, "left", f"{change.member} left")
        elif change.state is State.ALIVE and not mine:
            incarnation = change.record.incarnation if change.record else 0
            self._say(
                change.member, "alive", f"{change.member} is alive (incarnation {incarnation})"
            )

    def _report_votes(self, change: Change) -> None:
        votes, before = len(change.votes), len(change.votes - change.new_votes)
        doubtful = change.state is State.PROBABLY_DOWN
        # In a large cluster hundreds vote: a line for each would say nothing more.
        if votes.bit_length() == before.bit_length() and before >= VOTES_TOLD and doubtful:
            return
        voters = spoken(change.votes)
        if len(voters) > 2 * VOTES_TOLD:
            voters[VOTES_TOLD:] = [f"{len(voters) - VOTES_TOLD} others"]
        text = f"{', '.join(voters)} cannot reach it (votes {votes}/{self._config.quorum})"
        if doubtful:
            self._say(change.member, "probably-down", f"{change.member} is probably down: {text}")
        elif change.state_before is not State.DOWN:
            self._say(change.member, "down", f"quorum reached, {change.member} is down: {text}")

    def _report_confirmation(self, member: str) -> None:
        text = f"an operator confirmed that {member} is off: it counts as down until it returns"
        _log.critical("{text}", text=text)
        self._journal.note_event("confirmed-down", text, EventDetails(source=member))

    def _report_life(self, change: Change) -> None:
        before, after = change.record_before, change.record
        if after is None or change.member == self._config.id:
            return
        if before is None:
            self._say(
                change.member, "seen", f"{change.member} is here (incarnation {after.incarnation})"
            )
        elif after.boot != before.boot and after.status != Status.LEFT:
            incarnation = after.incarnation
            self._say(
                change.member,
                "restarted",
                f"{change.member} was restarted (incarnation {incarnation})",
            )
        elif after.status == Status.LEAVING != before.status:
            self._say(change.member, "leaving", f"{change.member} is leaving")
        else:
            self._report_standings(before, after)

    def _report_standings(self, before: Record, after: Record) -> None:
        for system in sorted({*before.ineligible, *after.ineligible}):
            was, word = standing(before, system), standing(after, system)
            # That a check has ended well for the first time is how it should be.
            known = was is not EligibilityState.UNKNOWN or word is not EligibilityState.FIT
            if was is not word and word is not EligibilityState.UNKNOWN and known:
                now, then = word.name.lower(), was.name.lower()
                text = f"{system}: {after.member} is {now} (before: {then})"
                self.note("standing", text, EventDetails(system, source=after.member))

    def _touch_changed(self) -> None:
        membership, quorum_tracker = self._membership, self._membership.quorum_tracker
        needed, all = (
            quorum_tracker.needed(witnessed=quorum_tracker.witnessed(quorum_tracker.epoch)),
            len(self._config.servers),
        )
        if membership.in_touch != self._in_touch:
            self._in_touch = membership.in_touch
            reached = all - len(quorum_tracker.unreachable())
            if self._in_touch:
                self.note("in-touch", f"in touch with a quorum ({needed} of {all} needed)")
            else:
                reaches = f"it reaches {reached} of {all}, itself included, and needs {needed}"
                if reached >= needed:
                    reaches = "it waits for fresh answers"
                elif reached >= quorum_tracker.needed(witnessed=True):
                    reaches += ", as no witness answers"
                text = f"NOT in touch with a quorum: {reaches}; takes nothing over until it is"
                self.warn("out-of-touch", text)
        if membership.settled != self._settled:
            self._settled = membership.settled
            if self._settled:
                self.note("settled", "settled: every member was heard out, acting on the plan")
