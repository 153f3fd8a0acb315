"""An alarm as the alerts track it: with a key, and a time after which it is news."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from flip.base.alarms import AlarmCode, Severity
from flip.base.raised_alarm import Alarm, Code

# The seconds of `AlertProblem.patience`. With the time to notice a problem and a node's turn, those
# of critical problems stay below 45 s, and those of other failures below a minute.
PROMPT = 10.0  # lets a failover finish, so that one report has both the cause and the outcome
LASTING = 20.0  # for a relapse, and for what a peer can report better
TRANSITION = 28.0  # for a critical state that planned work or a failover may pass through
DOUBTFUL = 40.0  # for a warning that often ends by itself
# The codes for data points that have an owner, and may serve some or all of their clients.
DOUBTS = (AlarmCode.SERVICE_DOUBTFUL, AlarmCode.SERVICE_OVERLOADED)


class Key(NamedTuple):
    """The identity of a problem. Unless it `is_local`, all nodes that see it use the same key."""

    code: Code
    subject: str = ""
    is_critical: bool = False
    is_local: bool = False

    @classmethod
    def of(cls, alarm: Alarm) -> Key:
        """Return the key of an alarm that stands only for itself."""
        is_critical = alarm.severity is Severity.CRITICAL
        is_local = not alarm.code.traits.is_cluster_wide
        return cls(alarm.code, alarm.subject, is_critical, is_local)

    @property
    def is_outage(self) -> bool:
        return self == outage(self.subject)

    @property
    def is_repeated_outage(self) -> bool:
        return self == repeated_outage(self.subject)

    @property
    def severity(self) -> Severity:
        return Severity.CRITICAL if self.is_critical else Severity.WARNING


NO_QUORUM = Key(AlarmCode.NO_QUORUM, is_critical=True)


class AlertProblem(NamedTuple):
    """A problem of the present, or a failure that an event has shown.

    :ivar alarm: what a report says of it. Its code can be more specific than that of the key.
    :ivar key: its identity, which alarms with different codes share if they have one cause.
    :ivar patience: the seconds after which it is news; None if it never is by itself.
    :ivar is_symptom: whether it counts as reported with any other problem, despite its patience.
    :ivar next_owners: of an outage, the nodes that are about to end it by a failover.
    :ivar node: the node that has to be reachable to tell whether it has ended, if any.
    :ivar summed_up_by: once it is over, or if it has no patience, a peer's report of this problem
        is enough.
    :ivar is_hearsay: whether this node knows it only from the notice of `node`, which cannot
        deliver. It counts only for the destinations that fail there.
    """

    alarm: Alarm
    key: Key
    patience: float | None = PROMPT
    is_symptom: bool = False
    next_owners: tuple[str, ...] = ()
    node: str | None = None
    summed_up_by: Key | None = None
    is_hearsay: bool = False

    @property
    def is_failure(self) -> bool:
        """Whether any report covers it, because it is not doubtful, planned or about to end."""
        if self.next_owners:
            return False
        return self.is_symptom or (self.patience is not None and self.patience <= TRANSITION)

    def with_data(self, data: Iterable[str]) -> AlertProblem:
        """Return this problem as one that keeps these data points from being served."""
        return self._replace(alarm=self.alarm._replace(data=tuple(data)))


def absence(node: str) -> Key:
    """Return the key of a node that is down, stopped or unreachable."""
    return Key(AlarmCode.NODE_DOWN, node)


def outage(system: str) -> Key:
    """Return the key of a system whose clients are not served."""
    return Key(AlarmCode.UNSERVED, system, is_critical=True)


def repeated_outage(system: str) -> Key:
    """Return the key of a system that keeps failing its clients, if only for moments."""
    return Key(AlarmCode.SERVICE_DOWN, system, is_critical=True)


def unwritable_state(node: str) -> Key:
    """Return the key of a node whose state directory is full or broken."""
    return Key(AlarmCode.STATE_UNWRITABLE, node)


def service_failure(node: str, system: str) -> Key:
    """Return the key of a failed check, link or hook that keeps a node from serving a system."""
    return Key(AlarmCode.NOT_ELIGIBLE, f"{system}/{node}")
