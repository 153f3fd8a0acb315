"""The node lanes, showing each node's state, its peers' view of it, and what it holds.

A lane is a horizontal strip on the time axis. Its background shows the state of the node's process,
its bars show the data points that the machine serves, and a thin strip at its bottom shows the
opinion of the node's peers. Sizes are in pixels, y grows downwards, and a text's y is its baseline.
"""

from __future__ import annotations

from collections.abc import Sequence

from flip.base.plurals import quantity
from flip.simulation.picture.palette import CALM, CAUTION, FAINT, INK, MANY, PROBLEM, colour, on
from flip.simulation.picture.plot import Plot, draw_area
from flip.simulation.picture.scene import Bar, Lane, Scene
from flip.simulation.picture.svg import fitted, width_of
from flip.simulation.report.failures import Opinion
from flip.simulation.report.series import Interval, common, total

# By state of a lane (`scene.Lane.states`). A `url` names a pattern of `palette.textures`.
FILLS = {
    "running": CALM,
    "stopped": "url(#stopped)",
    "frozen": "url(#frozen)",
    "cut": "url(#cut)",
    "leaving": "url(#leaving)",
}
# The labels of those states; "running" is the normal one, and has none.
WORDS = {"stopped": "not running", "frozen": "frozen", "cut": "isolated", "leaving": "leaving"}
OPINIONS = {
    Opinion.SUSPECTED: CAUTION,
    Opinion.DOWN_AT_SOME: PROBLEM,
    Opinion.DOWN_AT_ALL: PROBLEM,
}
_OPINION_LABELS = {
    Opinion.SUSPECTED: "suspected",
    Opinion.DOWN_AT_SOME: "seen as down by some peers",
    Opinion.DOWN_AT_ALL: "seen as down by all peers",
}
MOST_LANES = 60  # above this many nodes, those without events are merged into one band
MOST_NAMED = 4  # above this many data points on a node, the bars are too thin for labels
MOST_ROWS = 16  # above this many data points on a node, only their count is drawn
OPINION = 5.0  # height of the peer view strip below a lane's bars
GAP = 6.0  # between lanes
SMALL = 9.5  # font size of a data point's name, in pixels
SHORTEST = 60.0  # minimum bar width for a truncated name, in pixels
# The height of one data point's bar, for few, several and many lanes.
_TALL_BAR = 13.0
_MEDIUM_BAR = 9.0  # also the least height that has room for a name
_THIN_BAR = 6.0
_FEW_LANES = 6
_SEVERAL_LANES = 16
_THIN_GAP = 3  # between lanes with thin bars
_THINNEST_ROW = 4.0
_ROW_GAP = 1  # above each row of bars
_OPINION_GAP = 3  # between the bars and the peer view strip
_CHART_BARS = 4.5  # the height of a crowded lane's chart, in bars
_STATE_FONT = 10  # font size of a state's label
_LABELLED_LANE = 12  # the least height of a lane's bars that has room for that label
_NAME_PADDING = 4  # on each side of a name in a bar
_BAND = 20  # height of the band of nodes without events
_BAND_BASELINE = 14


def draw_lanes(plot: Plot, scene: Scene, y: float) -> float:
    """Draw all lanes from `y` downwards, and return the y position below the last one."""
    lanes = scene.lanes
    others = list[Lane]()
    if len(lanes) > MOST_LANES:
        named_by_faults = {name for fault in scene.faults for name in fault.named}
        notable = [lane for lane in lanes if lane.is_eventful or lane.id in named_by_faults]
        lanes = notable[:MOST_LANES]
        drawn = {lane.id for lane in lanes}
        others = [lane for lane in scene.lanes if lane.id not in drawn]
    height = _bar_height(len(lanes))
    gap = GAP if height > _THIN_BAR else _THIN_GAP
    for lane in lanes:
        y = _draw_lane(plot, scene, lane, y, height) + gap
    if others:
        y = _draw_band(plot, others, y) + GAP
    return y


def _bar_height(lanes: int) -> float:
    """Return the height of one data point's bar for this number of lanes."""
    if lanes <= _FEW_LANES:
        return _TALL_BAR
    if lanes <= _SEVERAL_LANES:
        return _MEDIUM_BAR
    return _THIN_BAR


def _draw_lane(plot: Plot, scene: Scene, lane: Lane, y: float, height: float) -> float:
    """Draw a lane with bars of at most `height`, and return the y position below it."""
    crowded = len(lane.rows) > MOST_ROWS
    row_height = height if len(lane.rows) <= MOST_NAMED else max(height / 2, _THINNEST_ROW)
    row_pitch = row_height + _ROW_GAP
    bars_height = _CHART_BARS * height if crowded else max(len(lane.rows), 1) * row_pitch
    bottom = y + bars_height + _OPINION_GAP + OPINION
    plot.name(y + bars_height / 2 + 5, lane.id, bold=True)
    for interval, state in lane.states:
        x, width = plot.across(interval)
        hover = f"{lane.id}: {WORDS.get(state, state)}, {_times(interval)}"
        plot.canvas.rect(
            x, y, width, bottom - y, hover, fill=FILLS[state], stroke="#d0d0d0", stroke_width=0.6
        )
    if crowded:
        served = [bar.interval for row in lane.rows for bar in row]
        draw_area(plot, served, y + _ROW_GAP, bars_height, fill=MANY)
    else:
        for number, row in enumerate(lane.rows):
            row_top = y + _ROW_GAP + number * row_pitch
            for bar in row:
                _draw_bar(plot, scene, lane, bar, y=row_top, height=row_height)
    if bars_height >= _LABELLED_LANE:
        _draw_state_labels(plot, lane, y, bars_height)
    _draw_opinions(plot, lane, bottom - OPINION)
    return bottom


def _draw_bar(plot: Plot, scene: Scene, lane: Lane, bar: Bar, y: float, height: float) -> None:
    x, width = plot.across(bar.interval, least=1.0)
    name = scene.name(bar.point)
    hover = f"{lane.id} serves {name}, {_times(bar.interval)}"
    fill = colour(scene.points[bar.point])
    plot.canvas.rect(x, y, width, height, hover, fill=fill, rx=1.5)
    for dead in common([bar.interval], _without_process(lane)):
        # The resource is still active on the machine, but no process manages it.
        dead_x, dead_width = plot.across(dead)
        plot.canvas.rect(
            dead_x, y, dead_width, height, f"{name} is left over on {lane.id}, {_times(dead)}",
            fill="#ffffff", fill_opacity=0.62, stroke=fill, stroke_dasharray="3 2",
        )  # fmt: skip
    padding = 2 * _NAME_PADDING
    if height >= _MEDIUM_BAR and width > min(width_of(name, SMALL), SHORTEST) + padding:
        label = fitted(name, width - padding, SMALL)
        baseline = y + height / 2 + 3.5
        plot.canvas.text(x + _NAME_PADDING, baseline, label, SMALL, fill=on(fill))


def _without_process(lane: Lane) -> list[Interval]:
    return [interval for interval, state in lane.states if state == "stopped"]


def _draw_state_labels(plot: Plot, lane: Lane, y: float, bars_height: float) -> None:
    """Label each state where the label fits, preferably in a row without a bar."""
    for interval, state in lane.states:
        word = WORDS.get(state, "")
        x, width = plot.across(interval)
        if word and width > width_of(word, _STATE_FONT, bold=True) + 10:
            baseline = y + _label_middle(lane, interval, bars_height) + 4
            plot.canvas.text(
                x + width / 2, baseline, word, _STATE_FONT, text_anchor="middle", fill=INK,
                font_weight="bold", paint_order="stroke", stroke="#ffffff", stroke_width=3,
            )  # fmt: skip


def _label_middle(lane: Lane, interval: Interval, bars_height: float) -> float:
    """Return how far below the top of a lane to centre the label of an interval."""
    free_rows = [
        number
        for number, row in enumerate(lane.rows)
        if not common([interval], [bar.interval for bar in row])
    ]
    partly_free = 0 < len(free_rows) < len(lane.rows)
    if partly_free and len(lane.rows) <= MOST_NAMED:
        middle_row = free_rows[len(free_rows) // 2]
        return (middle_row + 0.5) * bars_height / len(lane.rows)
    return bars_height / 2


def _draw_opinions(plot: Plot, lane: Lane, y: float) -> None:
    for interval, opinion in lane.opinions:
        if opinion is Opinion.ALIVE:
            continue
        x, width = plot.across(interval, least=1.5)
        height = OPINION if opinion is not Opinion.DOWN_AT_SOME else OPINION / 2
        hover = f"{lane.id} is {_OPINION_LABELS[opinion]}, {_times(interval)}"
        plot.canvas.rect(x, y, width, height, hover, fill=OPINIONS[opinion])


def _draw_band(plot: Plot, lanes: Sequence[Lane], y: float) -> float:
    """Draw the nodes without events as a single band."""
    held = sum(len(row) for lane in lanes for row in lane.rows)
    plot.name(y + _BAND_BASELINE, quantity(len(lanes), "other"))
    plot.canvas.rect(plot.left, y, plot.right - plot.left, _BAND, fill=CALM, stroke="#d0d0d0")
    never_started = sum(total(_without_process(lane)) >= plot.end for lane in lanes)
    running = f"{quantity(len(lanes) - never_started, 'node')} running throughout"
    text = f"{running} with no changes, holding {quantity(held, 'data point')}"
    plot.canvas.text(plot.left + 8, y + _BAND_BASELINE, text, 10.5, fill=FAINT)
    return y + _BAND


def _times(interval: Interval) -> str:
    return f"{interval.begin:.2f} s to {interval.end:.2f} s ({interval.length:.2f} s)"
