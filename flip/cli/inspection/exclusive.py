"""The section of ``flip status`` about the leases and grants of exclusive systems."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from flip.cli.page import Cell, Page, Row, lasted

MOST_POINTS = 20  # data points listed per system


def show(status: Mapping[str, Any], page: Page) -> None:
    """Print the leases that this node holds, then the grants that it has issued."""
    guard = status["guard"]
    if guard is not None:
        state = f"process {guard['pid']}" if guard["ready"] else "NOT READY"
        points = "1 data point" if guard["armed"] == 1 else f"{guard['armed']} data points"
        page.line(f"The lease watchdog ({state}) protects {points}.")
    for name, system in status["systems"].items():
        if system["grants"] is not None:
            _show_leases(name, system["grants"], page)
    voting = status["voting"]
    for name, points in voting["granted"].items():
        _show_granted(name, points, page)
    if voting["granted"]:
        page.line()


def _show_leases(name: str, grants: Mapping[str, Any], page: Page) -> None:
    voters = ", ".join(grants["voters"])
    page.line(
        Cell(f"{name} is exclusive", "bold"),
        f": each lease needs grants from {grants['quorum']} of {voters}"
        f" (lease {lasted(grants['lease'])})",
    )
    points = list(grants["points"].items())
    if not points:
        return
    rows: list[Row] = [["DATA POINT", "GRANTED BY", "LEASE LEFT", "RELEASE"]]
    for datum, point in points[:MOST_POINTS]:
        granted = ", ".join(point["granted"]) or "none"
        rows.append([datum, granted, _left(point["left"]), _release_time(point)])
    page.table(rows)
    _more(len(points), page)
    page.line()


def _left(seconds: float | None) -> str:
    if seconds is None:
        return "-"
    return lasted(seconds) if seconds > 0 else "EXPIRED"


def _release_time(point: Mapping[str, Any]) -> Cell | str:
    if point["lets_go"] is None:
        return Cell("no lease", "yellow")
    if not point["permitted"]:
        return Cell("NOW", "bold red")
    return f"in {lasted(point['lets_go'])}, unless renewed"


def _show_granted(name: str, points: Mapping[str, Any], page: Page) -> None:
    if not points:
        page.line(f"{name}: this node is a lease voter and has no active grants")
        return
    rows: list[Row] = [[f"GRANTED HERE ({name})", "TO", "RESERVED FOR"]]
    for datum, grant in list(points.items())[:MOST_POINTS]:
        rows.append([datum, grant["to"], lasted(grant["kept"])])
    page.table(rows)
    _more(len(points), page)


def _more(count: int, page: Page) -> None:
    if count > MOST_POINTS:
        page.line(f"{count - MOST_POINTS} more; --json shows all")
