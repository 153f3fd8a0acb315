"""The limit on log lines that a lasting failure repeats.

Lines are grouped by their beginnings. In "db: alive main failed: timed out", `subject` ends at the
first colon and `topic` at the second. A topic is logged freely for `GRACE` seconds. After that, a
line counts as a repetition if it has occurred twice before, and otherwise as a variation. While the
lines of a subject are being omitted, its new topics are variations too, unless they are warnings.

Repetitions and variations have hourly allowances; the rest is only counted.
"""

from __future__ import annotations

import enum
import math
import threading
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from constantly import NamedConstant
from twisted.logger import Logger, LogLevel

from flip.base.plurals import quantity
from flip.monitoring.history.wording import without_figures

HOUR = 3600.0
GRACE = 300.0  # seconds
TOLD = 2  # occurrences of a line before it is a repetition
ALLOWANCE = 12  # lines per hour, for each `_Allowance`
REMINDER = 600.0  # seconds between two notices about omitted lines
LIFTED = 15.0  # seconds without a limit, after `lift`
PRELUDE = 2.0  # seconds before `lift` whose last omitted lines are logged after all
PRELUDE_LINES = 5
MOST_TOPICS = 10_000
MOST_WORDINGS = 200  # per topic; a program's output may differ on each run

_unlimited_log = Logger()


class _Allowance(enum.Enum):
    REPETITION = enum.auto()
    VARIATION = enum.auto()
    WARNING_VARIATION = enum.auto()


class _Line(NamedTuple):
    level: NamedConstant
    time: float
    text: str


@dataclass(slots=True)
class _Topic:
    """When a topic occurred, and how often each wording did, by its hash."""

    first: float
    last: float
    wordings: Counter[int] = field(default_factory=Counter)

    def count(self, wording: str) -> int:
        key = hash(wording)
        if key in self.wordings or len(self.wordings) < MOST_WORDINGS:
            self.wordings[key] += 1
        return self.wordings[key]


class LogLimit:
    """A filter for `flip.log.set_limit`. It uses no timers, because any thread may log.

    :param seconds: returns the time of a monotonic clock.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._lock = threading.RLock()
        self._topics: dict[int, _Topic] = {}  # by hash, with the least recent first
        self._limited_until: dict[str, float] = {}  # by subject
        self._lifted_until = -math.inf
        self._hour_began = -math.inf
        self._spent: Counter[_Allowance] = Counter()  # lines in this hour
        self._reminded = -math.inf
        self._omitted = 0  # lines since the last notice
        self._worst: _Line | None = None  # among those
        self._latest_omitted: deque[_Line] = deque(maxlen=PRELUDE_LINES)

    def lift(self) -> None:
        """Log everything for a short time, because something new has just happened."""
        with self._lock:
            now = self._seconds()
            self._lifted_until = now + LIFTED
            while self._latest_omitted:
                line = self._latest_omitted.popleft()
                if now - line.time < PRELUDE:
                    _unlimited_log.emit(line.level, "{text}", text=line.text)

    def admits(self, level: NamedConstant, text: str) -> bool:
        """Return whether to log a message."""
        with self._lock:
            line = _Line(level, self._seconds(), text)
            allowance = self._classify(line)
            if allowance is None or line.time < self._lifted_until:
                return True
            if line.time - self._hour_began >= HOUR:
                self._begin_hour(line.time)
            if self._spent[allowance] < ALLOWANCE:
                self._spent[allowance] += len(text.splitlines())
                return True
            self._omit(line)
            return False

    def _classify(self, line: _Line) -> _Allowance | None:
        """Count a line, and return the allowance that it draws on, if any."""
        wording = without_figures(line.text)
        topic = self._topic(hash((line.level, *wording.split(": ")[:2])), line.time)
        occurrences = topic.count(wording)
        is_warning = line.level >= LogLevel.warn
        is_limited = line.time < self._limited_until.get(_subject(line), -math.inf)
        if line.time - topic.first < GRACE:
            is_new_warning = is_warning and topic.wordings.total() == 1
            if is_new_warning or not is_limited:
                return None
        if occurrences > TOLD:
            return _Allowance.REPETITION
        return _Allowance.WARNING_VARIATION if is_warning else _Allowance.VARIATION

    def _topic(self, key: int, now: float) -> _Topic:
        topic = self._topics.pop(key, None)
        if topic is None or now - topic.last >= HOUR:
            topic = _Topic(first=now, last=now)
        topic.last = now
        self._topics[key] = topic
        if len(self._topics) > MOST_TOPICS:
            del self._topics[next(iter(self._topics))]
        return topic

    def _begin_hour(self, now: float) -> None:
        self._hour_began = now
        self._spent.clear()
        limits = self._limited_until.items()
        self._limited_until = {subject: until for subject, until in limits if until > now}

    def _omit(self, line: _Line) -> None:
        self._omitted += 1
        self._latest_omitted.append(line)
        self._limited_until[_subject(line)] = line.time + REMINDER
        worst = self._worst
        if worst is None or line.level >= worst.level or line.time - worst.time > REMINDER:
            worst = self._worst = line
        if line.time - self._reminded < REMINDER:
            return
        _unlimited_log.emit(
            worst.level,
            "omitted {omitted} (see 'flip events'), such as: {example}",
            omitted=quantity(self._omitted, "repeated line"),
            example=worst.text.partition("\n")[0],
        )
        self._reminded = line.time
        self._omitted = 0
        self._worst = None


def _subject(line: _Line) -> str:
    return line.text.partition(": ")[0]
