"""Whether all is well, and if not, what is wrong and what to do.

All of it is read from a node's answer to ``flip status``, also from that of an older version: so
people, monitoring and metrics are told the same.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from flip.alarms import Alarm, AlarmCode, AlarmFields, Severity, with_remedy
from flip.log import few
from flip.membership.member import OPERATOR
from flip.monitoring.status_types import NodeStatus, TroubleFields, legacy_alarms

NAMED = 5  # data points, or members, that a sentence names
STARTING = 10.0  # seconds that a node may take to find the others
Answer = NodeStatus  # alias for the released name

# The `kind` field predates the codes; for all others it is "alarm".
KINDS: Mapping[str, str] = {
    AlarmCode.STARTING: "starting",
    AlarmCode.STOPPING: "leaving",
    AlarmCode.NO_QUORUM: "no-quorum",
    AlarmCode.NOT_READY: "not-settled",
    AlarmCode.NODE_DOWN: "down",
    AlarmCode.NODE_STOPPED: "left",
    AlarmCode.NODE_UNREACHABLE: "unreached",
    AlarmCode.SYNC_FAILED: "tcp",
    AlarmCode.NODE_SLOW: "slow",
    AlarmCode.UNSERVED: "unserved",
    AlarmCode.SPLIT_BRAIN: "twice",
    AlarmCode.CHECK_FAILED: "check",
    AlarmCode.NOT_ELIGIBLE: "not-eligible",
    AlarmCode.HOOK_FAILED: "failed",
}
OUTCAST = (AlarmCode.NODE_REMOVED, AlarmCode.NODE_REJECTED)
# These already explain why a system's hooks fail or the node is not eligible for it.
ROOT_CAUSES = (
    AlarmCode.QUARANTINED,
    AlarmCode.NO_HEALTHY_NODE,
    AlarmCode.RELEASE_FAILED,
    AlarmCode.LEASE_EXPIRED,
    AlarmCode.UNCLASSIFIED,
)


class Trouble(NamedTuple):
    """An entry of the `troubles` field: an alarm under the names that this field has.

    :ivar text: the message.
    :ivar cure: the remedy; None if the condition clears without one.
    """

    kind: str
    severity: Severity
    text: str
    cure: str | None = ""
    code: str = AlarmCode.UNCLASSIFIED.value
    subject: str = ""

    def __str__(self) -> str:
        return with_remedy(self.text, self.cure)

    @property
    def line(self) -> str:
        """The message, the remedy, and the code to look up."""
        return str(self) if self.code == AlarmCode.UNCLASSIFIED else f"{self} [{self.code}]"

    def plain(self) -> TroubleFields:
        """As JSON has it, with the severity as a word."""
        return {
            "kind": self.kind,
            "severity": "critical" if self.severity is Severity.CRITICAL else "warning",
            "text": self.text,
            "cure": self.cure,
            "code": self.code,
            "subject": self.subject,
        }


def troubles(status: NodeStatus) -> list[Trouble]:
    """What is not well, by a node's answer to ``flip status``, the worst first; empty: all is."""
    observed = (
        *_contact_troubles(status),
        *_data_troubles(status),
        *_member_troubles(status),
        *_own_troubles(status),
    )
    alarms = (*map(Alarm.plain, observed), *_active(status), *map(Alarm.plain, _slowness(status)))
    found = [
        Trouble(
            KINDS.get(alarm["code"], "alarm"),
            Severity[alarm["severity"].upper()],
            alarm["message"],
            alarm["remedy"],
            alarm["code"],
            alarm["subject"],
        )
        for alarm in alarms
    ]
    return sorted(found, key=lambda trouble: -trouble.severity)


def severity(found: Sequence[Trouble]) -> Severity:
    """That of the worst."""
    return max((trouble.severity for trouble in found), default=Severity.OK)


def headline(status: NodeStatus, found: Sequence[Trouble]) -> str:
    """One line: that all is well, or the worst trouble with its cure."""
    if found:
        return found[0].line
    points = sum(system["points"] for system in status.get("data", {}).values())
    served = f", and all {points} data points are served" if points else ""
    return f"all is well: {there(status)} of {len(status['members'])} servers are there{served}"


def there(status: NodeStatus) -> int:
    """How many servers are there, as far as this node knows."""
    return len(status["members"]) - len(_absent(status))


def unreached(status: NodeStatus) -> dict[str, float | None]:
    """The members that do not answer this node, though no quorum calls them down.

    :returns: for how many seconds each has not; None: since this node started.
    """
    return {
        id: member.get("unreached", member["last_ack"])
        for id, member in status["members"].items()
        if member["reachable"] is False and member["state"] in ("alive", "probably_down")
    }


def _absent(status: NodeStatus) -> list[str]:
    silent = unreached(status)
    return [
        id
        for id, member in status["members"].items()
        if id in silent or member["state"] in ("down", "left")
    ]


def _away(status: NodeStatus) -> list[str]:
    """The same without what an operator has confirmed to be off: that is as good as reached."""
    return [id for id in _absent(status) if OPERATOR not in status["members"][id]["votes"]]


def _contact_troubles(status: NodeStatus) -> Iterator[Alarm]:
    """Whether this node can act."""
    if _is_outcast(status):
        return
    if status["status"] in ("leaving", "left"):
        yield Alarm(AlarmCode.STOPPING, "this node is being stopped")
    elif _starts(status):
        text = "this node has just started, and waits until it has heard the others"
        yield Alarm(AlarmCode.STARTING, text)
    elif not status["in_touch"]:
        yield _no_quorum(status)
    elif not status["settled"]:
        text = "this node has yet to hear some servers out, and takes nothing over until it has"
        yield Alarm(AlarmCode.NOT_READY, text)


def _is_outcast(status: NodeStatus) -> bool:
    """Whether nobody listens to this node: an alarm says so, and that the others are well."""
    return any(alarm["code"] in OUTCAST for alarm in _active(status))


def _starts(status: NodeStatus) -> bool:
    """Whether it has yet to find the others: not whether it has lost them again."""
    lost = any(
        member["reachable"] is False and member["last_ack"] is not None
        for member in status["members"].values()
    )
    return not status["settled"] and status["uptime"] < STARTING and not lost


def _no_quorum(status: NodeStatus) -> Alarm:
    away, everybody = _away(status), len(status["members"])
    reached, needed = everybody - len(away), status.get("needed", status["quorum"])
    if not away or reached >= needed:
        text = "no quorum: this node waits for fresh answers, and takes nothing over until then"
        return Alarm(AlarmCode.NO_QUORUM, text)
    text = (
        f"no quorum: this node reaches {reached} of {everybody} servers, itself included, and needs"
        f" {needed}. It takes nothing over"
    )
    cure = (
        f"Start flip on {few(away, NAMED)}, or restore the network. Only if they are permanently"
        f" lost, run 'flip confirm-down {' '.join(away)}'"
    )
    return Alarm(AlarmCode.NO_QUORUM, text, action=cure)


def _data_troubles(status: NodeStatus) -> Iterator[Alarm]:
    """Whether each data point is served, and once."""
    if _starts(status) or _is_outcast(status):
        return  # it does not know yet
    for name, system in status.get("data", {}).items():
        if system["unserved"] and status["in_touch"]:
            text = f"{name}: nobody serves {few(system['unserved'], NAMED)}"
            yield Alarm(AlarmCode.UNSERVED, text, name, name)
        elif system["unserved"]:
            text = f"{name}: nobody that this node reaches serves {few(system['unserved'], NAMED)}"
            yield Alarm(AlarmCode.UNSERVED, text, name, name, "Restore the quorum")
        if system["twice"]:
            text = f"{name}: two servers have {few(system['twice'], NAMED)}"
            yield Alarm(AlarmCode.SPLIT_BRAIN, text, name, name)


def _member_troubles(status: NodeStatus) -> Iterator[Alarm]:
    """Who is not there. Without a quorum that is said already."""
    if not status["in_touch"]:
        return
    members, away = status["members"], _away(status)
    down = [id for id in away if members[id]["state"] == "down"]
    left = [id for id in away if members[id]["state"] == "left"]
    after = _after(len(members) - len(away), status.get("needed", status["quorum"]))
    if down:
        text = f"{few(down, NAMED)} {'is' if len(down) == 1 else 'are'} down{after}"
        cure = f"Start flip on {few(down, NAMED)}"
        yield Alarm(AlarmCode.NODE_DOWN, text, ",".join(down), action=cure)
    elif left and after:
        text = f"{few(left, NAMED)} {'was' if len(left) == 1 else 'were'} stopped{after}"
        cure = f"Start flip on {few(left, NAMED)}"
        yield Alarm(AlarmCode.NODE_STOPPED, text, ",".join(left), action=cure)
    for id, seconds in unreached(status).items():
        text = f"{id} has not answered this node {_since(seconds)}"
        yield Alarm(AlarmCode.NODE_UNREACHABLE, text, id)
    for id, member in members.items():
        if member["sync"]["error"] and id not in away:
            text = f"{id}: no sync over TCP: {member['sync']['error']}"
            yield Alarm(AlarmCode.SYNC_FAILED, text, id)


def _own_troubles(status: NodeStatus) -> Iterator[Alarm]:
    """Why this node cannot serve what it should."""
    explained = {alarm["system"] for alarm in _active(status) if alarm["code"] in ROOT_CAUSES}
    for name, system in status["systems"].items():
        check, alarmed = system["check"], name in explained
        if check is not None and check["fit"] is False:
            text = f"{name}: the health check fails on this server: {check['reason']}"
            yield Alarm(AlarmCode.CHECK_FAILED, text, name, name)
        elif status["settled"] and system["standing"] in ("failing", "unfit") and not alarmed:
            text = f"{name}: this server is given no data: {system['ineligible']}"
            yield Alarm(AlarmCode.NOT_ELIGIBLE, text, name, name)
        elif system["failed"] and not alarmed:
            datum, reason = next(iter(system["failed"].items()))
            count = len(system["failed"])
            text = f"{name}: a hook fails here for {datum} (of {count} that fail): {reason}"
            yield Alarm(AlarmCode.HOOK_FAILED, text, name, name)


def _active(status: NodeStatus) -> list[AlarmFields]:
    """Return the alarms of the node's registry."""
    if "active_alarms" in status:
        return list(status["active_alarms"])
    return [alarm.plain() for alarm in legacy_alarms(status)]


def _slowness(status: NodeStatus) -> Iterator[Alarm]:
    # Whom nobody answers takes that for its own fault, too: it would only distract.
    answered = any(
        member["reachable"] and id != status["id"] for id, member in status["members"].items()
    )
    if status["health"] and status["in_touch"] and answered:
        text = f"this node is slow itself (health {status['health']}; 0 is well)"
        yield Alarm(AlarmCode.NODE_SLOW, text)


def _after(reached: int, needed: int) -> str:
    """What follows from the next failure; with nobody else left there is nothing to warn of."""
    if 1 < reached <= needed:
        return ". If one more server fails, nobody takes over its data"
    return ""


def _since(seconds: float | None) -> str:
    return "since this node started" if seconds is None else f"for {seconds:.0f} s"
