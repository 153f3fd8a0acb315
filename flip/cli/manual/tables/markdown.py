"""Each table by the name that a page gives in its placeholder."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache, partial

from flip.cli.manual.tables.catalogs import alarm_rows, event_rows, metric_rows
from flip.cli.manual.tables.fields import STATUS_TYPES, field_rows, shown_field_rows
from flip.cli.manual.tables.settings import SECTIONS, setting_rows

TABLES: dict[str, Callable[[], Iterator[tuple[str, ...]]]] = {
    **{f"settings {section}": partial(setting_rows, section) for section in SECTIONS},
    "alarms": alarm_rows,
    "event kinds": partial(event_rows, "EventKind", "`kind`"),
    "move reasons": partial(event_rows, "MoveReason", "`reason`"),
    "event fields": partial(field_rows, "control/web/openapi.py", "EventFields"),
    "where fields": partial(field_rows, STATUS_TYPES, "WhereAnswer"),
    "node fields": partial(field_rows, STATUS_TYPES, "NodeStatus"),
    "service fields": partial(field_rows, STATUS_TYPES, "DataStatus", "`data.SYSTEM`"),
    "member fields": partial(shown_field_rows, "MemberStatus", "`members.ID`"),
    "system fields": partial(shown_field_rows, "SystemStatus", "`systems.NAME`"),
    "metrics": metric_rows,
}


@cache
def markdown_table(name: str) -> str:
    """Return one of `TABLES` as Markdown."""
    columns, *rows = TABLES[name]()
    lines = [_line(columns), "|---" * len(columns) + "|\n", *map(_line, rows)]
    return "".join(lines)


def _line(cells: tuple[str, ...]) -> str:
    escaped = (cell.replace("|", r"\|") for cell in cells)
    return f"| {' | '.join(escaped)} |\n"
