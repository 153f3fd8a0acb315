"""What one destination has been told, and when it is owed the next report.

A problem is *open* from the first report of it until the report of its end. It ends once it has
been absent for its *hold*, which grows if it keeps coming back. A return within the hold is a
*relapse*. A problem is *owed* once it has become news, and stays so even if it heals.

Peers advertise a `Mark` for what they have reported. That opens a problem here too, so this node
reports its end if the peer does not. Nodes wait for their *turn*, so that only the first one sends.

This module has no timers and does no I/O. All times are seconds on one monotonic clock.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from flip.base.alarms import AlarmCode, Severity, traits_of
from flip.cluster.wire.alerts import Mark
from flip.monitoring.alerts.findings import LASTING, PROMPT, TRANSITION, Finding, Key

HOLD = 15.0  # seconds
# Relapses can cost 12 reports an hour, which leaves little for ends. So two ends are at least
# `RECENT` apart, and the third needs a hold that saves two reports.
FLAPPING_HOLD = 600.0  # seconds
RECENT = 300.0  # seconds for which a report stands for a critical relapse
RECENT_WARNING = 600.0  # the same for a warning
SAME_RECOVERY = 15.0  # problems that disappear within this many seconds end in one report
REJOINING = 5.0  # seconds for a node that was cut off to learn what its peers have reported
END_ADVERTISED = 60.0  # seconds
FORGOTTEN = 900.0  # seconds after its end, from which a problem starts afresh
REMINDER = 86400.0  # seconds


@dataclass(slots=True)
class ProblemHistory:
    """The history of one problem.

    :ivar seen: when it was last present.
    :ivar since: when its present occurrence began; None while it is absent.
    :ivar found: when a survey first had that occurrence, which can be seconds after `since`.
    :ivar ripe: when that occurrence is news; None if it never is.
    :ivar owed: when its first report was or will be due, even if it is absent by then.
    :ivar is_told: whether any node has reported its present occurrence.
    :ivar openings: how often it has opened; from the second time on, relapses count too.
    :ivar sent: when this node last reported it as open; None if only peers have.
    :ivar reminded: when any node is known to have done so.
    :ivar ended: when this node reported its end.
    :ivar closed: when any node last did so.
    :ivar was_cut_off: whether what is owed has lasted without quorum, unknown to the peers.
    :ivar marks: those of the peers, which last changed at `marks_changed`.
    """

    finding: Finding
    seen: float
    since: float | None = None
    ripe: float | None = None
    owed: float | None = None
    is_open: bool = False
    is_told: bool = False
    openings: int = 0
    sent: float | None = None
    reminded: float = 0.0
    ended: float | None = None
    closed: float | None = None
    was_cut_off: bool = False
    marks: frozenset[Mark] = frozenset()
    marks_changed: float = -math.inf
    found: float = -math.inf

    @property
    def is_present(self) -> bool:
        return self.since is not None

    @property
    def damped_until(self) -> float:
        """The time before which no report may say that the problem is over."""
        earlier_ends = self.openings - self.is_open
        if self.closed is None or not earlier_ends:
            return -math.inf
        if earlier_ends == 1:
            return self.closed + RECENT
        return self.seen + FLAPPING_HOLD

    @property
    def recent_until(self) -> float:
        """The time until which this node's last report stands for a relapse."""
        if self.sent is None:
            return -math.inf
        return self.sent + (RECENT if self.finding.key.is_critical else RECENT_WARNING)

    @property
    def is_left_to_peer(self) -> bool:
        """Whether a peer will send the reminders and the end."""
        return self.sent is None and bool(self.marks - {Mark.ENDED})

    def appear(self, finding: Finding, began: float, now: float) -> None:
        """Note that the problem is present; it has been as described since `began` at most."""
        before = self.finding.patience
        if self.since is None:
            self.since = began
            self.found = now
            if self.is_open and self.openings > 1:  # it is back for at least the third time
                self.openings += 1
        if finding.patience is None:
            self.ripe = None
        elif self.ripe is None or before is None:
            self.ripe = began + finding.patience
        elif finding.patience < before:  # not in the past, or all nodes would send at once
            self.ripe = min(self.ripe, began + finding.patience)
        else:
            self.ripe = max(self.ripe, self.since + finding.patience)
        self.finding = finding
        self.seen = now
        if self.ripe is not None and self.ripe <= now:
            self.owe(self.ripe)

    def disappear(self, now: float) -> None:
        has_lasted = self.since is not None and now >= self.since + TRANSITION
        if has_lasted and self.finding.key.is_critical:  # a peer's warning does not stand for it
            self.was_cut_off = self.owed is not None and self.finding.summed_up_by is not None
            self.finding = self.finding._replace(summed_up_by=None)
        self.since = None
        self.ripe = None
        self.is_told = False
        self.seen = now

    def owe(self, time: float) -> None:
        if not self.is_open and self.owed is None:
            self.owed = time

    def open(self, now: float) -> None:
        if not self.is_open:
            self.openings += 1
            self.reminded = now
        self.is_open = True
        self.owed = None
        self.was_cut_off = False
        self.ended = None

    def close(self, now: float) -> None:
        if self.owed is not None:  # one report has had both its beginning and its end
            self.openings += 1
        self.is_open = False
        self.is_told = False
        self.owed = None
        self.was_cut_off = False
        self.sent = None
        self.closed = now

    def hear(self, marks: frozenset[Mark], now: float) -> None:
        """Take over what the peers have reported."""
        has_just_ended = Mark.ENDED in marks - self.marks and Mark.TOLD not in marks
        if marks != self.marks:
            self.marks = marks
            self.marks_changed = now
        if has_just_ended and not self.was_cut_off and (self.is_open or not self.is_present):
            self.close(now)
        if marks - {Mark.ENDED} and (self.is_present or self.owed is not None):
            self.open(now)
        if Mark.TOLD in marks and self.is_present:
            self.is_told = True
        if self.is_left_to_peer and now >= self.reminded + REMINDER:
            self.reminded = now

    def news_at(self, turn: float) -> float:
        """Return when this node must report the problem's beginning or relapse."""
        if self.is_open:
            return self._relapse_at(turn)
        times = [time for time in (self.ripe, self.owed) if time is not None]
        time = min(times, default=math.inf)
        if self.finding.summed_up_by is not None and not self.is_present:
            time = max(time, self.seen + REJOINING)
        return time + turn

    def _relapse_at(self, turn: float) -> float:
        if self.since is None or self.ripe is None or self.is_told or Mark.RECENT in self.marks:
            return math.inf
        time = max(self.ripe, self.since + LASTING, self.marks_changed) + turn
        return max(time, self.recent_until)

    def ends_at(self) -> float:
        """Return when the problem ends, if this node is to report that."""
        is_present_somewhere = self.is_present or Mark.TOLD in self.marks
        if not self.is_open or is_present_somewhere or self.is_left_to_peer:
            return math.inf
        return max(self.seen + HOLD, self.damped_until, self.marks_changed)

    def mark(self, now: float) -> Mark | None:
        """Return what this node advertises of the problem, if anything."""
        if self.sent is None:
            has_just_ended = self.ended is not None and now < self.ended + END_ADVERTISED
            return Mark.ENDED if has_just_ended else None
        if self.is_told:
            return Mark.TOLD
        return Mark.RECENT if now < self.recent_until else Mark.OPEN


@dataclass(slots=True)
class ReportDraft:
    """The content of one report, as of `time`.

    :ivar recurring: open problems that are absent at the moment.
    :ivar context: present problems that are listed, but do not count as reported.
    :ivar news: the keys that the destination has not been told of.
    :ivar has_repetition: whether the end of a present problem may be reported late.
    """

    time: float
    present: list[Finding] = field(default_factory=list)
    recurring: list[Finding] = field(default_factory=list)
    ended: list[Finding] = field(default_factory=list)
    context: list[Finding] = field(default_factory=list)
    news: set[Key] = field(default_factory=set)
    has_repetition: bool = False

    @property
    def is_critical(self) -> bool:
        lasting = (finding for finding in self.context if not finding.next_owners)
        return any(finding.key.is_critical for finding in (*self.present, *lasting))


class AlertLedger:
    """The problems that one destination knows of, or has to learn of."""

    def __init__(self, entries: Iterable[ProblemHistory] = ()) -> None:
        self.entries = {entry.finding.key: entry for entry in entries}

    def observe(
        self,
        found: Iterable[Finding],
        *,
        began: float,
        now: float,
        is_hidden: Callable[[Finding], bool] = lambda finding: False,
    ) -> None:
        """Note all present problems.

        :param began: when the changes since the last call began.
        :param is_hidden: returns whether this node cannot tell if a problem has ended.
        """
        present = {finding.key: finding for finding in found}
        for finding in present.values():
            self._entry(finding, now).appear(finding, began, now)
        for key, entry in list(self.entries.items()):
            if key in present or (entry.is_open and is_hidden(entry.finding)):
                continue
            if entry.is_present:
                entry.disappear(now)
            is_settled = not entry.is_open and entry.owed is None
            if is_settled and (entry.closed is None or now >= entry.closed + FORGOTTEN):
                del self.entries[key]

    def note_failure(self, finding: Finding, now: float) -> None:
        """Note a failure that is to be reported even if it has healed by then."""
        entry = self._entry(finding, now)
        if not entry.is_present and entry.owed is None:
            entry.finding = finding
        entry.seen = now
        entry.owe(now + PROMPT)

    def hear(self, marks: Mapping[Key, frozenset[Mark]], now: float) -> None:
        """Take over what the peers have reported."""
        for key, entry in self.entries.items():
            entry.hear(marks.get(key, frozenset()), now)
            summary = entry.finding.summed_up_by
            if summary is not None and not entry.is_present and marks.get(summary):
                entry.owed = None

    def drop_hearsay(self, delivering: Mapping[str, Severity]) -> None:
        """Leave it to the peers that can deliver to report what they have, or have had.

        :param delivering: those peers, each with the worst present problem that it has reported.
        """
        for key, entry in list(self.entries.items()):
            peer = entry.finding.node
            if not entry.finding.is_hearsay or peer is None or peer not in delivering:
                continue
            entry.owed = None
            if delivering[peer] >= key.severity:  # it may not be over, and the peer reports its end
                del self.entries[key]

    def doubt_critical_reports(self) -> None:
        """Let no report so far stand for a critical problem; its end may have been sent since."""
        for key, entry in self.entries.items():
            if key.is_critical and entry.sent is not None:
                entry.is_told = False
                entry.sent -= RECENT

    def owes(self, key: Key) -> bool:
        """Return whether the first report of a problem is outstanding."""
        return key in self.entries and self.entries[key].owed is not None

    @property
    def has_open_critical_problem(self) -> bool:
        return any(key.is_critical and entry.is_open for key, entry in self.entries.items())

    def next_critical_news(self) -> float:
        """Return when a critical problem is owed from then on, if it is still present."""
        unowed = self._unowed_critical()
        return min((entry.ripe for entry in unowed if entry.ripe is not None), default=math.inf)

    def last_critical_discovery(self) -> float:
        """Return when a critical problem was last found that is present, but not news yet."""
        times = (entry.found for entry in self._unowed_critical() if entry.is_present)
        return max(times, default=-math.inf)

    def _unowed_critical(self) -> Iterator[ProblemHistory]:
        for key, entry in self.entries.items():
            if key.is_critical and not entry.is_open and entry.owed is None:
                yield entry

    def deadlines(self, turn: float) -> Iterator[float]:
        """Yield the times at which a report is due, given the seconds until this node's turn."""
        for entry in self.entries.values():
            yield entry.news_at(turn)
            is_reminded = traits_of(entry.finding.code).is_reminded
            if entry.is_open and is_reminded and not entry.is_left_to_peer:
                yield max(entry.reminded + REMINDER, entry.marks_changed) + turn
        yield self._next_end() + turn

    def _next_end(self) -> float:
        ending = [entry for entry in self.entries.values() if entry.ends_at() < math.inf]
        critical = [entry for entry in ending if entry.finding.key.is_critical]
        # "Not served" must not stay the last word merely because a warning is damped.
        return min(_joint_end(ending), _joint_end(critical) + SAME_RECOVERY)

    def draft(self, now: float) -> ReportDraft:
        """Return what a report would say now."""
        draft = ReportDraft(now)
        for key, entry in self.entries.items():
            section = _section(draft, entry)
            if section is not None:
                section.append(entry.finding)
                if not entry.is_open or entry.news_at(turn=0.0) <= now:
                    draft.news.add(key)
            if section is draft.present and entry.damped_until > now:
                draft.has_repetition = True
        _group_failed_deliveries(draft)
        return draft

    def delivered(self, draft: ReportDraft) -> None:
        """Note that the destination has accepted a report. The state may have changed since."""
        time = draft.time
        for finding in draft.present:
            entry = self._keep_open(finding, time)
            entry.is_told = entry.since is not None and entry.since <= time
        for finding in draft.recurring:
            entry = self._keep_open(finding, time)
            if finding.key.is_critical and not draft.is_critical and entry.sent is not None:
                entry.sent = time - RECENT  # a mere warning does not stand for a critical relapse
        for finding in draft.ended:
            entry = self._entry(finding, time)
            entry.close(time)
            entry.ended = time
            if entry.seen > time and not entry.is_present:  # it has come and gone again meanwhile
                entry.owe(entry.seen + PROMPT)

    def _keep_open(self, finding: Finding, time: float) -> ProblemHistory:
        entry = self._entry(finding, time)
        entry.open(time)
        entry.reminded = time
        if entry.sent is not None or Mark.TOLD not in entry.marks:
            entry.sent = time
        return entry

    def _entry(self, finding: Finding, now: float) -> ProblemHistory:
        if finding.key not in self.entries:
            self.entries[finding.key] = ProblemHistory(finding, seen=now)
        return self.entries[finding.key]


def _joint_end(ending: Sequence[ProblemHistory]) -> float:
    """Return when the first problem ends, along with those that have disappeared with it."""
    if not ending:
        return math.inf
    first = min(ending, key=ProblemHistory.ends_at)
    together = (entry for entry in ending if abs(entry.seen - first.seen) <= SAME_RECOVERY)
    return max(entry.ends_at() for entry in together)


def _group_failed_deliveries(draft: ReportDraft) -> None:
    """Report all nodes that cannot deliver at once; they find a broken destination in turn."""
    code = AlarmCode.ALERT_FAILED
    if any(finding.code == code for finding in draft.present):
        draft.present += (finding for finding in draft.context if finding.code == code)
        draft.context = [finding for finding in draft.context if finding.code != code]


def _section(draft: ReportDraft, entry: ProblemHistory) -> list[Finding] | None:
    """Return the part of a report that lists a problem, if any."""
    if entry.is_present:
        if entry.is_open or entry.owed is not None:
            return draft.present
        if entry.finding.is_hearsay:  # the notice may only be a few seconds out of date
            return None
        return draft.present if entry.finding.is_failure else draft.context
    if entry.owed is None and entry.ends_at() == math.inf:
        return None
    # `HOLD` only groups ends, so a report that is sent anyway need not wait for it.
    return draft.ended if entry.damped_until <= draft.time else draft.recurring
