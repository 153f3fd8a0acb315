"""Resolves the names of routing tables from iproute2's files, as `ip` does."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

# A file hides those of the same name in later directories. iproute2 6.5 used /usr/lib.
DIRECTORIES = (Path("/etc/iproute2"), Path("/usr/share/iproute2"), Path("/usr/lib/iproute2"))
PATTERNS = ("rt_tables", "rt_tables.d/[!.]*.conf")

_DEFINITION = re.compile(
    r"^[ \t]*(?:0x(?P<hex>[0-9a-fA-F]{1,8})|(?P<decimal>[0-9]{1,10}))[ \t]+(?P<name>\S+)",
    re.MULTILINE,
)


def table_number(name: str, directories: Sequence[Path] = DIRECTORIES) -> int | None:
    """Return the number of a routing table, or None if no readable file defines the name."""
    numbers = [
        int(match["hex"], 16) if match["hex"] else int(match["decimal"])
        for text in _files(directories)
        for match in _DEFINITION.finditer(text)
        if match["name"] == name
    ]
    valid = [number for number in numbers if 0 < number < 2**32]
    # Among conflicting definitions, `ip` takes the last one with the lowest low byte.
    return min(reversed(valid), key=lambda number: number % 256, default=None)


def _files(directories: Sequence[Path]) -> Iterator[str]:
    """Yield the text of each readable file that no file in an earlier directory hides."""
    paths: dict[Path, Path] = {}
    for pattern in PATTERNS:
        for directory in reversed(directories):
            with suppress(OSError):
                paths |= {
                    file.relative_to(directory): file for file in sorted(directory.glob(pattern))
                }
    for path in paths.values():
        with suppress(OSError):
            yield path.read_text("utf-8", "replace")
