"""What one destination has been told, and when it is owed the next report.

This module has no timers and does no I/O. All times are seconds on one monotonic clock.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from flip.base.alarms import AlarmCode, Severity
from flip.cluster.wire.alerts import Mark
from flip.monitoring.alerts.alert_problem import NO_QUORUM, PROMPT, AlertProblem, Key
from flip.monitoring.alerts.last_word import LastWord
from flip.monitoring.alerts.problem_history import RECENT, ProblemHistory

SAME_RECOVERY = 15.0  # problems that disappear within this many seconds end in one report
FORGOTTEN = 900.0  # seconds after its end, from which a problem starts afresh


@dataclass(slots=True)
class ReportDraft:
    """The content of one report, as of `time`.

    :ivar recurring: open problems that are absent at the moment.
    :ivar context: present problems that are listed, but do not count as reported.
    :ivar news: the keys that the destination has not been told of.
    :ivar has_repetition: whether the end of a present problem may be reported late.
    :ivar unserved: the data points of `present` and `context`, the newest outage first.
    :ivar began: the time from which events can concern the problems that the report is about.
    """

    time: float
    present: list[AlertProblem] = field(default_factory=list)
    recurring: list[AlertProblem] = field(default_factory=list)
    ended: list[AlertProblem] = field(default_factory=list)
    context: list[AlertProblem] = field(default_factory=list)
    news: set[Key] = field(default_factory=set)
    has_repetition: bool = False
    unserved: tuple[str, ...] = ()
    began: float = math.inf

    @property
    def is_critical(self) -> bool:
        lasting = (problem for problem in self.context if not problem.next_owners)
        return any(problem.key.is_critical for problem in (*self.present, *lasting))


class AlertLedger:
    """The problems that one destination knows of, or has to learn of."""

    def __init__(self, entries: Iterable[ProblemHistory] = (), named: Iterable[str] = ()) -> None:
        self.last_word = LastWord(named)
        self.entries = {entry.problem.key: entry for entry in entries}

    def observe(
        self,
        found: Iterable[AlertProblem],
        *,
        began: float,
        now: float,
        is_hidden: Callable[[AlertProblem], bool] = lambda problem: False,
    ) -> None:
        """Note all present problems.

        :param began: when the changes since the last call began.
        :param is_hidden: returns whether this node cannot tell if a problem has ended.
        """
        present = {problem.key: problem for problem in found}
        for problem in present.values():
            self._entry(problem, now).appear(problem, began, now)
        self.last_word.observe(present.values(), began)
        for key, entry in list(self.entries.items()):
            if key in present or (entry.is_open and is_hidden(entry.problem)):
                continue
            if entry.is_present:
                entry.disappear(now)
            is_settled = not entry.is_open and entry.owed is None
            if is_settled and (entry.closed is None or now >= entry.closed + FORGOTTEN):
                del self.entries[key]

    def note_failure(self, problem: AlertProblem, now: float) -> None:
        """Note a failure that is to be reported even if it has healed by then."""
        entry = self._entry(problem, now)
        if not entry.is_present and entry.owed is None:
            entry.problem = problem
        entry.seen = now
        entry.began = min(entry.began, now)
        entry.owe(now + PROMPT)

    def hear(self, marks: Mapping[Key, frozenset[Mark]], now: float) -> None:
        """Take over what the peers have reported."""
        was_isolation_owed = self.owes(NO_QUORUM)
        for key, entry in self.entries.items():
            was_told = entry.is_told
            entry.hear(marks.get(key, frozenset()), now)
            if entry.is_told and not was_told:
                self.last_word.named |= {*entry.problem.alarm.data}
            summary = entry.problem.summed_up_by
            is_minor = not entry.is_present or entry.problem.patience is None
            if summary is not None and is_minor and marks.get(summary):
                entry.owed = None
        if was_isolation_owed and not self.owes(NO_QUORUM) and not self.entries[NO_QUORUM].is_open:
            self._drop_side_effects()

    def _drop_side_effects(self) -> None:
        """Let a peer's report that quorum is back stand for what this node had meanwhile."""
        for entry in self.entries.values():
            if not entry.is_present and entry.problem.summed_up_by is not None:
                entry.owed = None

    def peer_delivered(self, marks: Mapping[Key, frozenset[Mark]], now: float) -> None:
        """Note that a peer has just sent a report, which has left it with these marks."""
        told = (entry for key, entry in self.entries.items() if Mark.TOLD in marks.get(key, ()))
        self.last_word.peer_delivered(
            (datum for entry in told for datum in entry.problem.alarm.data), now
        )

    def adopt(self, marks: Mapping[Key, frozenset[Mark]], now: float) -> None:
        """Take over the open problems of peers that cannot store what they have reported."""
        for key, entry in self.entries.items():
            if Mark.TOLD in marks.get(key, ()):
                entry.adopt(now)

    def drop_hearsay(self, delivering: Mapping[str, Severity]) -> None:
        """Leave it to the peers that can deliver to report what they have, or have had.

        :param delivering: those peers, each with the worst present problem that it has reported.
        """
        for key, entry in list(self.entries.items()):
            peer = entry.problem.node
            if not entry.problem.is_hearsay or peer is None or peer not in delivering:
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

    def open_problems(self) -> list[AlertProblem]:
        """Return the problems whose end has yet to be reported."""
        return [entry.problem for entry in self.entries.values() if entry.is_open]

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
            yield entry.reminder_at() + turn
        yield self._next_end() + turn
        yield self.last_word.correction_at() + turn

    def _next_end(self) -> float:
        ending = [entry for entry in self.entries.values() if entry.ends_at() < math.inf]
        critical = [entry for entry in ending if entry.problem.key.is_critical]
        # "Not served" must not stay the last word merely because a warning is damped.
        return min(_joint_end(ending), _joint_end(critical) + SAME_RECOVERY)

    def draft(self, now: float) -> ReportDraft:
        """Return what a report would say now."""
        draft = ReportDraft(now)
        for key, entry in self.entries.items():
            section = _section(draft, entry)
            if section is not None:
                section.append(entry.problem)
                is_omitted = not self.last_word.named.issuperset(entry.problem.alarm.data)
                is_correction = is_omitted and entry.is_present
                if not entry.is_open or is_correction or entry.news_at(turn=0.0) <= now:
                    draft.news.add(key)
            if section is draft.present and entry.damped_until > now:
                draft.has_repetition = True
        _group_failed_deliveries(draft)
        problems = (*draft.present, *draft.context)
        draft.unserved = self.last_word.newest_first(
            datum for problem in problems for datum in problem.alarm.data
        )
        draft.began = self._beginning(draft)
        return draft

    def _beginning(self, draft: ReportDraft) -> float:
        """Return when the news and the ends of a draft began, or else its open problems."""
        open = [problem.key for problem in (*draft.present, *draft.recurring)]
        topics = [*draft.news.intersection(open), *(problem.key for problem in draft.ended)]
        return min((self.entries[key].caused_at for key in topics or open), default=math.inf)

    def delivered(self, draft: ReportDraft) -> None:
        """Note that the destination has accepted a report. The state may have changed since."""
        time = draft.time
        self.last_word.delivered(draft.unserved, time)
        for problem in draft.present:
            entry = self._keep_open(problem, time)
            entry.is_told = entry.since is not None and entry.since <= time
        for problem in draft.recurring:
            entry = self._keep_open(problem, time)
            if problem.key.is_critical and not draft.is_critical and entry.sent is not None:
                entry.sent = time - RECENT  # a mere warning does not stand for a critical relapse
        for problem in draft.ended:
            entry = self._entry(problem, time)
            entry.close(time)
            entry.ended = time
            if entry.seen > time and not entry.is_present:  # it has come and gone again meanwhile
                entry.owe(entry.seen + PROMPT)

    def _keep_open(self, problem: AlertProblem, time: float) -> ProblemHistory:
        entry = self._entry(problem, time)
        entry.open(time)
        entry.reminded = time
        # Peers learn from the marks which outages the latest report names.
        if entry.sent is not None or Mark.TOLD not in entry.marks or problem.alarm.data:
            entry.sent = time
        return entry

    def _entry(self, problem: AlertProblem, now: float) -> ProblemHistory:
        if problem.key not in self.entries:
            self.entries[problem.key] = ProblemHistory(problem, seen=now)
        return self.entries[problem.key]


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
    if any(problem.alarm.code == code for problem in draft.present):
        draft.present += (problem for problem in draft.context if problem.alarm.code == code)
        draft.context = [problem for problem in draft.context if problem.alarm.code != code]


def _section(draft: ReportDraft, entry: ProblemHistory) -> list[AlertProblem] | None:
    """Return the part of a report that lists a problem, if any."""
    if entry.is_present:
        if entry.is_open or entry.owed is not None:
            return draft.present
        if entry.problem.is_hearsay:  # the notice may only be a few seconds out of date
            return None
        return draft.present if entry.problem.is_failure else draft.context
    if entry.owed is None and entry.ends_at() == math.inf:
        return None
    # `HOLD` only groups ends, so a report that is sent anyway need not wait for it.
    return draft.ended if entry.damped_until <= draft.time else draft.recurring
