"""The ``#:`` comments with which declarations document themselves.

As in Sphinx, such a comment stands on the lines directly above its declaration. Unlike an attribute
or a docstring, it takes no memory in the daemon, and can precede a key of a dict or a value of a
`Literal`. It is Markdown, and its links are relative to docs/reference/.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple

import flip

PREFIX = "#:"
_LABELLED = re.compile(r"(Action|Event|Shown as): (.*)")  # a line that begins a further column


class Documented(NamedTuple):
    """A member of an enum, a value of a `Literal` or a field of a `TypedDict`.

    :ivar text: the comment up to its first label; empty without a comment.
    :ivar labelled: the text after each label, such as "Action".
    :ivar annotation: the type of a field.
    """

    name: str
    text: str
    labelled: dict[str, str]
    annotation: ast.expr | None


class SourceFile:
    """The classes and types that a module declares at its top level."""

    def __init__(self, source: str) -> None:
        self._lines = source.splitlines()
        self._definitions: dict[str, ast.AST] = {}
        for statement in ast.parse(source).body:
            match statement:
                case ast.ClassDef(name):
                    self._definitions[name] = statement
                case ast.Assign([ast.Name(name)], value):
                    self._definitions[name] = value

    def defines(self, name: str) -> bool:
        """Return whether the module itself defines a name."""
        return name in self._definitions

    def members(self, name: str) -> Iterator[Documented]:
        """Yield the members of a definition in their order, beginning with the inherited ones."""
        match self._definitions[name]:
            case ast.ClassDef(bases=bases, body=body):
                for base in bases:
                    if isinstance(base, ast.Name) and self.defines(base.id):
                        yield from self.members(base.id)
                yield from self._attributes(body)
            case ast.Subscript(ast.Name("Literal"), ast.Tuple(values)):
                for value in values:
                    yield self._documented(ast.literal_eval(value), value.lineno)
            case ast.Call(ast.Name("TypedDict"), [_, ast.Dict(keys, annotations)]):
                for key, annotation in zip(keys, annotations, strict=True):
                    assert key is not None
                    yield self._documented(ast.literal_eval(key), key.lineno, annotation)
            case _:
                raise TypeError(f"{name} is not a class, a Literal or a TypedDict")

    def _attributes(self, body: list[ast.stmt]) -> Iterator[Documented]:
        for statement in body:
            match statement:
                case ast.Assign([ast.Name(name)]):
                    yield self._documented(name, statement.lineno)
                case ast.AnnAssign(ast.Name(name), annotation):
                    yield self._documented(name, statement.lineno, annotation)

    def _documented(self, name: str, line: int, annotation: ast.expr | None = None) -> Documented:
        """Return a declaration with its comment; `line` counts from 1."""
        upwards = (text.strip() for text in reversed(self._lines[: line - 1]))
        comment = list(takewhile(lambda text: text.startswith(PREFIX), upwards))
        parts: dict[str, list[str]] = {"": []}
        label = ""
        for text in reversed(comment):
            text = text.removeprefix(PREFIX).strip()
            if match := _LABELLED.fullmatch(text):
                label, text = match.groups()
            parts.setdefault(label, []).append(text)
        texts = {label: " ".join(lines) for label, lines in parts.items()}
        meaning = texts.pop("")
        return Documented(name, meaning, texts, annotation)


@cache
def source_file(path: str) -> SourceFile:
    """Read a module of flip without importing it; `path` is relative to the package."""
    return SourceFile(Path(flip.__file__).parent.joinpath(path).read_text(encoding="utf-8"))
