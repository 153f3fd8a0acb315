"""Finds the files that an `include` line of keepalived names, on their host or in a copy.

`syntax_lines` calls this for each such line. A pattern can have wildcards and `{a,b}` alternatives,
as in a shell.
"""

from __future__ import annotations

import fnmatch
import os
import re
import stat
from dataclasses import dataclass

from flip.migration.importer.source import ImportRefused, Location

HOME = "/etc/keepalived"
MAX_ENTRIES = 10_000  # directory entries and brace alternatives, for all patterns together

_EXECUTABLE = 0o111  # the bits of a mode
# A path below /etc/keepalived or /usr/local/etc/keepalived.
_IN_HOME = re.compile(rf"(?P<home>(?:/usr/local)?{HOME})/+(?P<rest>.*)")
_INNERMOST_BRACES = re.compile(r"\{([^{}]*)\}")
_WILDCARD = re.compile(r"[*?\[]")


@dataclass(frozen=True, slots=True)
class Inclusion:
    """What a pattern matches.

    :ivar files: the files to read, in keepalived's order.
    :ivar skipped: matches that keepalived does not read: executables and all but regular files.
    :ivar missing: named files, and directories to be searched, that do not exist.
    """

    files: tuple[str, ...]
    skipped: tuple[str, ...]
    missing: tuple[str, ...]


class IncludeFinder:
    """Resolves the patterns of one main file and of the files that it includes.

    A main file outside /etc/keepalived is a copy, and its directory stands for /etc/keepalived.
    Patterns that begin with /etc/keepalived/ are then resolved in the copy, because this host's own
    directory describes another node.
    """

    def __init__(self, main: str) -> None:
        self._directory = os.path.dirname(main)
        self._entries = 0
        # keepalived refuses an executable main file, so such a copy has lost its permissions.
        # Its executable includes are then read, although keepalived skips executable files.
        self._trust_modes = not _mode(main) & _EXECUTABLE

    def directory_on_host(self, file: str) -> str:
        """Return the directory that holds `file` on the host where keepalived runs.

        For the copy /tmp/a/keepalived.conf, /tmp/a/conf.d/web.conf is in /etc/keepalived/conf.d.
        """
        directory = os.path.abspath(os.path.dirname(file))
        main = os.path.abspath(self._directory)
        is_copy = not _IN_HOME.match(f"{main}/")
        is_part_of_copy = is_copy and _is_within(directory, main)
        if not is_part_of_copy:
            return directory
        return os.path.normpath(os.path.join(HOME, os.path.relpath(directory, main)))

    def find(self, pattern: str, location: Location) -> Inclusion:
        """Return what `pattern`, with its wildcards and braces, matches from `location`.

        :raises ImportRefused: the search exceeds `MAX_ENTRIES`.
        """
        files: list[str] = []
        skipped: list[str] = []
        missing: list[str] = []
        for alternative in self._alternatives(pattern, location):
            start, rest = self._split_directory(alternative, location)
            wildcard = _WILDCARD.search(rest)
            # The file, or the directory above the first wildcard, must exist.
            required = os.path.dirname(rest[: wildcard.start()]) if wildcard else rest
            required = os.path.join(start, required) or os.curdir
            if not _mode(required):
                missing.append(required)
                continue
            for path in self._matches(start, rest, location):
                mode = _mode(path)
                readable = stat.S_ISREG(mode) and not (self._trust_modes and mode & _EXECUTABLE)
                if readable:
                    files.append(path)
                else:
                    skipped.append(path)
        return Inclusion(tuple(files), tuple(skipped), tuple(missing))

    def _alternatives(self, pattern: str, location: Location) -> list[str]:
        """Expand braces, innermost first, and omit repetitions: a{b,c} is ab, ac."""
        finished = []
        waiting = [pattern]
        while waiting:
            text = waiting.pop()
            self._count(location)
            if braces := _INNERMOST_BRACES.search(text):
                before = text[: braces.start()]
                after = text[braces.end() :]
                waiting += [before + choice + after for choice in reversed(braces[1].split(","))]
            else:
                finished.append(text)
        return list(dict.fromkeys(finished))

    def _split_directory(self, pattern: str, location: Location) -> tuple[str, str]:
        """Split a pattern into a literal directory and a pattern relative to it.

        For the copy /tmp/a/keepalived.conf, /etc/keepalived/*.conf is *.conf in /tmp/a. A relative
        pattern starts at the file that contains it.
        """
        if not os.path.isabs(pattern):
            return os.path.dirname(location.file), pattern
        match = _IN_HOME.match(pattern)
        # A main file outside the directory that the pattern names is a copy from there.
        if match and not _is_within(os.path.abspath(self._directory), match["home"]):
            return self._directory, match["rest"]
        return "/", pattern.lstrip("/")

    def _matches(self, start: str, pattern: str, location: Location) -> list[str]:
        """Return the existing paths that a pattern matches below the directory `start`."""
        paths = [start]
        for part in filter(None, pattern.split("/")):
            paths = [
                os.path.join(path, name)
                for path in paths
                for name in self._names(path, part, location)
            ]
        return sorted(path for path in paths if os.path.lexists(path))

    def _names(self, directory: str, part: str, location: Location) -> list[str]:
        """Return the names in a directory that one component of a pattern matches."""
        self._count(location)
        if not _WILDCARD.search(part):
            return [part]
        names = []
        try:
            with os.scandir(directory or os.curdir) as entries:
                for entry in entries:
                    self._count(location)
                    # As in a shell, a wildcard does not match a leading dot.
                    if part.startswith(".") or not entry.name.startswith("."):
                        names.append(entry.name)
        except FileNotFoundError, NotADirectoryError:
            return []
        except OSError as error:
            message = f"cannot search {directory}: {error.strerror}"
            raise ImportRefused.at(location, message) from None
        # fnmatch knows only [!a] for a negated set, whereas glob(3) also knows [^a].
        return fnmatch.filter(names, part.replace("[^", "[!"))

    def _count(self, location: Location) -> None:
        """Count one more searched name, and refuse the import above `MAX_ENTRIES`."""
        self._entries += 1
        if self._entries > MAX_ENTRIES:
            raise ImportRefused.at(
                location,
                f"the include patterns search more than the limit of {MAX_ENTRIES:,} names; "
                "make them narrower",
            )


def _mode(path: str) -> int:
    """Return the type and permissions of a file, or 0 if it cannot be reached."""
    try:
        return os.stat(path).st_mode
    except OSError, ValueError:
        return 0


def _is_within(path: str, directory: str) -> bool:
    return os.path.commonpath((path, directory)) == directory
