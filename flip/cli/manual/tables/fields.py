"""The rows for the fields of JSON documents, from their `TypedDict` declarations."""

from __future__ import annotations

import ast
from collections.abc import Iterator

from flip.cli.manual.tables.comments import Documented, SourceFile, source_file

STATUS_TYPES = "monitoring/assessment/status_types.py"
OWN_TABLE = ("DataStatus", "MemberStatus", "SystemStatus")  # parts of `NodeStatus`


def field_rows(module: str, type_name: str, heading: str = "field") -> Iterator[tuple[str, ...]]:
    """Yield the names of the columns, and the path and the meaning of each field."""
    yield heading, "meaning"
    for path, field in _fields(source_file(module), type_name):
        yield f"`{path}`", field.text


def shown_field_rows(type_name: str, heading: str) -> Iterator[tuple[str, ...]]:
    """Yield the rows of a part of the status, with a column for the labels of ``flip status``."""
    yield heading, "shown as", "meaning"
    for path, field in _fields(source_file(STATUS_TYPES), type_name):
        yield f"`{path}`", field.labelled.get("Shown as", ""), field.text


def _fields(source: SourceFile, type_name: str) -> Iterator[tuple[str, Documented]]:
    """Yield each field with its path, followed by the fields within it."""
    for field in source.members(type_name):
        yield field.name, field
        steps, inner_type = _content(field.annotation)
        if source.defines(inner_type) and inner_type not in OWN_TABLE:
            for path, inner in _fields(source, inner_type):
                yield f"{field.name}{steps}.{path}", inner


def _content(annotation: ast.expr | None) -> tuple[str, str]:
    """Return the steps of a path through the lists and dicts of a type, and the type within."""
    match annotation:
        case ast.Subscript(ast.Name("list"), item):
            steps, name = _content(item)
            return f"[]{steps}", name
        case ast.Subscript(ast.Name("dict"), ast.Tuple([_, value])):
            steps, name = _content(value)
            return f".NAME{steps}", name
        case ast.Subscript(ast.Name("NotRequired"), inner) | ast.BinOp(
            inner, _, ast.Constant(None)
        ):
            return _content(inner)
        case ast.Name(name):
            return "", name
        case _:
            return "", ""
