"""The message templates in flip's source, for checking the messages that the manual quotes."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import flip.errors

FLIP = Path(flip.errors.__file__).parent
EXCLUDED = ("simulation", "demo")  # packages that only imitate a node
GAP = "..."  # stands for a value that is known only at run time
PLACEHOLDER = re.compile(r"\{\w+[^{}]*\}")  # a field of a log format


def templates(source: str) -> Iterator[str]:
    """Yield the string literals of a module, except docstrings, with `GAP` for each value."""
    return _templates(ast.parse(source))


def _templates(node: ast.AST) -> Iterator[str]:
    match node:
        case ast.Expr(ast.Constant()):
            return
        case ast.Constant(str(text)):
            yield PLACEHOLDER.sub(GAP, text)
        case ast.JoinedStr(parts):
            texts = (str(part.value) if isinstance(part, ast.Constant) else GAP for part in parts)
            yield PLACEHOLDER.sub(GAP, "".join(texts))
            for part in parts:
                if isinstance(part, ast.FormattedValue):
                    yield from _templates(part.value)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _templates(child)


def messages() -> set[str]:
    """Return every template that a node or a command can print.

    The first docstring line of each error class is included, because it starts the error's message.
    """
    found = {
        error.__doc__.splitlines()[0]
        for error in vars(flip.errors).values()
        if isinstance(error, type) and error.__doc__
    }
    for path in FLIP.rglob("*.py"):
        if path.relative_to(FLIP).parts[0] not in EXCLUDED:
            found.update(templates(path.read_text()))
    return found
