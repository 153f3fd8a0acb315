"""Progress bars for ``flip simulate``, shown only on a terminal."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from flip.cli.streams import unescaped
from flip.simulation.observer import WorldObserver

if TYPE_CHECKING:
    from rich.progress import Progress

    from flip.simulation.world import World

PATIENCE = 1.0  # seconds before the bar appears
PACE = 0.1  # seconds between updates of the bar
STEPS = 64  # simulation steps between checks of the real clock


@contextmanager
def following(duration: float, *, silent: bool) -> Iterator[Callable[[World], None]]:
    """Show the progress of one long run; yield a callback that attaches to its world.

    :param duration: length of the run in simulated seconds.
    """
    with _bar("simulated seconds", silent) as bar:
        yield lambda world: world.observe(_Follower(bar, duration)) if not bar.disable else None


@contextmanager
def counting(total: int, *, silent: bool) -> Iterator[Callable[[], None]]:
    """Show the number of completed runs; yield a callback to call after each run."""
    with _bar("runs", silent) as bar:
        bar.start()
        task = bar.add_task("", total=total)
        yield lambda: bar.advance(task)


@contextmanager
def _bar(unit: str, silent: bool) -> Iterator[Progress]:
    """Yield a transient progress bar on stderr, which the caller must start."""
    from rich.console import Console
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TimeRemainingColumn

    console = Console(file=unescaped(sys.stderr), stderr=True)
    columns = BarColumn(), MofNCompleteColumn(), unit, TimeRemainingColumn()
    silent = silent or not console.is_terminal
    bar = Progress(*columns, console=console, transient=True, disable=silent)
    try:
        yield bar
    finally:
        if not silent:  # older versions of rich print an empty line even for a disabled bar
            bar.stop()


class _Follower(WorldObserver):
    """An observer that advances a progress bar with the simulated clock."""

    def __init__(self, bar: Progress, duration: float) -> None:
        self._bar = bar
        self._duration = duration
        self._steps = 0
        self._next = time.monotonic() + PATIENCE

    def stepped(self, now: float) -> None:
        """Update the bar, at most once per `PACE` seconds."""
        self._steps += 1
        if self._steps % STEPS or time.monotonic() < self._next:
            return
        self._next = time.monotonic() + PACE
        if not self._bar.tasks:
            self._bar.add_task("", total=round(self._duration))
            self._bar.start()
        self._bar.update(self._bar.task_ids[0], completed=min(int(now), int(self._duration)))
