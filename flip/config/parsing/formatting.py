"""Lays out a JSON value as people write it: on one line where it fits, and otherwise indented."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping
from typing import Any

from flip.base.escaping import escape_line
from flip.config.locations import JsonPath, printable

WIDTH = 100  # columns


def format_value(
    value: Any,
    *,
    indent: str = "",
    label: str = "",
    comments: Mapping[JsonPath, str] = frozendict(),
    expanded: Collection[JsonPath] = (),
) -> str:
    """Return the text of a value, without a final line break.

    :param indent: the indentation of the line on which the text will begin.
    :param label: what precedes the value; see `label_of`.
    :param comments: each is written above the value at its path.
    :param expanded: the paths of the values that take several lines even if they fit on one.
    """
    around_comments = {path[:length] for path in comments for length in range(len(path))}
    multiline = {*expanded, *around_comments}

    def lines(path: JsonPath, label: str, value: Any, comma: str) -> Iterator[str]:
        margin = indent + "  " * len(path)
        if path in comments:
            yield f"{margin}// {escape_line(comments[path])}"
        line = f"{margin}{label}{_on_one_line(value)}{comma}"
        stays_on_one_line = path not in multiline and len(line) <= WIDTH
        if not isinstance(value, dict | list) or stays_on_one_line:
            yield line
            return
        if isinstance(value, dict):
            opening = "{"
            closing = "}"
            labels = {name: label_of(name) for name in value}
        else:
            opening = "["
            closing = "]"
            labels = dict.fromkeys(range(len(value)), "")
        yield f"{margin}{label}{opening}"
        for number, (key, child_label) in enumerate(labels.items(), 1):
            separator = "," if number < len(value) else ""
            yield from lines((*path, key), child_label, value[key], separator)
        yield f"{margin}{closing}{comma}"

    return "\n".join(lines((), label, value, comma="")).removeprefix(indent)


def label_of(name: str) -> str:
    """Return the text before the value of an object's member."""
    return f"{_on_one_line(name)}: "


def _on_one_line(value: Any) -> str:
    return printable(json.dumps(value, ensure_ascii=False))
