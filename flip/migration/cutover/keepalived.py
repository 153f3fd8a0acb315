"""Reads from /proc which file, options and environment the running keepalived has."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

DEFAULT_FILES = ("/etc/keepalived/keepalived.conf", "/usr/local/etc/keepalived/keepalived.conf")
# keepalived's short options that need a value, and those whose optional value must be attached.
WITH_VALUE = "uSfpisrcbA"
WITH_ATTACHED_VALUE = "Mgt"
# The short name of each long option that matters here.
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
        return [
            path for path in paths if not os.path.exists(path) or os.stat(path).st_ctime > loaded
        ]


def read_process(directory: Path) -> Keepalived:
    """Describe the process of a directory in /proc. Only root can.

    :raises OSError: it has exited.
    """
    program, *words = _strings(directory / "cmdline")
    given = options(words)
    # A keepalived that is installed in /usr/local prefers the file there.
    defaults = DEFAULT_FILES[::-1] if program.startswith("/usr/local/") else DEFAULT_FILES
    file = given.get(LONG["use-file"]) or next(filter(os.path.exists, defaults), defaults[0])
    pairs = (variable.partition("=") for variable in _strings(directory / "environ"))
    path = os.path.join(os.readlink(directory / "cwd"), file)
    loaded, read = _last_load(directory)
    return Keepalived(
        file=path,
        id=given.get(LONG["config-id"]),
        lvs=LONG["vrrp"] not in given,  # --vrrp turns LVS off
        environ={name: value for name, _, value in pairs if name},
        loaded=loaded,
        read=read,
    )


def _last_load(directory: Path) -> tuple[float | None, tuple[str, ...]]:
    """Return when keepalived last read its files, and their paths, from its `COPY`."""
    for descriptor in (directory / "fd").glob("*"):
        with suppress(OSError):  # it has been closed
            if os.readlink(descriptor).startswith(COPY):
                lines = os.fsdecode(descriptor.read_bytes()).splitlines()
                files = (line.removeprefix("# ") for line in lines if line.startswith("# /"))
                return descriptor.stat().st_mtime, tuple(files)
    return None, ()


def options(words: Sequence[str]) -> dict[str, str]:
    """Return the short options of a command line, and those of `LONG` by their short name."""
    given: dict[str, str] = {}
    rest = iter(words)
    for word in rest:
        if word.startswith("--"):
            given |= _long_option(word[2:], rest)
        elif word.startswith("-"):
            given |= _short_options(word[1:], rest)
    return given


def _long_option(text: str, rest: Iterator[str]) -> dict[str, str]:
    """Read `NAME` or `NAME=VALUE`. The name may be abbreviated, and the value come from `rest`."""
    name, equals, value = text.partition("=")
    given = {}
    for long_name, letter in LONG.items():
        if name and long_name.startswith(name):
            value_follows = letter in WITH_VALUE and not equals
            given[letter] = next(rest, "") if value_follows else value
    return given


def _short_options(letters: str, rest: Iterator[str]) -> dict[str, str]:
    """Read a word of short options. The last one may have a value, attached or from `rest`."""
    given = {}
    for at, letter in enumerate(letters):
        attached = letters[at + 1 :]
        if letter in WITH_VALUE:
            given[letter] = attached or next(rest, "")
            break
        if letter in WITH_ATTACHED_VALUE:
            given[letter] = attached
            break
        given[letter] = ""
    return given


def _strings(file: Path) -> list[str]:
    return os.fsdecode(file.read_bytes()).removesuffix("\0").split("\0")
