"""What the running keepalived was started with."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

DEFAULT_FILES = ("/etc/keepalived/keepalived.conf", "/usr/local/etc/keepalived/keepalived.conf")
WITH_VALUE, WITH_ATTACHED_VALUE = "uSfpisrcbA", "Mgt"  # its short options
LONG = {"use-file": "f", "config-id": "i", "vrrp": "P", "check": "C"}
# Since 2.2, it copies its files into this one at each start and reload, each after a line "# PATH".
COPY = "/memfd:/keepalived/consolidated_configuration"


class Keepalived(NamedTuple):
    """A keepalived process.

    :ivar id: the name that `@` lines are compared with, if it is not the host's.
    :ivar lvs: whether it acts on `virtual_server`.
    :ivar environ: the environment that its scripts inherit.
    :ivar loaded: the time at which it last read its files, if that is known.
    :ivar read: the files that it has read by an absolute path.
    """

    file: str
    id: str | None
    lvs: bool
    environ: Mapping[str, str]
    loaded: float | None = None
    read: tuple[str, ...] = ()

    def changed(self, files: Iterable[str]) -> list[str]:
        """Return which of these files, and of those that it has read, have changed since."""
        if (loaded := self.loaded) is None:
            return []
        paths = dict.fromkeys(map(os.path.realpath, (*files, *self.read)))
        return [one for one in paths if not os.path.exists(one) or os.stat(one).st_ctime > loaded]


def read_process(directory: Path) -> Keepalived:
    """Describe the process of a directory in /proc. Only root can.

    :raises OSError: it has exited.
    """
    program, *words = _strings(directory / "cmdline")
    given = options(words)
    defaults = DEFAULT_FILES[::-1] if program.startswith("/usr/local/") else DEFAULT_FILES
    file = given.get("f") or next(filter(os.path.exists, defaults), defaults[0])
    pairs = (one.partition("=") for one in _strings(directory / "environ"))
    return Keepalived(
        os.path.join(os.readlink(directory / "cwd"), file),
        given.get("i"),
        "P" not in given,
        {name: value for name, _, value in pairs if name},
        *_last_load(directory),
    )


def _last_load(directory: Path) -> tuple[float | None, tuple[str, ...]]:
    for descriptor in (directory / "fd").glob("*"):
        with suppress(OSError):  # it has been closed
            if os.readlink(descriptor).startswith(COPY):
                lines = os.fsdecode(descriptor.read_bytes()).splitlines()
                files = (line[2:] for line in lines if line.startswith("# /"))
                return descriptor.stat().st_mtime, tuple(files)
    return None, ()


def options(words: Sequence[str]) -> dict[str, str]:
    """Return the short options of a command line, and those of `LONG` by their short name."""
    found = {}
    rest = iter(words)
    for word in rest:
        if word.startswith("--"):
            name, equals, value = word[2:].partition("=")
            for letter in (short for long, short in LONG.items() if name and long.startswith(name)):
                found[letter] = value if equals or letter not in WITH_VALUE else next(rest, "")
        elif word.startswith("-"):
            for at, letter in enumerate(word[1:], 2):
                if letter in WITH_VALUE + WITH_ATTACHED_VALUE:
                    found[letter] = word[at:] or (next(rest, "") if letter in WITH_VALUE else "")
                    break
                found[letter] = ""
    return found


def _strings(file: Path) -> list[str]:
    return os.fsdecode(file.read_bytes()).removesuffix("\0").split("\0")
