"""Splits hook output into log lines, and limits their number and length.

The guard also imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from flip.base.escaping import escape_line
from flip.base.plurals import quantity

STDOUT = 1
STDERR = 2
CHUNK = 65536  # bytes per read: the capacity of a pipe on Linux
FREE_BYTES = 1 << 20  # bytes read at full speed before reading is throttled
THROTTLE_INTERVAL = 0.01  # seconds between reads while throttled
LINE_BYTES = 1024  # bytes kept of each line
LINES = 100  # lines logged per stream and run
BLANK = re.compile(rb"\n\s*\n")  # a run of blank lines


class HookOutput:
    """The standard output and standard error of one hook.

    :param on_stdout: called with each line of standard output.
    :param on_stderr: called with each line of standard error.
    """

    def __init__(self, on_stdout: Callable[[str], None], on_stderr: Callable[[str], None]) -> None:
        self._lines = {STDOUT: Lines(on_stdout), STDERR: Lines(on_stderr)}

    @property
    def last(self) -> str:
        """The last line of standard error or, if that is empty, of standard output."""
        return self._lines[STDERR].last or self._lines[STDOUT].last

    def received(self, stream: int, data: bytes) -> None:
        """Process a chunk of one stream, which may end in the middle of a line."""
        self._lines[stream].received(data)

    def ended(self) -> str | None:
        """Flush both streams, and return a note if any output was dropped."""
        for lines in self._lines.values():
            lines.ended()
        dropped = sum(lines.dropped for lines in self._lines.values())
        more = quantity(dropped, "more byte of output was", "more bytes of output were")
        return f"({more} not logged)" if dropped else None


class Lines:
    """Splits one stream into lines, with memory use bounded by `LINE_BYTES`.

    :param on_line: called with each of the first `LINES` lines, with control characters escaped.
    """

    def __init__(self, on_line: Callable[[str], None]) -> None:
        self.dropped = 0  # bytes that were not logged
        self._on_line = on_line
        self._logged = 0
        self._rest = b""  # the start of the unfinished line
        self._last = b""

    @property
    def last(self) -> str:
        """The last non-blank line, whether or not it was logged."""
        return _readable(self._last)

    def received(self, data: bytes) -> None:
        """Process a chunk of output, which may end in the middle of a line."""
        if self._logged < LINES:
            data = BLANK.sub(b"\n", data)  # skipping a flood line by line would stall the node
        while data:
            if self._logged >= LINES:
                self._skip(data)
                return
            line, newline, data = data.partition(b"\n")
            self._keep(line)
            if newline:
                self._end_line()

    def ended(self) -> None:
        """Flush the last line, which may lack a newline."""
        self._end_line()

    def _keep(self, piece: bytes) -> None:
        room = LINE_BYTES - len(self._rest)
        self._rest += piece[:room]
        self.dropped += max(0, len(piece) - room)

    def _end_line(self) -> None:
        line = self._rest.strip()
        self._rest = b""
        if not line:
            return
        self._last = line
        if self._logged < LINES:
            self._logged += 1
            self._on_line(_readable(line))

    def _skip(self, data: bytes) -> None:
        """Discard output cheaply, keeping only the last line."""
        self.dropped += len(data)
        # The end has room for one finished line and the start of the next.
        lines = (self._rest + data[-2 * LINE_BYTES :]).split(b"\n")
        self._rest = lines.pop()[:LINE_BYTES]
        self._last = next((line.strip() for line in reversed(lines) if line.strip()), self._last)
        self._last = self._last[:LINE_BYTES]


def _readable(line: bytes) -> str:
    """Decode and escape a line so that it cannot control a terminal or forge log lines."""
    return escape_line(line.decode("utf-8", "backslashreplace"))
