"""What one destination has been told of one problem.

A problem is open from the first report of it until the report of its end. It ends once it has been
absent for its *hold time*, which grows if it keeps coming back. A return within that time is a
relapse. A problem is *owed* once it has become news, and stays so even if it heals.

Peers advertise a `Mark` for what they have reported. That opens a problem here too, so this node
reports its end if the peer does not. Nodes take turns, so that only the first one sends.
"""

from __future__ import annotations

import math
from dataclasses import dataclass

from flip.base.alarms import AlarmCode
from flip.cluster.wire.alerts import Mark
from flip.monitoring.alerts.alert_problem import DOUBTFUL, LASTING, TRANSITION, AlertProblem

HOLD = 15.0  # seconds
# Relapses can cost 12 reports an hour, which leaves little for ends. So two ends are at least
# `RECENT` apart, and the third needs a hold that saves two reports.
FLAPPING_HOLD = 600.0  # seconds
RECENT = 300.0  # seconds for which a report stands for a critical relapse
RECENT_WARNING = 600.0  # the same for a warning
REJOINING = 5.0  # seconds for a node that was cut off to learn what its peers have reported
EVENT_LEAD = 5.0  # seconds by which the events that lead to a problem precede it
END_ADVERTISED = 60.0  # seconds
REMINDER = 86400.0  # seconds


@dataclass(slots=True)
class ProblemHistory:
    """The history of one problem.

    :ivar seen: when it was last present.
    :ivar since: when its present occurrence began; None while it is absent.
    :ivar found: when a review first had that occurrence, which can be seconds after `since`.
    :ivar began: when its first occurrence since its last end began.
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

    problem: AlertProblem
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
    began: float = math.inf

    @property
    def is_present(self) -> bool:
        return self.since is not None

    @property
    def caused_at(self) -> float:
        """The time from which events can have led to the problem."""
        # A peer first tries to deliver, and only then admits that it cannot.
        is_second_hand = (
            self.problem.is_hearsay or self.problem.alarm.code == AlarmCode.ALERT_FAILED
        )
        return self.began - (DOUBTFUL if is_second_hand else EVENT_LEAD)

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
        return self.sent + (RECENT if self.problem.key.is_critical else RECENT_WARNING)

    @property
    def is_left_to_peer(self) -> bool:
        """Whether a peer will send the reminders and the end."""
        return self.sent is None and bool(self.marks - {Mark.ENDED})

    def appear(self, problem: AlertProblem, began: float, now: float) -> None:
        """Note that the problem is present; it has been as described since `began` at most."""
        before = self.problem.patience
        if self.since is None:
            self.since = began
            self.found = now
            self.began = min(self.began, began)
            if self.is_open and self.openings > 1:  # it is back for at least the third time
                self.openings += 1
        if problem.patience is None:
            self.ripe = None
        elif self.ripe is None or before is None:
            self.ripe = began + problem.patience
        elif problem.patience < before:  # not in the past, or all nodes would send at once
            self.ripe = min(self.ripe, began + problem.patience)
        else:
            self.ripe = max(self.ripe, self.since + problem.patience)
        self.problem = problem
        self.seen = now
        if self.ripe is not None and self.ripe <= now:
            self.owe(self.ripe)

    def disappear(self, now: float) -> None:
        has_lasted = self.since is not None and now >= self.since + TRANSITION
        if has_lasted and self.problem.key.is_critical:  # a peer's warning does not stand for it
            self.was_cut_off = self.owed is not None and self.problem.summed_up_by is not None
            self.problem = self.problem._replace(summed_up_by=None)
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
        self.began = math.inf if self.since is None else self.since

    def hear(self, marks: frozenset[Mark], now: float) -> None:
        """Take over what the peers have reported."""
        has_just_ended = Mark.ENDED in marks - self.marks and Mark.TOLD not in marks
        if marks != self.marks:
            self.marks = marks
            self.marks_changed = now
        # What the other side has reported before this node came back was about that side.
        is_other_side = self.was_cut_off and now <= self.seen
        if has_just_ended and not is_other_side and (self.is_open or not self.is_present):
            self.close(now)
        if marks - {Mark.ENDED} and (self.is_present or self.owed is not None):
            self.open(now)
        if Mark.TOLD in marks and self.is_present:
            self.is_told = True
        if self.is_left_to_peer and now >= self.reminded + REMINDER:
            self.reminded = now

    def adopt(self, now: float) -> None:
        """Treat a peer's report as this node's own, because a restart makes that peer forget it."""
        if self.is_open and self.sent is None:
            self.sent = now

    def news_at(self, turn: float) -> float:
        """Return when this node must report the problem's beginning or relapse."""
        if self.is_open:
            return self._relapse_at(turn)
        times = [time for time in (self.ripe, self.owed) if time is not None]
        time = min(times, default=math.inf)
        if self.problem.summed_up_by is not None and not self.is_present:
            time = max(time, self.seen + REJOINING)
        return time + turn

    def _relapse_at(self, turn: float) -> float:
        if self.since is None or self.ripe is None or self.is_told or Mark.RECENT in self.marks:
            return math.inf
        time = max(self.ripe, self.since + LASTING, self.marks_changed) + turn
        return max(time, self.recent_until)

    def reminder_at(self) -> float:
        """Return when this node must report the problem again, because it is still open."""
        if self.is_open and self.problem.alarm.code.traits.is_reminded and not self.is_left_to_peer:
            return max(self.reminded + REMINDER, self.marks_changed)
        return math.inf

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
