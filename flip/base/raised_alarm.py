"""An alarm: one occurrence of a code of the catalog, with what it concerns.

The same value passes from the part that detects a condition to ``flip health`` and the alerts.
`flip.monitoring.assessment.alarm_fields` turns it into JSON.
"""

from __future__ import annotations

from typing import NamedTuple, Protocol

from flip.base.alarm_traits import DEFAULT_TRAITS
from flip.base.alarms import AlarmCode, Severity

NO_REMEDY = ""  # as `Alarm.action`: the remedy of the code does not apply
OTHERS = "*"  # as `Alarm.detail`: the alarm only counts further ones with its code

_CODES = {code.value: code for code in AlarmCode}


class UnlistedCode(str):
    """A code that the catalog lacks: one of a newer version or, in an alert, a kind of event."""

    __slots__ = ()

    severity = Severity.WARNING
    remedy = None
    traits = DEFAULT_TRAITS


type Code = AlarmCode | UnlistedCode


def parse_code(text: str) -> Code:
    """Return the code that a peer, a stored file or an event names."""
    return _CODES.get(text) or UnlistedCode(text)


class Alarm(NamedTuple):
    """A condition that needs an operator; its code and `subject` identify it.

    :ivar action: replaces the code's remedy, for example to give an exact command.

    What it concerns, if not this node as a whole:

    :ivar system: the affected system, if there is exactly one.
    :ivar check: the name of a health check of that system.
    :ivar datum: a data point of that system, if each has an alarm of its own.
    :ivar nodes: the IDs of nodes.
    :ivar detail: anything else, such as an interface or a destination of alerts.

    Further facts, which are no part of its identity:

    :ivar data: for alerts, the data points that it keeps, or may keep, from being served.
    :ivar origin: the peer in whose record this node has found it, and which has a more detailed
        alarm of its own.
    :ivar is_escalated: whether it is critical, although its code is only a warning.
    :ivar shows_system: whether JSON and events have `system` as a field, and not only as the
        subject. Scripts and the scopes of incidents depend on that.
    """

    code: Code
    message: str
    system: str | None = None
    action: str | None = None
    check: str = ""
    datum: str = ""
    nodes: tuple[str, ...] = ()
    detail: str = ""
    data: tuple[str, ...] = ()
    origin: str | None = None
    is_escalated: bool = False
    shows_system: bool = True

    @property
    def subject(self) -> str:
        """What it concerns, as one string. Names may contain "/" and ",", so never split it."""
        parts = self.system, self.check, self.datum, ",".join(self.nodes), self.detail
        return "/".join(filter(None, parts))

    @property
    def shown_system(self) -> str | None:
        """The field `system` of its JSON and its events."""
        return self.system if self.shows_system else None

    @property
    def is_count(self) -> bool:
        """Whether it stands for the alarms of its code that are too many to list."""
        return self.detail == OTHERS

    @property
    def severity(self) -> Severity:
        """Its urgency."""
        return Severity.CRITICAL if self.is_escalated else self.code.severity

    @property
    def remedy(self) -> str | None:
        """The action to take; None if the condition clears without one."""
        if self.action is None:
            return self.code.remedy
        return self.action or None

    def __str__(self) -> str:
        return with_remedy(self.message, self.remedy)


class ReportAlarm(Protocol):
    """A callback that raises an alarm, or clears it if `message` is None; see `Alarm`."""

    def __call__(
        self,
        code: AlarmCode,
        message: str | None,
        system: str | None = None,
        action: str | None = None,
        *,
        detail: str = "",
    ) -> None: ...


def with_remedy(message: str, remedy: str | None) -> str:
    """Join a message and its remedy into one line."""
    return f"{message.removesuffix('.')}. {remedy}" if remedy else message
