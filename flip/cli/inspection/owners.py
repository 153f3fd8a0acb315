"""The page of ``flip status NAME``: the owner of one data point, or a table of several."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from flip.cli.page import Cell, Page, Row, lasted, when

Ownership = Mapping[str, Any]  # of one data point, in the answer to ``where``


def show_owners(answer: Mapping[str, Any], page: Page) -> None:
    """Print a `where` response: details for a single data point, or a table for several."""
    points = answer["points"]
    if len(points) == 1:
        _show_point(points[0], page, in_touch=answer["in_touch"])
    elif points:
        _show_points(points, answer["more"], page)
    elif answer["known"]:
        page.line("no data points")


def _show_point(point: Ownership, page: Page, *, in_touch: bool) -> None:
    name = Cell(f"{point['datum']} ({point['system']})", "bold")
    arrival = point["since"]  # the event in which the owner acquired it
    since = ""
    if arrival is not None:
        age = max(time.time() - arrival["time"], 0)
        since = f", since {when(arrival['time'])} ({lasted(age)})"
    if point["servers"]:
        page.line(name, " is on ", _servers(point), since)
    elif not point["disabled"]:
        page.line(name, " has ", Cell("NO OWNER", "bold red"))
    if arrival is not None:
        page.paragraph(Cell("reason:"), arrival["text"])
    if point["why"]:  # this node has not yet applied the placement
        page.paragraph(Cell("on this node:"), point["why"])
    if point["disabled"]:
        page.line(
            name, " is ", Cell("DISABLED", "yellow"), f" until 'flip enable {point['system']}'"
        )
    else:
        _show_next_owner(point, page, in_touch=in_touch)


def _show_next_owner(point: Ownership, page: Page, *, in_touch: bool) -> None:
    next_owner = point["next"]
    if not in_touch:
        page.paragraph(Cell("next owner:"), "none, because there is no quorum; see 'flip status'")
    elif obstacle := point["next_obstacle"]:
        page.paragraph(Cell("next owner:"), f"none; {obstacle}")
    elif next_owner is not None:
        page.line("next owner: ", next_owner)
    elif point["servers"]:
        page.line("next owner: none, because no other node can take over")


def _servers(point: Ownership) -> Cell:
    """Return a cell that lists the claiming nodes, noting transitions and unreachable nodes."""
    owners = []
    for id, phase in point["servers"].items():
        notes = [] if phase == "held" else [phase]
        if id in point["unreached"]:
            notes.append("UNREACHABLE")
        if id in point["broken"]:
            notes.append("NOT WORKING")
        owners.append(f"{id} ({', '.join(notes)})" if notes else id)
    return Cell(", ".join(owners), "red" if point["unreached"] or point["broken"] else "green")


def _show_points(points: list[Ownership], more: int, page: Page) -> None:
    rows: list[Row] = [["DATA POINT", "SYSTEM", "OWNER"]]
    for point in points:
        vacant = Cell("DISABLED", "yellow") if point["disabled"] else Cell("NONE", "bold red")
        servers = _servers(point) if point["servers"] else vacant
        rows.append([point["datum"], point["system"], servers])
    page.table(rows)
    if more:
        page.line(f"and {more} more")
