"""Program settings: a name or path, or an argument list."""

from __future__ import annotations

from flip.config.validation.partial import Section
from flip.config.values import Program


def program(section: Section, name: str) -> Program | None:
    """Return the program that a validated setting names, or None if it is not set."""
    written: str | list[str] | None = section.get(name)
    return tuple(written) if isinstance(written, list) else written


def executable(program: Program) -> str:
    """Return the name or path of a program without its arguments, which may be secret."""
    return program if isinstance(program, str) else program[0]
