"""Reads the files to import and detects their format.

This module also defines how all parts of the importer name a line (`Location`) and refuse an import
(`ImportObstacle`, `ImportRefused`).
"""

from __future__ import annotations

import codecs
import os
import re
import stat
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum

from flip.base.escaping import escape_line
from flip.config.hosts import host
from flip.config.parsing.encoding import decode
from flip.errors import FlipError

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
class ImportObstacle:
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

    def __init__(self, obstacles: Iterable[ImportObstacle]) -> None:
        self.obstacles = tuple(dict.fromkeys(obstacles))
        super().__init__("\n".join(map(str, self.obstacles)))

    @classmethod
    def at(cls, location: Location | None, message: str) -> ImportRefused:
        """Return the error for a single obstacle."""
        return cls([ImportObstacle(location, message)])

    def __str__(self) -> str:
        return "\n  ".join(("Nothing was imported.", *map(str, self.obstacles)))


def interface_mistake(name: str) -> str | None:
    """Return what is wrong if a file has an IP address or a label in place of an interface."""
    if host(name) is not None:
        return f"{name} is an IP address; write the name of its interface, such as eth0"
    if ":" in name:
        return f'"{name}" is a label, not an interface; write only the part before the colon'
    return None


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
    text = decode(content, errors="replace")
    if "\0" in text:
        line = text.count("\n", 0, text.index("\0")) + 1
        raise ImportRefused.at(
            Location(path, line), "contains a NUL byte, so the file is damaged or is not text"
        )
    return text


def has_byte_order_mark(path: str) -> bool:
    """Return whether a regular file begins with the byte order mark of UTF-8."""
    with suppress(OSError):
        return _read_regular_file(path).startswith(codecs.BOM_UTF8)
    return False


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


class FileFormat(Enum):
    """The program that a configuration file is for."""

    KEEPALIVED = "keepalived"
    VIPPY = "vippy"


def _key(*names: str) -> str:
    """Return a pattern for one of these keys of a JSON or JavaScript object, with its colon."""
    return rf"""(?<![\w-])["']?(?:{"|".join(names)})["']?[ \t]{{0,80}}:"""


_COMMENT_LINE = re.compile(r"^[ \t]*(?:[#!]|//).*", re.MULTILINE)
# A pattern that is typical of each format. The first match decides, and keepalived comes first,
# because the scripts in its files can quote any of the others.
_SIGNATURES = (
    (
        FileFormat.KEEPALIVED,
        # A top-level keyword or virtual_ipaddress, as a word of its own.
        r"(?<![^\s}=)])(?:global_defs|vrrp_(?:instance|script|sync_group)|virtual_server"
        r"|virtual_ipaddress|static_(?:ipaddress|routes))(?![^\s{])",
    ),
    # `vips: [`, `chat:` or `"arp-cache":`
    (FileFormat.VIPPY, _key("vips") + r"\s{0,80}\[|" + _key("chat", "arp-cache")),
    # nginx also has includes, and ends them with a semicolon.
    (FileFormat.KEEPALIVED, r"^[ \t]*(?:@\S+[ \t]+)?include[rmwba]?[ \t][^;\n]*$"),
)


def importable_format(path: str) -> FileFormat:
    """Return the format of a file, even if it has errors.

    :raises ImportRefused: the file is unreadable, empty or in another format.
    """
    text = _COMMENT_LINE.sub("", read_text(path))
    if not text.strip():
        raise ImportRefused.at(
            Location(path), "is empty or has only comments; name the file that the daemon runs with"
        )
    for file_format, signature in _SIGNATURES:
        if re.search(signature, text, re.MULTILINE):
            return file_format
    raise ImportRefused.at(
        Location(path),
        "is not a keepalived or vippy configuration: it has no vrrp_instance, include or vips; "
        "name keepalived.conf or vippy.conf, or create a configuration with 'flip init'",
    )
