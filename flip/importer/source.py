"""Reading of the files to import, positions in them, and the error that refuses them."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable
from dataclasses import dataclass

from flip.config.parsing.encoding import UndecodableFile, decode
from flip.errors import FlipError
from flip.escaping import escape_line

MAX_SIZE = 1024 * 1024  # bytes, of one file together with all that it includes
MAX_NESTING = 16  # levels of blocks, lists and objects
UNDECODABLE = "\N{REPLACEMENT CHARACTER}"  # stands for bytes in an unknown encoding


@dataclass(frozen=True, slots=True, order=True)
class Location:
    """A line of a file, counted from 1. Line 0 stands for the whole file."""

    file: str
    line: int = 0

    def __str__(self) -> str:
        return f"{self.file}:{self.line}" if self.line else self.file


@dataclass(frozen=True, slots=True)
class Obstacle:
    """One reason to refuse an import.

    :ivar location: None if the cause is in no file, such as a missing flag.
    :ivar message: what is wrong, and what to do.
    """

    location: Location | None
    message: str

    def __str__(self) -> str:
        return escape_line(f"{self.location}: {self.message}" if self.location else self.message)


class ImportRefused(FlipError):
    """Nothing was imported."""

    def __init__(self, obstacles: Iterable[Obstacle]) -> None:
        self.obstacles = tuple(dict.fromkeys(obstacles))
        super().__init__("\n".join(map(str, self.obstacles)))

    @classmethod
    def at(cls, location: Location | None, message: str) -> ImportRefused:
        """Return the error for a single obstacle."""
        return cls([Obstacle(location, message)])

    def __str__(self) -> str:
        return "\n  ".join(("Nothing was imported.", *map(str, self.obstacles)))


def read_text(path: str) -> str:
    r"""Return the text of a regular file, with \n as line end and without a byte order mark.

    Bytes that are not valid in the file's encoding become `UNDECODABLE`, so that comments may
    be in any encoding.

    :raises ImportRefused: the file is unreadable, not regular, not text, or too large.
    """
    whole = Location(path)
    try:
        content = _read_regular_file(path)
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise ImportRefused.at(whole, f"cannot be read: {reason}") from None
    if len(content) > MAX_SIZE:
        raise ImportRefused.at(
            whole, f"larger than the limit of {MAX_SIZE >> 20} MiB; is this the right file?"
        )
    try:
        text = decode(content, errors="replace")
    except UndecodableFile as error:
        raise ImportRefused.at(whole, str(error)) from None
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ImportRefused.at(
            Location(path, line), "contains a NUL byte, so the file is damaged or is not text"
        )
    return text


def _read_regular_file(path: str) -> bytes:
    # Merely opening a device can act on it, and opening a FIFO blocks.
    mode = os.stat(path).st_mode
    if stat.S_ISDIR(mode):
        raise ImportRefused.at(Location(path), "is a directory; name the configuration file in it")
    if not stat.S_ISREG(mode):
        raise ImportRefused.at(
            Location(path), "is a pipe, socket or device; save the configuration in a regular file"
        )
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY), "rb") as file:
        return file.read(MAX_SIZE + 1) or b""
