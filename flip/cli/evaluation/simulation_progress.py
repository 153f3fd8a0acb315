"""The line on stderr that shows the progress of ``flip simulate``."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from flip.cli.page import CLEAR_LINE, unescaped
from flip.simulation.observer import WorldObserver
lazy from flip.simulation.world import World

DELAY = 1.0  # seconds before the progress of a single run appears
PACE = 0.1  # seconds between its updates
STEPS = 64  # simulation steps between checks of the real clock


@contextmanager
def following(duration: float, *, silent: bool) -> Iterator[Callable[[World], None]]:
    """Show the progress of one long run; yield a callback that attaches to its world.

    :param duration: length of the run in simulated seconds.
    """
    line = _ProgressLine(round(duration), "simulated seconds", silent=silent)

    def attach(world: World) -> None:
        if line.is_enabled:
            world.observe(_Follower(line))

    try:
        yield attach
    finally:
        line.clear()


@contextmanager
def counting(total: int, *, silent: bool) -> Iterator[Callable[[], None]]:
    """Show the number of completed runs; yield a callback to call after each run."""
    line = _ProgressLine(total, "runs", silent=silent)
    line.show(0)
    try:
        yield lambda: line.show(line.completed + 1)
    finally:
        line.clear()


class _ProgressLine:
    """A counter that is redrawn in place; it appears only on a terminal that can do that."""

    def __init__(self, total: int, unit: str, *, silent: bool) -> None:
        self._file = unescaped(sys.stderr)
        # A stream that the shell has closed is None.
        is_terminal = bool(self._file) and self._file.isatty()
        self.is_enabled = not silent and is_terminal and os.environ.get("TERM", "dumb") != "dumb"
        self.completed = 0
        self._total = total
        self._unit = unit
        self._began = time.monotonic()

    def show(self, completed: int) -> None:
        """Draw the count, and the time left at the average speed so far."""
        self.completed = min(completed, self._total)
        text = f"{self.completed}/{self._total} {self._unit}"
        if self.completed:
            elapsed = time.monotonic() - self._began
            left = elapsed * (self._total - self.completed) / self.completed
            text += f", {left:.0f} s left"
        self._draw(text)

    def clear(self) -> None:
        """Erase the line."""
        self._draw("")

    def _draw(self, text: str) -> None:
        if self.is_enabled:
            print(f"\r{text}{CLEAR_LINE}", end="", file=self._file, flush=True)


class _Follower(WorldObserver):
    """An observer that advances a progress line with the simulated clock."""

    def __init__(self, line: _ProgressLine) -> None:
        self._line = line
        self._steps = 0
        self._update_at = time.monotonic() + DELAY

    def stepped(self, now: float) -> None:
        """Update the line, at most once per `PACE` seconds."""
        self._steps += 1
        if self._steps % STEPS != 0 or time.monotonic() < self._update_at:
            return
        self._update_at = time.monotonic() + PACE
        self._line.show(int(now))
