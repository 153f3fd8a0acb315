"""The layout of the whole picture, from the title to the legend.

From top to bottom: the title, the labels of the faults, one lane per node, one row per data point,
the time axis and the legend. Positions are in pixels, y grows downwards, and a text's y is its
baseline. A fault that lasts is drawn as a shaded band, and a momentary one as a triangle.
"""

from __future__ import annotations

from collections.abc import Sequence

from flip.base.plurals import portion, quantity
from flip.simulation.picture import palette
from flip.simulation.picture.lanes import FILLS, WORDS, draw_lanes
from flip.simulation.picture.palette import CAUTION, FAINT, INK, PROBLEM, colour, pale
from flip.simulation.picture.plot import NAME, Plot
from flip.simulation.picture.points import BRIEF, draw_points
from flip.simulation.picture.scene import FaultSpan, Scene
from flip.simulation.picture.svg import Canvas, fitted, width_of
from flip.simulation.report.answers import Answers
from flip.simulation.report.recording import Recording

WIDTH = 1200.0
RIGHT = 28.0  # right margin
NARROWEST = 104.0  # minimum width of the name column
WIDEST = 190.0  # maximum width of the name column
LABEL = 11.0  # font size of a fault label
MARK = 18.0  # height of a row of fault labels
MOST_MARKS = 8  # maximum rows of labels; faults that do not fit are unlabelled
_LABEL_GAP = 14  # the least space after a fault's label or band, within its row
_MARGIN = 16  # left of the heading
# The baselines of the heading's lines, and where the heading ends without and with a violation.
_TITLE_Y = 28
_SUMMARY_Y = 48
_CLUSTER_Y = 65
_VIOLATION_Y = 82
_HEADING_END = 76.0
_VIOLATION_END = 92.0
_TITLE_FONT = 16
_TITLE_MEASURE = 21  # the size at which the title is fitted: it is bold, and some fonts are wide

SIZE = 10.5  # font size of the legend
SWATCH = 16.0  # width of a colour sample in the legend
LINE = 18.0  # height of a line of the legend
_SWATCH_GAP = 5  # between a colour sample and its text
_ENTRY_GAP = 16  # between two entries of the legend


def draw(recording: Recording, answers: Answers) -> str:
    """Return a run as an SVG document."""
    scene = Scene(recording, answers)
    canvas = Canvas(WIDTH)
    palette.textures(canvas)
    canvas.rect(0, 0, "100%", "100%", fill="#ffffff")
    names = [*recording.process_states, *map(scene.name, scene.points)]
    longest = max((width_of(name, NAME, bold=True) for name in names), default=0.0)
    name_column = min(max(longest + 20, NARROWEST), WIDEST)
    plot = Plot(canvas, scene.end, left=name_column, right=WIDTH - RIGHT)
    labels_top = _draw_title(plot, scene)
    label_rows = _label_rows(plot, scene.faults)
    row_count = max(label_rows.values(), default=-1) + 1
    top = labels_top + MARK * min(row_count, MOST_MARKS) + 8
    lanes_bottom = draw_lanes(plot, scene, top)
    bottom = draw_points(plot, scene, lanes_bottom + 6)
    # The grid and the faults come last: they need the height, and lie on top of the bars.
    plot.grid(top, bottom)
    _draw_faults(plot, label_rows, labels_top, bottom)
    y = plot.axis(bottom + 2)
    y = draw_legend(canvas, y + 10, plot.left, plot.right)
    return canvas.write(y + 8)


def _draw_title(plot: Plot, scene: Scene) -> float:
    """Draw the title and the summary, and return the y position below them."""
    config = scene.recording.config
    answers = scene.answers
    faults = ", ".join(mark.text for mark in scene.recording.faults if mark.began)
    room = plot.right - _MARGIN
    title = fitted(faults or "no faults", room, _TITLE_MEASURE)
    plot.canvas.text(_MARGIN, _TITLE_Y, title, _TITLE_FONT, font_weight="bold", fill=INK)
    plot.canvas.text(_MARGIN, _SUMMARY_Y, fitted(summary(answers), room, 13), 13, fill=INK)
    text = (
        f"{quantity(len(config.servers), 'node')}, quorum {config.quorum},"
        f" {quantity(len(scene.points), 'data point')}, seed {answers.seed}"
    )
    plot.canvas.text(_MARGIN, _CLUSTER_Y, fitted(text, room, 11), 11, fill=FAINT)
    if answers.violation is not None:
        violation = "SAFETY VIOLATION: " + answers.violation.splitlines()[0]
        text = fitted(violation, room, 12)
        plot.canvas.text(_MARGIN, _VIOLATION_Y, text, 12, fill=PROBLEM, font_weight="bold")
        return _VIOLATION_END
    return _HEADING_END


def summary(answers: Answers) -> str:
    """Return a one-line summary of a run's worst results, starting with the client impact."""
    parts = [
        f"Longest without a live owner: {answers.longest_gap:.2f} s,"
        f" without an answer: {answers.longest_unanswered:.2f} s"
    ]
    if answers.ownerless:
        parts.append(f"{quantity(len(answers.ownerless), 'data point')} ownerless at the end")
    if answers.failing:
        parts.append(f"{quantity(len(answers.failing), 'data point')} failing at the end")
    overlaps = [span.length for point in answers.data for span in (*point.together, *point.apart)]
    if max(overlaps, default=0) >= BRIEF:
        parts.append(f"longest with two owners: {max(overlaps):.2f} s")
    detection_times = [failure.down_everywhere for failure in answers.failures]
    detected = [seconds for seconds in detection_times if seconds is not None]
    if detection_times:
        text = f"{portion(len(detected), len(detection_times), 'failure')} detected by all"
        parts.append(f"{text}, within {max(detected):.2f} s" if detected else text)
    parts.append(f"{quantity(answers.moves, 'move')}, {answers.unnecessary} unnecessary")
    return "; ".join(parts)


def _label_rows(plot: Plot, faults: Sequence[FaultSpan]) -> dict[FaultSpan, int]:
    """Assign each fault's label to a row so that no labels overlap."""
    ends: list[float] = []  # the x position up to which each row is taken
    rows = {}
    for fault in faults:
        x, width = plot.across(fault.interval)
        begin = _label_at(plot, fault)
        end = max(x + width, begin + width_of(fault.what, LABEL, bold=True)) + _LABEL_GAP
        row = next((number for number, taken in enumerate(ends) if taken <= x), len(ends))
        if row == len(ends):
            ends.append(end)
        else:
            ends[row] = end
        rows[fault] = row
    return rows


def _label_at(plot: Plot, fault: FaultSpan) -> float:
    """Return a label's x position: beside its marker, or further left at the right edge."""
    x = plot.x(fault.interval.begin) + 8
    return max(min(x, plot.right - width_of(fault.what, LABEL, bold=True)), plot.left)


def _draw_faults(plot: Plot, rows: dict[FaultSpan, int], top: float, bottom: float) -> None:
    """Mark each fault from `top` to `bottom`, and label it in its row."""
    canvas = plot.canvas
    for fault, row in rows.items():
        x, width = plot.across(fault.interval)
        hover = f"{fault.what}: {fault.interval.begin:g} s"
        edges = [x]
        if not fault.is_moment:
            edges.append(x + width)
            hover += f" to {fault.interval.end:g} s"
            canvas.rect(x, top + 4, width, bottom - top - 4, fill="#000000", fill_opacity=0.045)
        for edge in edges:
            canvas.line(
                edge, top + 4, edge, bottom, stroke=INK, stroke_opacity=0.55,
                stroke_dasharray="4 3",
            )  # fmt: skip
        if row >= MOST_MARKS:
            continue
        y = top + MARK * row
        if fault.is_moment:
            triangle = f"M{x - 5:.1f},{y + 3:.1f} h10 l-5,9 Z"  # points down at `x`
            canvas.path(triangle, hover, fill=INK)
            baseline = y + 11
        else:
            canvas.rect(x, y + 12, width, 2.5, hover, fill=INK)
            baseline = y + 8  # above that line
        canvas.text(
            _label_at(plot, fault), baseline, fault.what, LABEL,
            font_weight="bold", fill=INK, paint_order="stroke", stroke="#ffffff",
            stroke_width=4,
        )  # fmt: skip


def draw_legend(canvas: Canvas, y: float, left: float, right: float) -> float:
    """Draw the legend from `y` downwards, and return the y position below it."""
    # Each entry is a text and a fill. A `url` names a pattern of `palette.textures`.
    lanes = [
        ("running", FILLS["running"]),
        *((WORDS[state], FILLS[state]) for state in ("stopped", "frozen", "cut", "leaving")),
        ("suspected by peers", CAUTION),
        ("seen as down (half height: by some peers)", PROBLEM),
        ("holds a data point (its colour)", colour(0)),
    ]
    rows = [
        ("owner before the faults", pale(colour(0))),
        ("different owner", colour(0)),
        ("no live owner, still answering", "url(#answered)"),
        ("no answer to clients", PROBLEM),
        ("handover", INK),
        ("two connected owners", "url(#double)"),
        ("split brain", "url(#apart)"),
        ("leftover on a killed node's host", "url(#leftover)"),
    ]
    y = _draw_entries(canvas, "Nodes:", lanes, y, left, right)
    return _draw_entries(canvas, "Data points:", rows, y, left, right)


def _draw_entries(
    canvas: Canvas, title: str, entries: list[tuple[str, str]], y: float, left: float, right: float
) -> float:
    """Draw one section of the legend, wrapping at `right`; return the y position below it."""
    canvas.text(left - 8, y + 11, title, SIZE, text_anchor="end", fill=FAINT)
    x = left
    for text, fill in entries:
        width = SWATCH + _SWATCH_GAP + width_of(text, SIZE) + _ENTRY_GAP
        if x + width > right:
            x = left
            y = y + LINE
        canvas.rect(x, y + 2, SWATCH, 10, fill=fill, stroke="#aaaaaa", stroke_width=0.6)
        canvas.text(x + SWATCH + _SWATCH_GAP, y + 11, text, SIZE, fill=INK)
        x += width
    return y + LINE
