"""The nodes that run on this host, for commands that name none."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterable, Sequence
from pathlib import Path

from flip.errors import FlipError

PATIENCE = 2.0  # seconds for each node to say who it is
WAYS = "-c FILE, perhaps with --id ID, or --socket PATH"
UNNAMED = 2  # the exit code: that of a bad command line


def find(id: str | None) -> Path:
    """The control socket of the node that runs here, or of the one with this id.

    :raises SystemExit: there is none, or several, or others; what to type is printed.
    """
    from flip.control.socket_discovery import directories, look

    user = os.geteuid()
    answering, silent = look(directories(os.environ, user), user)
    if len(answering) == 1 and not id:
        return answering[0]
    nodes = {control: _who(control) for control in answering}
    named = [control for control, (name, _) in nodes.items() if name == id]
    if id and len(named) == 1:
        return named[0]
    meant = [control for control in silent if not id or control.stem == id]
    if len(meant) == 1 and not named and (id or not answering):
        return meant[0]  # whoever asks it is told what is the matter
    if not answering:
        print(f"{_nobody(silent, user)} Name one: {WAYS}.", file=sys.stderr)
        raise SystemExit(UNNAMED)
    absent = id and not named
    trouble = f"{id} does not run here" if absent else "Several nodes run here"
    print(f"{trouble}. Add which one is meant:", file=sys.stderr)
    ids = [name for name, _ in nodes.values()]
    for control, (name, file) in nodes.items():
        unique = name and ids.count(name) == 1
        way = f"--id {shlex.quote(name)}" if unique else f"--socket {shlex.quote(str(control))}"
        print(f"  {way}    ({file})", file=sys.stderr)
    raise SystemExit(UNNAMED)


def _nobody(silent: Sequence[Path], user: int) -> str:
    """That no node answers, as far as this user can see."""
    from flip.log import few

    if silent:
        return f"No node answers here: {few([*map(str, silent)], 5)}."
    return "No node runs here." if user == 0 else "No node runs here that this user sees: try sudo."


def ids_here() -> set[str]:
    """Return the IDs of the nodes that answer on this host."""
    return {*files_here()}


def files_here() -> dict[str, str]:
    """Return the configuration file of each node that answers on this host."""
    from flip.control.socket_discovery import directories, look

    user = os.geteuid()
    found: Iterable[Path] = look(directories(os.environ, user), user).answering
    return {id: file for id, file in map(_who, found) if id}


def _who(control: Path) -> tuple[str, str]:
    """A running node's id and its file."""
    from flip.control.client import request

    try:
        answer = request(control, "status", timeout=PATIENCE)
        return str(answer["id"]), str(answer["config"]["path"])
    except (FlipError, LookupError, TypeError):
        return "", "it does not say who it is"
