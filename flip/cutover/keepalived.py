"""What the running keepalived was started with."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

DEFAULT_FILES = ("/etc/keepalived/keepalived.conf", "/usr/local/etc/keepalived/keepalived.conf")
WITH_VALUE, WITH_ATTACHED_VALUE = "uSfpisrcbA", "Mgt"  # its short options
LONG = {"use-file": "f", "config-id": "i", "vrrp": "P", "check": "C"}


class Keepalived(NamedTuple):
    """A keepalived process.

    :ivar id: the name that `@` lines are compared with, if it is not the host's.
    :ivar lvs: whether it acts on `virtual_server`.
    :ivar environ: the environment that its scripts inherit.
    """

    file: str
    id: str | None
    lvs: bool
    environ: Mapping[str, str]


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
        lvs="P" not in given,
        environ={name: value for name, _, value in pairs if name},
    )


def options(words: Sequence[str]) -> dict[str, str]:
    """Return the short options of a command line, and those of `LONG` by their short name."""
    found, rest = {}, iter(words)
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
