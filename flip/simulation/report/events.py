"""The events and the states that a recording of a simulated run consists of."""

from __future__ import annotations

import enum
from typing import NamedTuple

from flip.base.points import Point
from flip.cluster.membership.member import State
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.roles import ServiceRole
from flip.errors import BadFault
from flip.simulation.faults import Fault, read
from flip.simulation.services import UnitState


class ProcessState(enum.Enum):
    """The state of a machine's flip process."""

    STOPPED = "stopped"
    RUNNING = "running"
    FROZEN = "frozen"
    LEAVING = "leaving"


class Sharing(enum.Enum):
    """The kind of overlap when several machines serve one data point.

    TOGETHER: two owners are running and connected, so they could resolve the conflict.
    APART: two owners have a process but cannot reach each other (split brain).
    LEFTOVER: at most one owner has a process; killed nodes left the resource active on the others.
    """

    NONE = "none"
    LEFTOVER = "leftover"
    APART = "apart"
    TOGETHER = "together"


class FaultMark(NamedTuple):
    """The start of a fault, or its end if `began` is False."""

    at: float
    text: str
    began: bool

    @property
    def what(self) -> str:
        """The fault's text without its time."""
        return self.text if self._fault is None else self._fault.what

    @property
    def word(self) -> str:
        """The upper-case label that precedes the fault in the timeline."""
        if not self.began:
            return "END OF"
        return Fault.word if self._fault is None else self._fault.word

    @property
    def _fault(self) -> Fault | None:
        try:
            return read(self.text)
        except BadFault:  # free text, not a fault in schedule syntax
            return None


class View(NamedTuple):
    """A change in the state of `member` as seen by node `by`."""

    at: float
    by: str
    member: str
    before: State
    after: State


class HookChange(NamedTuple):
    """The start of a hook (`good` is None), or its success or failure."""

    at: float
    id: str
    event: str
    point: Point
    good: bool | None


class LinkMark(NamedTuple):
    """An interface coming up, or going down or being removed if `up` is False."""

    at: float
    id: str
    interface: str
    up: bool


class UnitChange(NamedTuple):
    """A unit's new state on a machine; None if it has hung."""

    at: float
    id: str
    unit: str
    state: UnitState | None


class EligibilityChange(NamedTuple):
    """A change in the eligibility state that a node advertises for a system."""

    at: float
    id: str
    system: str
    standing: EligibilityState


class PenaltyChange(NamedTuple):
    """A change in the sum of the penalties that a node advertises for a system."""

    at: float
    id: str
    system: str
    penalty: int


class RoleChange(NamedTuple):
    """A change in the role that a node reports for a system."""

    at: float
    id: str
    system: str
    role: ServiceRole


class Lapse(NamedTuple):
    """The expiry of a data point's address in a machine's kernel."""

    at: float
    id: str
    point: Point


class Answer(NamedTuple):
    """A node's activation of a new configuration, or its reason for rejecting it."""

    at: float
    id: str
    refusal: str | None
