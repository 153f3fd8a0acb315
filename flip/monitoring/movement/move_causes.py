"""The attribution of a cause to each move of a data point.

If the previous owner is down, leaving or ineligible, that is the cause. A healthy owner releases a
data point only because the placement changed; the cause is then the most recent change that
affected the placement.

A host setting (see `flip.cluster.wire.eligibility`) can make a member ineligible, and then hides
the other causes in its record.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import NamedTuple

from flip.base.abbreviation import few
from flip.base.event_kinds import MoveReason
from flip.cluster.membership.member import NO_CLAIMS, Change, State, describe_votes
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.eligibility import (
    ACQUIRE_PENALTY,
    EligibilityState,
    ExclusionCause,
    changed_systems,
    check_penalty,
    displayed_state,
    exclusion_cause,
    is_excluded_by_setting,
    penalty_changes,
    state_without_setting,
)
from flip.cluster.wire.impairments import lacks_voters, reported
from flip.cluster.wire.messages import Record, Status
from flip.config import ConfigSource
from flip.config.quorum import OPERATOR

RECENT = 30.0  # seconds during which a placement change counts as the cause of a move
_ALL_SYSTEMS = ""  # in place of a system's name
VOTERS_NAMED = 4  # voters that a message lists


class Cause(NamedTuple):
    """The cause of a move.

    :ivar reason: a stable identifier.
    :ivar text: the human-readable description.
    """

    reason: MoveReason
    text: str


VACANT = Cause("vacant", "no previous owner seen since this node started")
RECOMPUTED = Cause("division", "the cause is unknown to this node")
ISOLATED = Cause("isolated", "this node lost quorum")
LAPSED: MoveReason = "lapsed"  # the reason for a lease that this node has lost
_STOPPED: MoveReason = "stopped"  # the reason for a graceful shutdown
REANNOUNCED = Cause("reannounced", "it is still the owner")
CONFIGURATION = Cause("configuration", "the configuration changed")
DISABLED = Cause("disabled", "the system was disabled")
ENABLED = Cause("enabled", "the system was enabled")
# For a member that advertises a state without a cause that this version knows.
STATE_CAUSES = {
    EligibilityState.RETURNED: Cause("returned", "{} rejoined and is waiting for failback"),
    EligibilityState.DRAINED: Cause("drained", "{} is drained"),
    EligibilityState.FAILING: Cause("failing", "{} failed to hold its resources"),
    EligibilityState.UNFIT: Cause("unfit", "{} is unhealthy"),
    EligibilityState.EXCLUDED: Cause("unfit", "{} is not eligible"),
}


class FailbackWaits:
    """The members that wait for failback, each with the peers that served when its wait began.

    A member's record does not say whether an operator ended its wait. With manual failback, a wait
    ends by itself only when none of those peers can go on (`flip.reconciler.candidacy.failback`),
    so any other end is the work of `flip undrain`.
    """

    def __init__(self, roster: Roster, config: ConfigSource) -> None:
        self._roster = roster
        self._config = config
        self._incumbents: dict[tuple[str, str], list[str]] = {}  # by member and system

    def began(self, member: str, system: str) -> None:
        """Record that a member has begun to wait."""
        self._incumbents[member, system] = self._serving(member, system)

    def undrained(self, change: Change, system: str) -> bool:
        """Forget a member's wait, which has just ended; return whether an operator ended it."""
        member = change.member
        before = change.record_before
        after = change.record
        incumbents = self._incumbents.pop((member, system), None)  # None if it began unseen
        configured = self._config.current.systems.get(system)
        if configured is None or not math.isinf(configured.failback):
            return False
        if before is None or after is None or before.boot != after.boot:
            return False
        return any(incumbents is None or id in incumbents for id in self._serving(member, system))

    def _serving(self, member: str, system: str) -> list[str]:
        """Return the eligible peers of a member that have claims, and no higher penalty."""
        roster = self._roster
        member_demotion = _demotion(roster[member].record, system)
        serving = []
        for id in (roster.me, *roster.others):
            if id == member or not roster.present(id):
                continue
            record = roster[id].record
            claims = roster[id].claims or NO_CLAIMS
            if not claims.get(system) or record is None or record.status != Status.ACTIVE:
                continue
            is_fit = state_without_setting(record, system) is EligibilityState.FIT
            if is_fit and _demotion(record, system) <= member_demotion:
                serving.append(id)
        return serving


class MoveCauses:
    """A record of the recent changes that can explain a move.

    :param me: this node's ID.
    :param own: returns why this node is not eligible for a system, or None if it is eligible.
    :param waits: tells `flip undrain` from other ends of a wait for failback.
    :param lease_loss: returns why this node has just lost a lease of a system, or None.
    :param config: gives the lease voters of each system.
    :param departing_voters: returns the voters for whose shutdown a system must stop (E17).
    """

    def __init__(
        self,
        me: str,
        seconds: Callable[[], float],
        own: Callable[[str], str | None],
        waits: FailbackWaits | None = None,
        lease_loss: Callable[[str], str | None] = lambda system: None,
        config: ConfigSource | None = None,
        departing_voters: Callable[[str], Sequence[str]] = lambda system: (),
    ) -> None:
        self._me = me
        self._seconds = seconds
        self._own = own
        self._waits = waits
        self._lease_loss = lease_loss
        self._departing_voters = departing_voters
        self._config = config
        # The latest cause and its time, by system or `_ALL_SYSTEMS`.
        self._latest: dict[str, tuple[float, Cause]] = {}
        # By member and system: the time and cause of a rise in its penalty, until that falls.
        self._demotions: dict[tuple[str, str], tuple[float, Cause]] = {}

    def changed(self, cause: Cause, system: str = _ALL_SYSTEMS) -> None:
        """Record a change that may alter the placement of one system, or by default of all."""
        self._latest[system] = self._seconds(), cause

    def learn(self, change: Change) -> None:
        """Record the causes that follow from a membership change."""
        before = change.record_before
        after = change.record
        if change.state_before.present and not change.state.present:
            self.changed(_absence(change))
        if after is None:
            return
        if before is not None and _configuration(before) != _configuration(after):
            self.changed(CONFIGURATION)
        if _is_active(change.state, after) and not _is_active(change.state_before, before):
            self.changed(Cause("back", f"{change.member} came online"))
        elif after.status == Status.LEAVING and (before is None or before.status != after.status):
            self.changed(_stopped(change.member))
        self._learn_penalties(before, after)
        if before is not None and (before.ineligible or after.ineligible):
            self._learn_eligibility(change, before, after)

    def _learn_eligibility(self, change: Change, before: Record, after: Record) -> None:
        """Record a cause for each system in which a member's eligibility state has changed."""
        for system in changed_systems(before, after):
            state = state_without_setting(after, system)
            was = state_without_setting(before, system)
            if state is was:  # only a harmful host setting can have come or gone
                state = displayed_state(after, system)
                was = displayed_state(before, system)
            if state is was:
                continue
            if state is EligibilityState.FIT:
                self.changed(self._recovery(change, system, was), system)
            elif state in STATE_CAUSES:
                self.changed(self._ineligibility(after, system, state), system)
                if state is EligibilityState.RETURNED and self._waits is not None:
                    self._waits.began(change.member, system)

    def _learn_penalties(self, before: Record | None, after: Record) -> None:
        member = after.member
        for system, old, new in penalty_changes(before, after):
            if new > old:
                is_hook = new - old == ACQUIRE_PENALTY and reported(after).acquire_penalty
                failing = "on_acquire" if is_hook else "health check"
                text = f"a failing {failing} raised the penalty of {member} to {new}"
                cause = Cause("penalty", text)
                self._demotions[member, system] = self._seconds(), cause
            else:
                cause = Cause("penalty", f"the penalty of {member} fell from {old} to {new}")
                self._demotions.pop((member, system), None)
            self.changed(cause, system)

    def of_loss(self, change: Change, system: str) -> Cause:
        """Return why a member has lost, or is about to release, data points of a system."""
        before = change.record_before
        after = change.record
        member = change.member
        if not change.state.present:
            return _absence(change)
        if after is None:
            return RECOMPUTED
        if self._config is not None and self._config.current.is_disabled(system):
            return DISABLED
        if after.status in (Status.LEAVING, Status.LEFT):
            return _stopped(member)
        if before is not None and before.boot != after.boot:
            return restarted(member)
        if member == self._me and (lapse := self._lease_loss(system)):
            return Cause(LAPSED, lapse)
        if voters := self._departing_voters(system):
            text = f"the shutdown of {few(voters)} left no majority of the lease voters"
            return Cause(_STOPPED, text)
        return self._of_handover(before, after, system)

    def _of_handover(self, before: Record | None, after: Record, system: str) -> Cause:
        """Return why a member that keeps running gives up data points of a system."""
        member = after.member
        state = state_without_setting(after, system)
        if state in STATE_CAUSES:
            return self._ineligibility(after, system, state)
        configured = self._config.current.systems.get(system) if self._config else None
        if (
            configured is not None
            and configured.exclusive
            and lacks_voters(after, configured.voters)
        ):
            return Cause(LAPSED, f"{member}: {ExclusionCause.NO_VOTERS.message}")
        latest = self.of_placement(system)
        if is_excluded_by_setting(after, system):
            # A host setting that the member had before counts only if nothing else has changed.
            is_new = not is_excluded_by_setting(before, system)
            if is_new or latest is RECOMPUTED:
                return self._ineligibility(after, system, displayed_state(after, system))
        if latest.reason == "fit":
            # A rise in the member's penalty ends the deferred failback of its peers. They become
            # fit last, but the penalty is the cause.
            return self._recent_demotion(member, system) or latest
        return latest

    def is_demotion(self, cause: Cause) -> bool:
        """Return whether a cause is the rise of a penalty that still applies."""
        return any(cause == demotion for _, demotion in self._demotions.values())

    def _recent_demotion(self, member: str, system: str) -> Cause | None:
        """Return the rise in a member's penalty within the last `RECENT` seconds, if any."""
        if (member, system) not in self._demotions:
            return None
        at, cause = self._demotions[member, system]
        return cause if self._seconds() - at <= RECENT else None

    def of_lone_release(
        self, change: Change, system: str, cause: Cause, missing: Sequence[str]
    ) -> Cause:
        """Return why this node released data points while it had no quorum.

        :param cause: as known when the release began.
        :param missing: the peers that this node does not reach.
        """
        record = change.record
        # The node would have released them with quorum too.
        requested = record is not None and (
            record.status in (Status.LEAVING, Status.LEFT)
            or exclusion_cause(record, system) is ExclusionCause.RESTARTING
        )
        if requested:
            return self.of_loss(change, system)
        if cause.reason == LAPSED:
            return ISOLATED._replace(text=cause.text)
        if missing:
            return ISOLATED._replace(text=f"{ISOLATED.text} (missing: {few(missing)})")
        return ISOLATED

    def of_failure(self, change: Change, system: str, before: Cause) -> Cause:
        """Return the cause of a move, extended if the intended next owner failed.

        :param change: the one in which that member has given up its acquisition.
        :param before: the cause so far.
        """
        failure = self.of_loss(change, system)
        if failure == before and failure.reason == LAPSED:
            return before  # the former owner has stopped asking for a new lease
        text = before.text
        if failure.text not in text:  # or it would grow with each retry
            text += f"; then {failure.text}"
        if displayed_state(change.record, system) in STATE_CAUSES:
            return failure._replace(text=text)
        # These reasons describe the previous owner, so only the text can name the next one.
        died = failure.reason == "restarted" or change.state is State.DOWN
        if died:
            return before._replace(text=text)
        return before

    def of_placement(self, system: str) -> Cause:
        """Return why the placement of a system changed."""
        changes = [self._latest[name] for name in (_ALL_SYSTEMS, system) if name in self._latest]
        at, cause = max(changes, default=(0.0, RECOMPUTED))
        return cause if self._seconds() - at <= RECENT else RECOMPUTED

    def of_first(self) -> Cause:
        """Return why a node acquires a data point that had no previous owner."""
        return CONFIGURATION if self.of_placement(_ALL_SYSTEMS) is CONFIGURATION else VACANT

    def _ineligibility(self, record: Record, system: str, state: EligibilityState) -> Cause:
        """Return the cause that a record gives for `state`, or else the general one.

        A record advertises one `ExclusionCause` per system, or `UNTOLD`. Each imposes a state.
        """
        member = record.member
        exclusion = exclusion_cause(record, system)
        own_reason = self._own(system) if member == self._me else None
        if exclusion is ExclusionCause.SETTING and state_without_setting(record, system) is state:
            exclusion = ExclusionCause.UNTOLD  # the setting hides the cause of this state
        is_told = exclusion is not ExclusionCause.UNTOLD
        if is_told and state in (exclusion.state, EligibilityState.EXCLUDED):
            return Cause(exclusion.reason, f"{member}: {own_reason or exclusion.message}")
        reason, text = STATE_CAUSES[state]
        return Cause(reason, f"{member}: {own_reason}" if own_reason else text.format(member))

    def _recovery(self, change: Change, system: str, was: EligibilityState) -> Cause:
        """Return why a member is eligible again; this also ends the record of its wait."""
        member = change.member
        waits = self._waits if was is EligibilityState.RETURNED else None
        if was is EligibilityState.DRAINED:
            return Cause("undrained", f"{member} was undrained")
        if waits and waits.undrained(change, system):
            return Cause("undrained", f"manual failback to {member}")
        return Cause("fit", f"{member} is eligible again")


def _demotion(record: Record | None, system: str) -> tuple[bool, int]:
    """Return a sort key for how far a member is demoted: by a host setting, then by penalty."""
    return is_excluded_by_setting(record, system), check_penalty(record, system)


def _is_active(state: State, record: Record | None) -> bool:
    return state.present and record is not None and record.status == Status.ACTIVE


def _absence(change: Change) -> Cause:
    member = change.member
    if change.state is State.LEFT:
        return _stopped(member)
    if OPERATOR in change.votes:
        return Cause("confirmed-down", f"an operator confirmed that {member} is down")
    voters = describe_votes(change.votes, most=VOTERS_NAMED, named=VOTERS_NAMED - 1)
    return Cause("down", f"{member} is down ({voters})")


def restarted(member: str) -> Cause:
    """Return the cause for what a member's previous run has left behind."""
    return Cause("restarted", f"{member} restarted after an unclean end of unknown cause")


def _stopped(member: str) -> Cause:
    return Cause(_STOPPED, f"{member} was stopped")


def _configuration(record: Record | None) -> object:
    """Return what identifies the configuration of a record's member; None without a record."""
    if record is None:
        return None
    return record.config_digest, record.config_version, record.revision
