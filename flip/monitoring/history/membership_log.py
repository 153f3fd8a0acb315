"""Log lines and events for changes in membership, quorum and readiness."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from constantly import NamedConstant
from twisted.logger import LogLevel

from flip.base.abbreviation import few
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.plurals import portion
from flip.base.steps import Backlog
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import NOTHING, EventDetails
from flip.cluster.membership.member import PREVIOUS_RUN, Change, State, counted, describe_votes
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    ExclusionCause,
    displayed_standing,
    exclusion_cause,
    penalty_changes,
)
from flip.cluster.wire.messages import RESTART_GRACE, Record, RestartState, Status
from flip.config import ConfigSource
from flip.config.quorum import OPERATOR

SMALL_QUORUM = 8  # the largest quorum for which every vote and every new peer is logged
# The words that messages use for some eligibility states.
LABELS = {"fit": "healthy", "unfit": "unhealthy", "second": "second primary"}
PLANNED_EXCLUSIONS = (
    ExclusionCause.DRAINED,
    ExclusionCause.RESTARTING,
    ExclusionCause.RETURNED,
    ExclusionCause.STOPPING,
)

_log = Logger()


class MembershipLogger:
    """An observer that turns membership changes into log lines and journal events.

    :param is_removed: returns whether this node was removed, so that its peers ignore it.
    :param backlog: for the events that each system gets; without it, all are recorded at once.
    """

    def __init__(
        self,
        config: ConfigSource,
        membership: Membership,
        journal: Journal,
        is_removed: Callable[[], bool] = lambda: False,
        backlog: Backlog | None = None,
    ) -> None:
        self._config = config
        self._membership = membership
        self._journal = journal
        self._backlog = backlog
        self._had_quorum = False  # as last reported
        self._was_ready = False  # as last reported
        self._is_removed = is_removed
        self._is_starting_with_witness = config.current.witness_counts  # until it is first ready
        membership.roster.subscribe(self._changed)
        membership.on_quorum_change(self._quorum_changed)
        active = config.current
        incarnation = membership.own.record.incarnation
        total = len(active.servers)
        waiting = (
            f"waiting for quorum ({portion(active.quorum, total, 'node')}, including this one)"
        )
        if active.witness_counts:
            waiting += ", or half of the nodes and the witness"
        self.note("started", f"{active.id} started (incarnation {incarnation}); {waiting}")
        self._report_unreleased()

    def _report_unreleased(self) -> None:
        """Report the fenced data points that the previous run still had when it ended."""
        for name in self._config.current.fenced_leases:
            data = tuple(
                held.datum
                for held in self._journal.held()
                if held.system == name and held.phase in (Phase.HELD, Phase.RELEASING)
            )
            if data:
                text = (
                    f"{name}: the previous run ended without releasing the fenced {few(data)}. The"
                    " cause is unknown: a reset by the watchdog device, a power failure or a crash;"
                    " see the end of that run's log"
                )
                self.warn("unreleased", text, EventDetails(name, data))

    def warn(self, kind: EventKind, text: str, about: EventDetails = NOTHING) -> None:
        """Log a warning and record it as an event."""
        _log.warn("{text}", text=text)
        self._journal.note_event(kind, text, about)

    def note(self, kind: EventKind, text: str, about: EventDetails = NOTHING) -> None:
        """Log an informational message and record it as an event."""
        _log.info("{text}", text=text)
        self._journal.note_event(kind, text, about)

    def _note_member(
        self,
        member: str,
        kind: EventKind,
        text: str,
        level: NamedConstant = LogLevel.info,
        system: str | None = None,
        *,
        routine: bool = False,
    ) -> None:
        """Log and record an event about a member; the pass that reacts to it writes it to disk."""
        _log.emit(level, "{text}", text=text)
        about = EventDetails(system, source=member, routine=routine)
        self._journal.note_event(kind, text, about, defer=True)

    def _note_system(
        self, member: str, kind: EventKind, text: str, system: str, *, routine: bool = False
    ) -> None:
        """Like `_note_member`, for an event that all systems may get at once."""
        note = partial(self._note_member, member, kind, text, system=system, routine=routine)
        if self._backlog is None:
            note()
        else:
            self._backlog.add(note)

    def _changed(self, change: Change) -> None:
        if change.source == PREVIOUS_RUN:
            return  # that run has reported it
        mine = change.member == self._config.current.id
        if OPERATOR in change.new_votes and not mine:
            self._report_confirmation(change.member)
        elif change.new_votes and not mine and change.state in (State.PROBABLY_DOWN, State.DOWN):
            self._report_votes(change)
        crashed = not mine and is_unannounced_restart(change)
        if crashed:
            self._report_crash(change)
        if change.state is change.state_before:
            if not crashed:
                self._report_record(change)
        elif change.state is State.LEFT:
            self._note_member(
                change.member, "left", f"{change.member} left: graceful shutdown complete"
            )
        elif change.state is State.ALIVE and not mine:
            incarnation = change.record.incarnation if change.record else 0
            self._note_member(
                change.member, "alive", f"{change.member} is alive (incarnation {incarnation})"
            )

    def _report_crash(self, change: Change) -> None:
        incarnation = change.record.incarnation if change.record else 0
        text = (
            f"{change.member} restarted (incarnation {incarnation}), and this node saw no graceful"
            f" shutdown; the cause is unknown, see the log of {change.member}"
        )
        self._note_member(change.member, "restarted", text, LogLevel.warn)

    def _report_votes(self, change: Change) -> None:
        config = self._config.current
        votes = len(counted(change.votes, len(config.servers), config.quorum))
        earlier_votes = len(change.votes - change.new_votes)
        suspected = change.state is State.PROBABLY_DOWN
        # In a large cluster every node votes, and an event costs more than ten votes.
        if suspected and earlier_votes and config.quorum > SMALL_QUORUM:
            return
        # The list is shortened only if that halves it.
        voters = describe_votes(change.votes, most=2 * SMALL_QUORUM, named=SMALL_QUORUM)
        tally = f"failure votes: {votes}, quorum: {config.quorum}"
        text = f"{voters} ({tally})"
        if suspected:
            self._note_member(
                change.member, "probably-down", f"{change.member} is probably down: {text}"
            )
        elif change.state_before is not State.DOWN:
            level = LogLevel.warn
            if change.record is None:
                level = LogLevel.info
                text += "; it may not have started yet"
            elif self._is_removed():
                level = LogLevel.info
                text += "; it ignores this node, which was removed"
            text = f"{change.member} is down: {text}"
            self._note_member(change.member, "down", text, level, routine=level is LogLevel.info)

    def _report_confirmation(self, member: str) -> None:
        text = f"an operator confirmed that {member} is down; this applies until {member} rejoins"
        self.note("confirmed-down", text, EventDetails(source=member))

    def _report_record(self, change: Change) -> None:
        """Report the most significant change in the record of a peer whose state is the same."""
        member = change.member
        before = change.record_before
        after = change.record
        if after is None or member == self._config.current.id:
            return
        if before is None:
            text = f"discovered peer {member} (incarnation {after.incarnation})"
            is_large = self._config.current.quorum > SMALL_QUORUM
            self._note_member(member, "seen", text, LogLevel.debug if is_large else LogLevel.info)
        elif after.boot != before.boot and after.status != Status.LEFT:
            self._note_member(
                member, "restarted", f"{member} restarted (incarnation {after.incarnation})"
            )
        elif after.restart == RestartState.RESTARTING and before.restart != after.restart:
            grace = f"its resources fail over if it is not back within {RESTART_GRACE:.0f} s"
            self._note_member(member, "restarting", f"{member} is restarting; {grace}")
        elif after.status == Status.LEAVING and before.status != after.status:
            self._note_member(member, "leaving", f"{member} is leaving: graceful shutdown started")
        else:
            self._report_eligibility(before, after)

    def _report_eligibility(self, before: Record, after: Record) -> None:
        is_same = (before.ineligible, before.standings) == (after.ineligible, after.standings)
        if is_same and before.roles == after.roles:
            return
        for system in sorted({*before.ineligible, *after.ineligible}):
            was = displayed_standing(before, system)
            state = displayed_standing(after, system)
            # A health check that passes for the first time is the normal case, and is not logged.
            first_pass = (was, state) == ("unknown", "fit")
            if state not in (was, "unknown") and not first_pass:
                now = LABELS.get(state, state)
                then = LABELS.get(was, was)
                text = f"{system}: eligibility of {after.member} changed from {then} to {now}"
                ineligible = after if system in after.ineligible else before
                routine = exclusion_cause(ineligible, system) in PLANNED_EXCLUSIONS
                self._note_system(after.member, "standing", text, system, routine=routine)
        for system, old, new in penalty_changes(before, after):
            text = f"{system}: the penalty of {after.member} changed from {old} to {new}"
            self._note_system(after.member, "penalty", text, system)

    def _quorum_changed(self) -> None:
        membership = self._membership
        quorum_tracker = self._membership.quorum_tracker
        needed = quorum_tracker.needed(witnessed=quorum_tracker.witnessed(quorum_tracker.epoch))
        total = len(self._config.current.servers)
        if membership.has_quorum != self._had_quorum:
            self._had_quorum = membership.has_quorum
            if self._had_quorum:
                self.note(
                    "in-touch", f"quorum established ({portion(needed, total, 'node')} required)"
                )
            else:
                self._report_quorum_loss(needed, total)
        if membership.ready != self._was_ready:
            self._was_ready = membership.ready
            if self._was_ready:
                self._is_starting_with_witness = False
                synced = "all peers have responded, left or timed out"
                self.note("settled", f"ready: {synced}; applying resource placement")

    def _report_quorum_loss(self, needed: int, total: int) -> None:
        """Report what is missing. A loss that only planned work has caused is no incident."""
        membership = self._membership
        missing = membership.quorum_tracker.unreachable()
        reached = total - len(missing)
        if self._is_removed():
            level = LogLevel.info
            reason = "this node was removed from the cluster"
        elif self._is_starting_with_witness and self._config.current.witness is None:
            level = LogLevel.info
            reason = "a node that is joining the cluster does not use its witness"
        elif reached >= needed:
            level = LogLevel.warn
            reason = "waiting for fresh responses from peers"
        else:
            stopped = [id for id in missing if id in membership.roster.left]
            silent = [id for id in missing if id not in membership.roster.left]
            causes = [f"no response from {few(silent)}"] if silent else []
            if reached >= membership.quorum_tracker.needed(witnessed=True):  # one would suffice
                refused = membership.refusals.blocks_witness
                causes.append("a peer refuses this node" if refused else self._silent_witnesses())
            level = LogLevel.critical if causes else LogLevel.info
            if stopped:
                causes.append(f"{few(stopped)} stopped gracefully")
            nodes = portion(reached, total, "node")
            reason = (
                f"{nodes} reachable including this one, {needed} required ({'; '.join(causes)})"
            )
        text = f"quorum lost: {reason}; this node acquires no resources until quorum is restored"
        _log.emit(level, "{text}", text=text)
        self._journal.note_event("out-of-touch", text, EventDetails(routine=level is LogLevel.info))

    def _silent_witnesses(self) -> str:
        witness = self._config.current.witness
        return f"no witness responds at {few(witness.addresses if witness else ())}"


def is_unannounced_restart(change: Change) -> bool:
    """Return whether a new run has replaced one that was neither down nor known to be ending."""
    before = change.record_before
    after = change.record
    if before is None or after is None or before.boot == after.boot:
        return False
    was_ending = before.status == Status.LEAVING or before.restart == RestartState.RESTARTING
    return change.state_before.present and before.status != Status.LEFT and not was_ending
