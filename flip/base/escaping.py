"""Escaping of control characters, so that names and messages cannot act on a terminal."""

from __future__ import annotations


def escape_line(text: str) -> str:
    """Replace every unprintable character, including line breaks, with its Python escape."""
    return _escape(text, keep="")


def escape_text(text: str) -> str:
    """Replace every unprintable character except newlines and tabs with its Python escape."""
    return _escape(text, keep="\n\t")


def _escape(text: str, keep: str) -> str:
    if text.rstrip(keep).isprintable():  # the usual case, such as a log line with its newline
        return text
    return "".join(
        char if char.isprintable() or char in keep else repr(char)[1:-1] for char in text
    )
