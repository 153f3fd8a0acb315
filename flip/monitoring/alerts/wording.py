"""Writes a report: whether clients are served, what is wrong, and what to do."""

from __future__ import annotations

import re
import time
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from flip.base.abbreviation import LISTED, few
from flip.base.alarms import AlarmCode, Severity, traits_of, with_remedy
from flip.base.escaping import escape_line
from flip.cluster.journal.store import Event
from flip.monitoring.alerts.findings import Finding, outage, repeated_outage
from flip.monitoring.alerts.ledger import ReportDraft
from flip.monitoring.alerts.problem_history import FLAPPING_HOLD
from flip.monitoring.alerts.report import (
    Report,
    ReportedEvent,
    ReportedProblem,
    ReportSeverity,
    Served,
)
from flip.monitoring.assessment.status_types import NodeStatus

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


@dataclass(frozen=True)
class ClusterSituation:
    """What a report says besides the problems.

    :ivar time: Unix time.
    :ivar incident: see `Report`.
    :ivar troubled: the peers that still have a problem that they have reported.
    """

    status: NodeStatus
    time: float
    incident: str
    events: Sequence[Event]
    troubled: Mapping[str, Severity]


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
    me = situation.status["id"]
    present = sorted(draft.present, key=lambda finding: _urgency(finding, draft))
    problems = [*present, *sorted(draft.context, key=lambda finding: _urgency(finding, draft))]
    severity = _severity(draft)
    elsewhere = {id: worst for id, worst in situation.troubled.items() if worst > severity}
    severity = max([severity, *elsewhere.values()])
    unserved = draft.unserved
    owners = _owners(situation.status)
    served = _served(problems, situation.status)
    if served == "yes" and Severity.CRITICAL in elsewhere.values():
        served = "unknown"  # only a paused owner knows that its service is down
    events = _events(draft, situation)
    cause = _cause(draft, me) or f"alerts from {me} are delivered again"
    if elsewhere:
        cause += f"; see also the reports of {few(sorted(elsewhere), NAMED)}"
    clients = _outages(problems, unserved, served, me) if unserved else _clients(served, owners, me)
    if served == "yes" and any(situation.status["members"][id]["paused"] for id in owners):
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
        *_section(heading, [*(_line(finding, me) for finding in problems), *remaining]),
        *_section("Recurring, but absent now", (_line(past, me) for past in draft.recurring)),
        *_section("Over", (_summary(finding, me) for finding in draft.ended)),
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
        problems=tuple(_fields(finding, me) for finding in (*problems, *draft.recurring)),
        ended=tuple(_fields(finding, me) for finding in draft.ended),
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
    return sorted({id for finding in draft.context for id in finding.next_owners})


def _urgency(finding: Finding, draft: ReportDraft) -> tuple[int, ...]:
    """Return a sort key that puts critical problems first, then news, and then causes."""
    key = finding.key
    rank = traits_of(key.code).alert_rank
    return not key.is_critical, key not in draft.news, rank, finding.patience is None


def _cause(draft: ReportDraft, me: str) -> str | None:
    """Return the part of the subject that names what has happened, if anything has."""

    def first(findings: Sequence[Finding]) -> str:
        worst = min(findings, key=lambda finding: _urgency(finding, draft))
        text = _summary(worst, me).partition("; ")[0]
        down = [finding for finding in findings if finding.code == AlarmCode.NODE_DOWN]
        return f"{_summary(down[0], me)}; {text}" if down and worst.key.is_critical else text

    sections = {"": draft.present, "recurring: ": draft.recurring, "recovered from: ": draft.ended}
    news = {
        label: [finding for finding in findings if finding.key in draft.news]
        for label, findings in sections.items()
    }
    for label, findings in news.items():
        if any(finding.key.is_critical for finding in findings):
            return label + first(findings)
    resolved = [finding for finding in draft.ended if finding.key not in draft.news]
    if resolved and not news[""]:
        return f"{'partly ' if draft.is_critical else ''}resolved: {first(resolved)}"
    for label, findings in news.items():
        if findings:
            return label + first(findings)
    if draft.present or draft.recurring:
        return f"still open: {first(draft.present or draft.recurring)}"
    return None


def _served(problems: Sequence[Finding], status: NodeStatus) -> Served:
    peers = (member for id, member in status["members"].items() if id != status["id"])
    hears_all = all(peer["reachable"] or peer["state"] == "left" for peer in peers)
    if any(_is_certain_outage(finding) for finding in problems):
        return "no" if status["in_touch"] or hears_all else "unknown"
    has_doubts = any(finding.data or traits_of(finding.code).doubts_service for finding in problems)
    has_gaps = any(system["unserved"] for system in status["data"].values())
    is_cut_off = not (status["in_touch"] or hears_all)
    return "unknown" if has_doubts or has_gaps or is_cut_off or not status["data"] else "yes"


def _is_certain_outage(finding: Finding) -> bool:
    is_outage = bool(finding.data) and finding.key == outage(finding.key.subject)
    return is_outage and finding.code != AlarmCode.SERVICE_DOUBTFUL


def _outages(problems: Sequence[Finding], unserved: Sequence[str], served: Served, me: str) -> str:
    """Return the part of the subject that names the data points of outages."""
    verdicts: dict[str, str] = {}
    for finding in problems:
        if _is_certain_outage(finding):
            verdict = "NOT SERVED" if served == "no" else f"MAY NOT BE SERVED ({me} cannot tell)"
            verdicts |= dict.fromkeys(finding.data, verdict)
        elif finding.key == repeated_outage(finding.key.subject):
            verdicts = dict.fromkeys(finding.data, "REPEATEDLY NOT SERVED") | verdicts
        else:
            verdicts |= dict.fromkeys(finding.data, "MAY NOT BE SERVED")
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


def _owners(status: NodeStatus) -> dict[str, tuple[str, ...]]:
    owners = {}
    for id, member in status["members"].items():
        held = tuple(datum for system in member["systems"].values() for datum in system["held"])
        is_known = status["in_touch"] or member["reachable"]
        if held and is_known and member["state"] in ("alive", "probably_down"):
            owners[id] = held
    return owners


def _events(draft: ReportDraft, situation: ClusterSituation) -> tuple[ReportedEvent, ...]:
    me = situation.status["id"]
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
    status = situation.status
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
    cluster = few(list(status["members"]), NAMED)
    lines.append(f"Sent by {status['id']} at {sent}, for the cluster of {cluster}.")
    lines.append("'flip status' has the present state, and 'flip explain CODE' explains a code.")
    return lines


def _section(title: str, lines: Iterable[str]) -> list[str]:
    distinct = list(dict.fromkeys(lines))
    if len(distinct) > LISTED:
        distinct[LISTED:] = [f"and {len(distinct) - LISTED} more"]
    return [f"{title}:", *(f"  {line}" for line in distinct), ""] if distinct else []


def _fields(finding: Finding, me: str) -> ReportedProblem:
    return ReportedProblem(
        code=str(finding.code),
        subject=finding.key.subject,
        severity=SEVERITY_NAMES[finding.key.severity],
        message=_message(finding, me),
        remedy=finding.remedy and _named(finding.remedy, me),
    )


def _line(finding: Finding, me: str) -> str:
    problem = _fields(finding, me)
    message = _one_line(problem.message, LONGEST_LINE // 2)  # leaves room for the remedy
    return f"{with_remedy(message, problem.remedy)} [{problem.code}]"


def _summary(finding: Finding, me: str) -> str:
    """Return the first sentence of a message."""
    return _message(finding, me).partition(". ")[0]


def _message(finding: Finding, me: str) -> str:
    """Return a message that says which node it is about."""
    message = _named(finding.message, me)
    is_own = finding.key.is_local or finding.node == me
    return f"on {me}: {message}" if is_own and message == finding.message else message


def _named(text: str, me: str) -> str:
    """Name the node in a text that was written for a reader on its host."""
    return re.sub(r"\b[Tt]his (?:node|host|one)\b", lambda _: me, text)


def _one_line(text: str, longest: int) -> str:
    line = escape_line(text)
    return line if len(line) <= longest else f"{line[: longest - 3]}..."


def _clock(unix_time: float) -> str:
    return time.strftime("%H:%M:%S", time.localtime(unix_time))
