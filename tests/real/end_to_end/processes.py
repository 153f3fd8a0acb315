"""Finds the lease watchdogs and the hooks of real nodes. Without /proc, it finds nothing."""

import os
from collections.abc import Collection, Iterator
from contextlib import suppress


def command_lines() -> Iterator[tuple[int, list[str]]]:
    """Yield the PID and command line of every process on this host."""
    for pid in _pids():
        with suppress(OSError):
            yield pid, _strings(pid, "cmdline")


def running_hooks(parents: Collection[int]) -> list[str]:
    """Return "EVENT DATUM on NODE" for each `alive` or `down` hook that these processes run.

    A node's status does not show a cleanup or a repeated `alive`. A service that a hook has left
    running has the hook's environment, but a different parent.
    """
    hooks = []
    for pid in _pids():
        with suppress(OSError):
            if _parent(pid) not in parents:
                continue
            variables = _environment(pid)
            event = variables.get("FLIP_EVENT")
            datum = variables.get("FLIP_DATUM")  # a notify program has none
            if datum and event in ("alive", "down"):
                hooks.append(f"{event} {datum} on {variables['FLIP_NODE']}")
    return hooks


def _pids() -> list[int]:
    names = os.listdir("/proc") if os.path.isdir("/proc") else []
    return [int(name) for name in names if name.isdigit()]


def _read(pid: int, name: str) -> bytes:
    # Tests poll these files of all processes, which takes longer with pathlib.
    with open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
        return file.read()


def _parent(pid: int) -> int:
    after_name = _read(pid, "stat").rpartition(b")")[2]
    _state, parent, *_ = after_name.split()
    return int(parent)


def _environment(pid: int) -> dict[str, str]:
    entries = (entry.partition("=") for entry in _strings(pid, "environ"))
    return {name: value for name, _, value in entries}


def _strings(pid: int, name: str) -> list[str]:
    return [os.fsdecode(string) for string in _read(pid, name).split(b"\0")[:-1]]
