"""Finds the lease watchdogs and the hooks of real nodes. Without /proc, it finds nothing."""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path


def command_lines() -> Iterator[tuple[int, list[str]]]:
    """Yield the PID and command line of every process on this host."""
    for directory in _directories():
        with suppress(OSError):
            yield int(directory.name), _strings(directory / "cmdline")


def running_hooks(parents: Collection[int]) -> list[str]:
    """Return "EVENT DATUM on NODE" for each `alive` or `down` hook that these processes run.

    A node's status does not show a cleanup or a repeated `alive`. A service that a hook has left
    running has the hook's environment, but a different parent.
    """
    hooks = []
    for directory in _directories():
        with suppress(OSError):
            if _parent(directory) not in parents:
                continue
            variables = _environment(directory)
            event = variables.get("FLIP_EVENT")
            datum = variables.get("FLIP_DATUM")  # a notify program has none
            if datum and event in ("alive", "down"):
                hooks.append(f"{event} {datum} on {variables['FLIP_NODE']}")
    return hooks


def _directories() -> Iterator[Path]:
    return Path("/proc").glob("[0-9]*")


def _parent(directory: Path) -> int:
    after_name = (directory / "stat").read_bytes().rpartition(b")")[2]
    _state, parent, *_ = after_name.split()
    return int(parent)


def _environment(directory: Path) -> dict[str, str]:
    entries = (entry.partition("=") for entry in _strings(directory / "environ"))
    return {name: value for name, _, value in entries}


def _strings(path: Path) -> list[str]:
    return [os.fsdecode(string) for string in path.read_bytes().split(b"\0")[:-1]]
