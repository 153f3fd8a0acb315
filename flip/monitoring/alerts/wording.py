"""Writes a report: whether clients are served, what is wrong, and what to do."""

from __future__ import annotations

import re
import time
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from flip.base.abbreviation import LISTED, few
from flip.base.alarms import AlarmCode, Severity
from flip.base.escaping import escape_line
from flip.base.raised_alarm import with_remedy
from flip.monitoring.alerts.alert_problem import DOUBTS, AlertProblem
from flip.monitoring.alerts.ledger import ReportDraft
from flip.monitoring.alerts.problem_history import FLAPPING_HOLD
from flip.monitoring.alerts.report import (
    Report,
    ReportedEvent,
    ReportedProblem,
    ReportSeverity,
    Served,
)
from flip.monitoring.alerts.situation import ClusterSituation, ClusterState

NAMED = 3  # nodes or data points in a subject
LONGEST_SUBJECT = 200  # characters
LONGEST_LINE = 600  # characters
EVENTS = 10
EVENT_AGE = 900.0  # seconds
SHOWN_EVENTS = frozenset(
    {
        *("taken", "unserved", "down", "alive", "restarted", "left", "confirmed-down"),
        *("started", "in-touch", "out-of-touch", "reloaded", "disabled", "enabled"),
        *("unfit", "demoted", "fit", "failed", "drift", "link", "lapsed"),
        *("paused", "resumed", "drained", "undrained"),
    }
)
SEVERITY_NAMES: Mapping[Severity, ReportSeverity] = {
    Severity.OK: "ok",
    Severity.WARNING: "warning",
    Severity.CRITICAL: "critical",
}

_THIS_NODE = re.compile(r"\b[Tt]his (?:node|host|one)\b")


def compose(
    draft: ReportDraft,
    situation: ClusterSituation,
    earlier_error: str | None = None,
    *,
    is_test: bool = False,
) -> Report:
    """Return the report for a draft.

    :param earlier_error: why the last attempt to deliver to its destination failed, if it did.
    :param is_test: for ``flip test-notify``, whose report pages nobody and hides no problem.
    """
    me = situation.cluster.me
    present = sorted(draft.present, key=lambda problem: _urgency(problem, draft))
    problems = [*present, *sorted(draft.context, key=lambda problem: _urgency(problem, draft))]
    severity = _severity(draft)
    elsewhere = {id: worst for id, worst in situation.troubled.items() if worst > severity}
    severity = max([severity, *elsewhere.values()])
    unserved = draft.unserved
    owners = situation.cluster.owners
    served = _served(problems, situation.cluster)
    if served == "yes" and Severity.CRITICAL in elsewhere.values():
        served = "unknown"  # only a paused owner knows that its service is down
    events = _events(draft, situation)
    cause = _cause(draft, me) or f"alerts from {me} are delivered again"
    if elsewhere:
        cause += f"; see also the reports of {few(sorted(elsewhere), NAMED)}"
    clients = _outages(problems, unserved, served, me) if unserved else _clients(served, owners, me)
    if served == "yes" and not situation.cluster.paused.isdisjoint(owners):
        clients += " (not verified, because of a pause)"
        served = "unknown"
    if next_owners := _next_owners(draft):
        clients += f" YET, but starting on {few(next_owners, NAMED)}"
    subject = f"{severity.name}: {clients}; {cause}"
    if is_test:
        subject = f"TEST: {clients}; test alert from {me}"
    heading = "Problems" if severity > Severity.OK else "No cause for an alert so far"
    remaining = (f"a problem that {id} has reported is still open" for id in elsewhere)
    lines = [
        *_section("Owners", (f"{id}: {few(data)}" for id, data in owners.items())),
        *_section(heading, [*(_line(problem, me) for problem in problems), *remaining]),
        *_section("Recurring, but absent now", (_line(past, me) for past in draft.recurring)),
        *_section("Over", (_summary(problem, me) for problem in draft.ended)),
        *_section("Recent events", (f"{_clock(event.time)} {event.text}" for event in events)),
        *_footer(draft, situation, earlier_error),
    ]
    return Report(
        node=me,
        time=situation.time,
        incident=f"{situation.incident}-test" if is_test else situation.incident,
        severity="test" if is_test else SEVERITY_NAMES[severity],
        served=served,
        subject=_one_line(subject, LONGEST_SUBJECT),
        body="".join(f"{_one_line(line, LONGEST_LINE)}\n" for line in lines),
        unserved=unserved,
        problems=tuple(_fields(problem, me) for problem in (*problems, *draft.recurring)),
        ended=tuple(_fields(problem, me) for problem in draft.ended),
        owners=owners,
        events=events,
    )


def _severity(draft: ReportDraft) -> Severity:
    if draft.is_critical:
        return Severity.CRITICAL
    return Severity.WARNING if draft.present or draft.recurring else Severity.OK


def _next_owners(draft: ReportDraft) -> list[str]:
    """Return the nodes that are taking over, if nothing but their failover is critical."""
    if draft.is_critical:
        return []
    return sorted({id for problem in draft.context for id in problem.next_owners})


def _urgency(problem: AlertProblem, draft: ReportDraft) -> tuple[int, ...]:
    """Return a sort key that puts critical problems first, then news, and then causes."""
    key = problem.key
    rank = key.code.traits.alert_rank
    return not key.is_critical, key not in draft.news, rank, problem.patience is None


def _cause(draft: ReportDraft, me: str) -> str | None:
    """Return the part of the subject that names what has happened, if anything has."""

    def first(problems: Sequence[AlertProblem]) -> str:
        worst = min(problems, key=lambda problem: _urgency(problem, draft))
        text = _summary(worst, me).partition("; ")[0]
        down = [problem for problem in problems if problem.alarm.code == AlarmCode.NODE_DOWN]
        return f"{_summary(down[0], me)}; {text}" if down and worst.key.is_critical else text

    sections = {"": draft.present, "recurring: ": draft.recurring, "recovered from: ": draft.ended}
    news = {
        label: [problem for problem in problems if problem.key in draft.news]
        for label, problems in sections.items()
    }
    for label, problems in news.items():
        if any(problem.key.is_critical for problem in problems):
            return label + first(problems)
    resolved = [problem for problem in draft.ended if problem.key not in draft.news]
    if resolved and not news[""]:
        return f"{'partly ' if draft.is_critical else ''}resolved: {first(resolved)}"
    for label, problems in news.items():
        if problems:
            return label + first(problems)
    if draft.present or draft.recurring:
        return f"still open: {first(draft.present or draft.recurring)}"
    return None


def _served(problems: Sequence[AlertProblem], cluster: ClusterState) -> Served:
    if any(_is_certain_outage(problem) for problem in problems):
        return "unknown" if cluster.is_cut_off else "no"
    alarms = (problem.alarm for problem in problems)
    has_doubts = any(alarm.data or alarm.code.traits.doubts_service for alarm in alarms)
    has_gaps = any(system["unserved"] for system in cluster.data.values())
    return "unknown" if has_doubts or has_gaps or cluster.is_cut_off or not cluster.data else "yes"


def _is_certain_outage(problem: AlertProblem) -> bool:
    is_outage = bool(problem.alarm.data) and problem.key.is_outage
    return is_outage and problem.alarm.code not in DOUBTS


def _outages(
    problems: Sequence[AlertProblem], unserved: Sequence[str], served: Served, me: str
) -> str:
    """Return the part of the subject that names the data points of outages."""
    verdicts: dict[str, str] = {}
    for problem in problems:
        if _is_certain_outage(problem):
            verdict = "NOT SERVED" if served == "no" else f"MAY NOT BE SERVED ({me} cannot tell)"
            verdicts |= dict.fromkeys(problem.alarm.data, verdict)
        elif problem.key.is_repeated_outage:
            verdicts = dict.fromkeys(problem.alarm.data, "REPEATEDLY NOT SERVED") | verdicts
        else:
            verdicts |= dict.fromkeys(problem.alarm.data, "MAY NOT BE SERVED")
    groups = defaultdict[str, list[str]](list)
    for datum in unserved:
        groups[verdicts[datum]].append(datum)
    return ", ".join(f"{few(data, NAMED)} {verdict}" for verdict, data in groups.items())


def _clients(served: Served, owners: Mapping[str, Sequence[str]], me: str) -> str:
    held = few(list(dict.fromkeys(datum for data in owners.values() for datum in data)), NAMED)
    nodes = few(list(owners), NAMED)
    if served == "yes":
        return f"{held} served by {nodes}" if owners else "no unplanned outage"
    doubt = f"clients MAY NOT BE SERVED ({me} cannot tell)"
    return f"{held} held by {nodes}, but {doubt}" if owners else doubt


def _events(draft: ReportDraft, situation: ClusterSituation) -> tuple[ReportedEvent, ...]:
    me = situation.cluster.me
    age = min(draft.time - draft.began, EVENT_AGE)
    events = [
        ReportedEvent(event.time, event.kind, _named(event.text, me))
        for event in situation.events
        if event.kind in SHOWN_EVENTS and event.time >= situation.time - age
    ]
    return tuple(events[-EVENTS:])


def _footer(
    draft: ReportDraft, situation: ClusterSituation, earlier_error: str | None
) -> list[str]:
    cluster = situation.cluster
    lines = []
    if _next_owners(draft):
        lines.append("A critical report follows within 45 s unless that start succeeds.")
    if draft.recurring or draft.has_repetition:
        lines.append(
            "A problem has recurred. Short relapses are not reported, and its end up to"
            f" {FLAPPING_HOLD / 60:.0f} minutes late."
        )
    if earlier_error is not None:
        lines.append(f"This report may be late or a duplicate. Earlier attempt: {earlier_error}")
    sent = time.strftime("%Y-%m-%d %H:%M:%S %Z", time.localtime(situation.time))
    members = few(cluster.members, NAMED)
    lines.append(f"Sent by {cluster.me} at {sent}, for the cluster of {members}.")
    lines.append("'flip status' has the present state, and 'flip explain CODE' explains a code.")
    return lines


def _section(title: str, lines: Iterable[str]) -> list[str]:
    distinct = list(dict.fromkeys(lines))
    if len(distinct) > LISTED:
        distinct[LISTED:] = [f"and {len(distinct) - LISTED} more"]
    return [f"{title}:", *(f"  {line}" for line in distinct), ""] if distinct else []


def _fields(problem: AlertProblem, me: str) -> ReportedProblem:
    return ReportedProblem(
        code=str(problem.alarm.code),
        subject=problem.key.subject,
        severity=SEVERITY_NAMES[problem.key.severity],
        message=_message(problem, me),
        remedy=problem.alarm.remedy and _named(problem.alarm.remedy, me),
    )


def _line(problem: AlertProblem, me: str) -> str:
    reported = _fields(problem, me)
    message = _one_line(reported.message, LONGEST_LINE // 2)  # leaves room for the remedy
    return f"{with_remedy(message, reported.remedy)} [{reported.code}]"


def _summary(problem: AlertProblem, me: str) -> str:
    """Return the first sentence of a message."""
    return _message(problem, me).partition(". ")[0]


def _message(problem: AlertProblem, me: str) -> str:
    """Return a message that says which node it is about."""
    message = problem.alarm.message
    if _THIS_NODE.search(message):
        return _named(message, me)
    is_own = problem.key.is_local or problem.node == me
    return f"on {me}: {message}" if is_own else message


def _named(text: str, me: str) -> str:
    """Name the node in a text that was written for a reader on its host."""
    return _THIS_NODE.sub(lambda _: me, text)


def _one_line(text: str, longest: int) -> str:
    line = escape_line(text)
    return line if len(line) <= longest else f"{line[: longest - 3]}..."


def _clock(unix_time: float) -> str:
    return time.strftime("%H:%M:%S", time.localtime(unix_time))
