"""``flip status NAME``: the owner of a data point, since when and why, and the next owner."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from typing import Any

from flip.cli.page import Cell, Page, Row, lasted, when

NOTHING_FOUND = 1  # exit status

Point = Mapping[str, Any]


def found(answer: Mapping[str, Any], what: str) -> int:
    """Return the exit status, and print an error if the name is unknown."""
    if answer["points"] or answer.get("known"):
        return 0
    text = f"no data point matches {what}; expected a data point, a system, or a node"
    print(f"flip status: {text}", file=sys.stderr)
    return NOTHING_FOUND


def show(answer: Mapping[str, Any], page: Page) -> None:
    """Print a `where` response: details for a single data point, or a table for several."""
    points = answer["points"]
    if len(points) == 1:
        _show_one(points[0], page, in_touch=answer["in_touch"])
    elif points:
        _show_all(points, answer["more"], page)
    elif answer.get("known"):
        page.line("no data points")


def _show_one(point: Point, page: Page, *, in_touch: bool) -> None:
    name = Cell(f"{point['datum']} ({point['system']})", "bold")
    arrival, next_owner = point["since"], point["next"]
    since = ""
    if arrival is not None:
        since = f", since {when(arrival['time'])} ({lasted(max(time.time() - arrival['time'], 0))})"
    if point["servers"]:
        page.line(name, " is on ", _servers(point), since)
    else:
        page.line(name, " has ", Cell("NO OWNER", "bold red"))
    if arrival is not None:
        page.paragraph(Cell("reason:"), arrival["text"])
    if point["why"]:
        page.paragraph(Cell("on this node:"), point["why"])
    if not in_touch:
        page.paragraph(Cell("next owner:"), "none, because there is no quorum; see 'flip status'")
    elif next_owner is not None:
        page.line("next owner: ", next_owner)
    elif point["servers"]:
        page.line("next owner: none, because no other node can take over")


def _servers(point: Point) -> Cell:
    """Return a cell that lists the claiming nodes, noting transitions and unreachable nodes."""
    owners = []
    for id, phase in point["servers"].items():
        notes = [] if phase == "held" else [phase]
        if id in point["unreached"]:
            notes.append("UNREACHABLE")
        owners.append(f"{id} ({', '.join(notes)})" if notes else id)
    return Cell(", ".join(owners), "red" if point["unreached"] else "green")


def _show_all(points: list[Point], more: int, page: Page) -> None:
    rows: list[Row] = [["DATA POINT", "SYSTEM", "OWNER"]]
    for point in points:
        servers = _servers(point) if point["servers"] else Cell("NONE", "bold red")
        rows.append([point["datum"], point["system"], servers])
    page.table(rows)
    if more:
        page.line(f"and {more} more")
