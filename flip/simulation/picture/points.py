"""The data point rows, showing each owner and highlighting gaps and overlaps.

Each row is a strip on the time axis, with a bar for each owner. A gap is an interval without a live
owner; an overlap is one in which several machines serve the data point. If there are too many rows,
only the number of affected data points is drawn. A leftover is an overlap with a machine whose
process has gone. Sizes are in pixels, and `y` is the top of a row.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from flip.base.plurals import quantity
from flip.config.declarations import ONE_OWNER
from flip.simulation.picture.palette import FAINT, INK, PROBLEM, PROBLEM_TEXT, colour, on, pale
from flip.simulation.picture.plot import Plot, draw_area
from flip.simulation.picture.scene import NOTABLE, Scene
from flip.simulation.picture.svg import width_of
from flip.simulation.report.answers import Ownership
from flip.simulation.report.series import Interval, common, without

ROW = 19.0  # height of a row, in pixels
BAR = 13.0  # height of an owner's bar; the leftover strip is drawn below it
MOST_ROWS = 24  # above this many affected data points, only their counts are drawn
BRIEF = 0.05  # seconds below which an overlap is not drawn
COUNTED = 34.0  # height of an area chart of counts
_BAR_TOP = 2  # below the top of a row
_BASELINE = 12  # of a row's texts, below its top
_FONT = 10  # font size of the labels in a row


class _Overlap(NamedTuple):
    """An interval with two owners, and the fill pattern and label of its kind."""

    interval: Interval
    texture: str
    label: str


def draw_points(plot: Plot, scene: Scene, y: float) -> float:
    """Draw all rows from `y` downwards, and return the y position below them."""
    data = scene.answers.data
    if not data:
        return y
    if len(data) <= MOST_ROWS:  # there is room to treat all as affected, with a row each
        affected = data
        quiet = []
    else:
        affected = [point for point in data if _is_affected(point)]
        quiet = [point for point in data if not _is_affected(point)]
    if len(affected) > MOST_ROWS:
        plot.heading(y + 8, "Number of affected data points")
        return _draw_counts(plot, data, y + 14)
    plot.heading(y + 8, "Data point owners")
    y += 14
    for point in affected:
        _draw_row(plot, scene, point, y)
        y += ROW
    if quiet:
        everything = f"all {len(quiet)}" if len(quiet) > 1 else "all"
        plot.name(y + _BASELINE, quantity(len(quiet), "other") if affected else everything)
        plot.canvas.rect(
            plot.left, y + _BAR_TOP, plot.right - plot.left, ROW - 4, fill="#d9e7ef", rx=1.5
        )
        text = "one live owner each throughout, except during handovers"
        plot.canvas.text(plot.left + 8, y + _BASELINE, text, _FONT, fill=FAINT)
        y += ROW
    return y + 4


def _is_affected(point: Ownership) -> bool:
    """Return whether a data point ends ownerless, was disabled, or has a gap or overlap."""
    return bool(
        point.ends_ownerless
        or point.disabled
        or any(gap.length >= NOTABLE for gap in point.gaps + point.unanswered)
        or any(overlap.interval.length >= BRIEF for overlap in _overlaps(point))
    )


def _draw_row(plot: Plot, scene: Scene, point: Ownership, y: float) -> None:
    name = scene.name((point.system, point.datum))
    plot.name(y + _BASELINE, name)
    plot.canvas.rect(
        plot.left, y + _BAR_TOP, plot.right - plot.left, BAR, fill="#ffffff", stroke="#dddddd"
    )
    overlaps = [overlap for overlap in _overlaps(point) if overlap.interval.length >= BRIEF]
    spans = scene.live_spans(point)
    _draw_owners(plot, scene, point, spans, overlaps, y)
    _draw_gaps(plot, name, point, y)
    for interval in point.disabled:
        _label_first(plot, without(interval, (owned for owned, _ in spans)), "disabled", y, FAINT)
    for gap in _gaps(point, plot.end):
        if gap.length >= NOTABLE:
            _label_gap(plot, gap, spans, y)
    for interval in _service_failures(point):
        for text in (f"service fails {_seconds(interval)}", _seconds(interval)):
            if _label(plot, interval, text, y, fill="#ffffff", halo=PROBLEM):
                break
    for overlap in overlaps:
        _draw_overlap(plot, name, overlap, y)


def _service_failures(point: Ownership) -> list[Interval]:
    """Return the outages of a failing service, across handovers; a longer gap has its own label."""
    gaps = [gap for gap in point.gaps if gap.length >= NOTABLE]
    parts = (part for outage in point.unanswered for part in without(outage, gaps))
    return [part for part in parts if common([part], point.failing)]


def _draw_owners(
    plot: Plot,
    scene: Scene,
    point: Ownership,
    spans: Sequence[tuple[Interval, str]],
    overlaps: Sequence[_Overlap],
    y: float,
) -> None:
    """Draw a bar for each (interval, owner) in `spans`, labelled where no overlap covers it."""
    key = (point.system, point.datum)
    name = scene.name(key)
    fill = colour(scene.points[key])
    covered = [overlap.interval for overlap in overlaps if overlap.texture != "leftover"]
    original = scene.original_owners(spans)
    is_shared = scene.recording.points[key].type not in ONE_OWNER
    for interval, id in spans:
        x, width = plot.across(interval)
        hover = f"{id} owns {name}, {interval.begin:.2f} s to {interval.end:.2f} s"
        shade = pale(fill) if id in original else fill
        plot.canvas.rect(x, y + _BAR_TOP, width, BAR, hover, fill=shade)
        if not is_shared:
            _label_first(plot, without(interval, covered), id, y, on(shade))
    if is_shared and spans:
        text = f"on {quantity(len(original), 'node')}"
        first_interval, _ = min(spans)
        _label_first(plot, [Interval(first_interval.begin, plot.end)], text, y, INK)


def _label_gap(plot: Plot, gap: Interval, spans: Sequence[tuple[Interval, str]], y: float) -> None:
    """Draw the longest label that fits in a gap, or on the preceding owner's bar."""
    earlier = [(owned, owner) for owned, owner in spans if owned.end <= gap.begin + BRIEF]
    for text in (f"no owner {_seconds(gap)}", _seconds(gap)):
        if _label(plot, gap, text, y, fill="#ffffff", halo=PROBLEM):
            return
        if earlier:
            last_owned, last_owner = max(earlier)
            if _label_before(plot, gap, text, y, owned=last_owned, owner=last_owner):
                return


def _draw_overlap(plot: Plot, name: str, overlap: _Overlap, y: float) -> None:
    """Draw an overlap over the owner's bar, or a leftover as a thin strip below it."""
    interval, texture, text = overlap
    x, width = plot.across(interval, least=3)
    hover = f"{name}: {text}, {interval.begin:.2f} s to {interval.end:.2f} s"
    is_leftover = texture == "leftover"
    top = y + BAR + _BAR_TOP if is_leftover else y + _BAR_TOP
    height = 4.0 if is_leftover else BAR
    plot.canvas.rect(
        x, top, width, height, hover, fill=f"url(#{texture})", stroke=INK, stroke_width=0.7
    )
    if is_leftover:
        return
    for label in (f"{text}, {_seconds(interval)}", text, "two"):
        if _label(plot, interval, label, y, fill=INK, halo="#ffffff"):
            return


def _draw_gaps(plot: Plot, name: str, point: Ownership, y: float) -> None:
    """Draw the intervals without a live owner, and highlight those without an answer."""
    for fill, text, intervals in (
        ("url(#answered)", "no live owner", _gaps(point, plot.end)),
        (PROBLEM, "no answer", _unanswered(point, plot.end)),
    ):
        for interval in intervals:
            hover = f"{name}: {text}, {interval.begin:.2f} s to {interval.end:.2f} s"
            if interval.length < NOTABLE:  # a handover, which gets only a thin line
                plot.canvas.rect(plot.x(interval.begin), y + _BAR_TOP, 1, BAR, hover, fill=INK)
            else:
                x, width = plot.across(interval, least=3)
                plot.canvas.rect(x, y + 1, width, BAR + 2, hover, fill=fill)


def _overlaps(point: Ownership) -> Iterator[_Overlap]:
    for intervals, texture, text in (
        (point.leftover, "leftover", "leftover"),
        (point.apart, "apart", "split brain"),
        (point.together, "double", "two owners"),
    ):
        yield from (_Overlap(interval, texture, text) for interval in intervals)


def _seconds(interval: Interval) -> str:
    """Format an interval's length compactly for a label."""
    decimals = 1 if interval.length < 10 else 0
    return f"{interval.length:.{decimals}f} s"


def _label(plot: Plot, interval: Interval, text: str, y: float, fill: str, halo: str) -> bool:
    """Draw a label inside an interval if it fits, and return whether it did."""
    x, width = plot.across(interval)
    if width <= width_of(text, _FONT, bold=True) + 6:
        return False
    _write(plot, x + width / 2, text, y, text_anchor="middle", fill=fill, halo=halo)
    return True


def _label_before(
    plot: Plot, gap: Interval, text: str, y: float, owned: Interval, owner: str
) -> bool:
    """Label a narrow gap on its left, after the owner's name; return whether the label fits."""
    end = plot.x(gap.begin) - 5
    begin = plot.x(owned.begin) + width_of(owner, _FONT) + 12
    if end - width_of(text, _FONT, bold=True) <= begin:
        return False
    _write(plot, end, text, y, text_anchor="end", fill=PROBLEM_TEXT, halo="#ffffff")
    return True


def _write(
    plot: Plot, x: float, text: str, y: float, text_anchor: str, fill: str, halo: str
) -> None:
    plot.canvas.text(
        x, y + _BASELINE, text, _FONT, text_anchor=text_anchor, fill=fill,
        font_weight="bold", paint_order="stroke", stroke=halo, stroke_width=3,
    )  # fmt: skip


def _label_first(plot: Plot, pieces: Sequence[Interval], text: str, y: float, fill: str) -> None:
    """Draw a label in the first of `pieces` that is wide enough."""
    for piece in pieces:
        x, width = plot.across(piece)
        if width > width_of(text, _FONT) + 10:
            plot.canvas.text(x + 5, y + _BASELINE, text, _FONT, fill=fill)
            return


def _draw_counts(plot: Plot, data: Sequence[Ownership], y: float) -> float:
    """Draw the numbers of data points with a gap or an overlap as area charts."""
    for text, fill, intervals in (
        ("no answer", PROBLEM, [gap for point in data for gap in _unanswered(point, plot.end)]),
        (
            "no live owner",
            "url(#answered)",
            [gap for point in data for gap in _gaps(point, plot.end)],
        ),
        ("disabled", FAINT, [span for point in data for span in point.disabled]),
        ("two owners", "url(#double)", [span for point in data for span in point.together]),
        ("split brain", "url(#apart)", [span for point in data for span in point.apart]),
        ("leftover", "url(#leftover)", [span for point in data for span in point.leftover]),
    ):
        notable = [interval for interval in intervals if interval.length >= BRIEF]
        if not notable:
            continue
        plot.name(y + COUNTED / 2 + 4, text)
        draw_area(plot, notable, y, COUNTED, fill=fill)
        y += COUNTED + 8
    return y


def _gaps(point: Ownership, end: float) -> list[Interval]:
    """Return the intervals without a live owner: the whole time, if it never had one."""
    return _enabled(point, end) if point.placed is None else point.gaps


def _unanswered(point: Ownership, end: float) -> list[Interval]:
    """Return the intervals without an answer: the whole time, if it never had a live owner."""
    return _enabled(point, end) if point.placed is None else point.unanswered


def _enabled(point: Ownership, end: float) -> list[Interval]:
    return without(Interval(point.added, end), point.disabled)
