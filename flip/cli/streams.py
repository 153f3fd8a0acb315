"""Standard output and error of a command, with control characters escaped."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import Any, TextIO, cast

from flip.escaping import escape_text


class _EscapingStream:
    """A proxy for a text stream that escapes what is written to it."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream

    def write(self, text: str) -> int:
        self.stream.write(escape_text(text))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.stream, name)


@contextmanager
def escaped_output() -> Iterator[None]:
    """Escape control characters in everything that is printed within the block."""
    with redirect_stdout(_escaping(sys.stdout)), redirect_stderr(_escaping(sys.stderr)):
        yield


def unescaped(stream: TextIO) -> TextIO:
    """Return the underlying stream, for callers that draw on the terminal and escape their text."""
    return stream.stream if isinstance(stream, _EscapingStream) else stream


def _escaping(stream: TextIO | None) -> TextIO | None:
    # A stream that the shell has closed (`>&-`) is None.
    return None if stream is None else cast(TextIO, _EscapingStream(stream))
