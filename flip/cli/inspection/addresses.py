"""The section of ``flip status`` about addresses managed by the built-in provider."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

from flip.cli.page import Cell, Page

MOST_LINES = 10  # conflicts and missing addresses listed per system


def show(status: Mapping[str, Any], page: Page) -> None:
    """Print a summary line per system with addresses, and a line per address problem."""
    for name, system in status["systems"].items():
        managed = system["addresses"]
        if not managed:
            continue
        here = [one for one in managed.values() if one["interface"] is not None]
        if here:
            interfaces = ", ".join(sorted({one["interface"] for one in here}))
            left = [one["left"] for one in here if one["left"] is not None]
            lease = f"; if flip dies, the kernel removes them in {min(left):.1f} s" if left else ""
            points = "1 data point" if len(here) == 1 else f"{len(here)} data points"
            text = f"addresses of {points} are on {interfaces}{lease}"
            page.paragraph(Cell(f"{name}:"), text)
        _show_verified(name, managed, page)
        _show_problems(name, managed, page)
    if muted := status.get("muted"):
        from flip.log import few

        text = f"{few(muted, MOST_LINES)}; another host answers, and this node has no quorum"
        page.paragraph(Cell("muted:", "red"), text)


def _show_verified(name: str, managed: Mapping[str, Any], page: Page) -> None:
    ages = {ip: age for one in managed.values() for ip, age in one.get("verified", {}).items()}
    if ages:
        from flip.log import few

        text = f"a peer has verified {few(list(ages), MOST_LINES)} in the last"
        page.paragraph(Cell(f"{name}:"), f"{text} {math.ceil(max(ages.values()))} s")


def _show_problems(name: str, managed: Mapping[str, Any], page: Page) -> None:
    problems = [
        (datum, f"address conflict with {one['conflict']}")
        for datum, one in managed.items()
        if one["conflict"] is not None
    ]
    problems += [
        (datum, f"missing: {', '.join(one['missing'])}")
        for datum, one in managed.items()
        if one["missing"]
    ]
    problems += [
        (datum, f"peers get no answer for {', '.join(one['unanswered'])}")
        for datum, one in managed.items()
        if one.get("unanswered")
    ]
    for datum, problem in problems[:MOST_LINES]:
        page.paragraph(Cell(f"{name} {datum}:", "red"), problem)
    if len(problems) > MOST_LINES:
        page.line(f"{name}: {len(problems) - MOST_LINES} more; --json shows all")
