"""A fault as the observers of a simulation see it, independent of its notation."""

from __future__ import annotations

from typing import NamedTuple

from flip.errors import BadFault
from flip.simulation.faults.notation import Span


class FaultFacts(NamedTuple):
    """The kind, targets and time span of a fault.

    :ivar kind: the `Fault.kind`; any other word stands for a fault that a program has made itself.
    :ivar targets: the nodes that the fault names; empty if it may affect any node.
    :ivar span: None if the fault was not scheduled.
    """

    kind: str
    targets: tuple[str, ...] = ()
    span: Span | None = None

    @property
    def has_end(self) -> bool:
        """True if the fault's end is scheduled, and will be reported too."""
        return self.span is not None and self.span.end is not None


ALL_FAULTS = FaultFacts("all faults")  # ends every fault that has no scheduled end


def facts_of_text(text: str) -> FaultFacts:
    """Return what can be told about a fault that a program describes only in words."""
    if text == ALL_FAULTS.kind:
        return ALL_FAULTS
    kind = text.partition(" ")[0]
    try:
        return FaultFacts(kind, span=Span.parse(text.rpartition("@")[2]))
    except BadFault:
        return FaultFacts(kind)
