"""The plot area: a horizontal time axis with a column of names to its left."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from itertools import pairwise

from flip.simulation.picture.palette import FAINT, INK
from flip.simulation.picture.svg import Canvas, fitted_name, width_of
from flip.simulation.report.series import Interval

NAME = 12.0  # font size of a lane's name
TICKS = 9  # maximum number of intervals on the axis
STEPS = (1.0, 2.0, 5.0)  # ticks are one of these times a power of ten apart
_ROUNDING = 1e-9  # keeps a tick at the very end of the axis despite a floating-point error
LEAST = 3.0  # minimum height of a nonzero count, in pixels


class Plot:
    """A canvas with a time scale between the pixel positions `left` and `right`."""

    def __init__(self, canvas: Canvas, end: float, left: float, right: float) -> None:
        self.canvas = canvas
        self.end = end
        self.left = left
        self.right = right

    def x(self, seconds: float) -> float:
        """Return the x position of a time."""
        return self.left + (self.right - self.left) * seconds / self.end

    def across(self, interval: Interval, least: float = 0.0) -> tuple[float, float]:
        """Return an interval's x position and its width, which is at least `least` pixels."""
        x = self.x(interval.begin)
        return x, max(self.x(interval.end) - x, least)

    def name(self, y: float, text: str, *, bold: bool = False) -> None:
        """Draw a name to the left of the plot area."""
        weight = "bold" if bold else "normal"
        self.canvas.text(
            self.left - 8,
            y,
            fitted_name(text, self.left - 12, NAME),
            NAME,
            text_anchor="end",
            fill=INK,
            font_weight=weight,
        )

    def heading(self, y: float, text: str) -> None:
        """Draw a section heading."""
        self.canvas.text(self.left, y, text, 11, fill=FAINT)

    def ticks(self) -> Iterator[float]:
        """Yield evenly spaced round times for the axis."""
        rough = self.end / TICKS
        power = 10.0 ** math.floor(math.log10(rough))
        step = next((power * part for part in STEPS if power * part >= rough), power * 10)
        yield from (number * step for number in range(int(self.end / step + _ROUNDING) + 1))

    def grid(self, top: float, bottom: float) -> None:
        """Draw a faint vertical line at each tick."""
        for seconds in self.ticks():
            x = self.x(seconds)
            self.canvas.line(x, top, x, bottom, stroke="#000000", stroke_opacity=0.10)

    def axis(self, y: float) -> float:
        """Draw the time axis at `y`, and return the y position below it."""
        self.canvas.line(self.left, y, self.right, y, stroke=INK)
        ticks = list(self.ticks())
        for seconds in ticks:
            x = self.x(seconds)
            self.canvas.line(x, y, x, y + 4, stroke=INK)
            unit = " s" if seconds == ticks[-1] else ""
            self.canvas.text(x, y + 16, f"{seconds:g}{unit}", 11, text_anchor="middle", fill=INK)
        return y + 20


def draw_area(
    plot: Plot,
    intervals: Iterable[Interval],
    y: float,
    height: float,
    **attributes: float | str,
) -> None:
    """Chart how many `intervals` cover each moment, scaled so that the peak fills `height`."""
    steps = list(_counts(intervals, plot.end))
    most = max((count for _, count in steps), default=0)
    bottom = y + height
    for interval, count in steps:
        if not count:
            continue
        level = bottom - max(height * count / most, LEAST)
        x, width = plot.across(interval, least=1)
        hover = f"{count}, {interval.begin:.2f} s to {interval.end:.2f} s"
        plot.canvas.rect(x, level, width, bottom - level, hover, **attributes)
        if width > width_of(str(count), 10) + 6:
            plot.canvas.text(
                x + width / 2, bottom - 4, str(count), 10, text_anchor="middle", fill=INK,
                paint_order="stroke", stroke="#ffffff", stroke_width=3,
            )  # fmt: skip


def _counts(intervals: Iterable[Interval], end: float) -> Iterator[tuple[Interval, int]]:
    """Split the time up to `end` into pieces, each with the number of intervals that cover it."""
    edges: dict[float, int] = {0.0: 0, end: 0}  # by time, the change in the count
    for interval in intervals:
        edges[interval.begin] = edges.get(interval.begin, 0) + 1
        edges[interval.end] = edges.get(interval.end, 0) - 1
    times = sorted(edges)
    count = 0
    for at, until in pairwise(times):
        count += edges[at]
        yield Interval(at, until), count
