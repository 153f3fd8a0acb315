"""Discovery of the nodes on this host, for commands that do not specify one."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from flip.abbreviation import few
from flip.config import paths
from flip.control import client
from flip.errors import ControlUnavailable, FlipError

STATUS_TIMEOUT = 2.0  # seconds to wait for each node's status
OPTIONS = "-c FILE, optionally with --id ID, or --socket PATH"
SEE_SERVICE = "Run 'systemctl status flip' for details."
UNNAMED = 2  # exit status of a usage error
HIDDEN = -1  # the owner of a path that this user may not examine


def find(id: str | None) -> Path:
    """Return the control socket of the only local node, or of the local node with this ID.

    :raises SystemExit: no node or several nodes match. The options to use have been printed.
    :raises ControlUnavailable: a node that may be the one with this ID does not respond.
    """
    from flip.control.socket_discovery import directories, discover

    user = os.geteuid()
    places = directories(os.environ, user)
    answering, silent = discover(places, user)
    if len(answering) == 1 and not id:
        return answering[0]
    nodes = {control: _identify(control) for control in answering}
    named = [control for control, (name, _) in nodes.items() if name == id]
    if id and len(named) == 1:
        return named[0]
    candidates = [control for control in silent if not id or control.stem == id]
    if len(candidates) == 1 and not named and (id or not answering):
        return candidates[0]  # the caller's request fails with a specific error
    if not answering and not silent and _all_readable(places) and _is_configured():
        print(f"flip is not running on this host. {SEE_SERVICE}", file=sys.stderr)
        raise SystemExit(UNNAMED)
    if not answering:
        print(f"{_no_node_message(silent, user)} Select a node with {OPTIONS}.", file=sys.stderr)
        raise SystemExit(UNNAMED)
    absent = id and not named
    for control, (name, _) in nodes.items():
        if absent and not name and client.request(control, "status").get("id") == id:
            return control  # it was only slow
    problem = f"{id} is not running" if absent else "Several nodes are running"
    print(f"{problem} on this host. Select a node with one of:", file=sys.stderr)
    ids = [name for name, _ in nodes.values()]
    for control, (name, file) in nodes.items():
        unique = name and ids.count(name) == 1
        option = f"--id {shlex.quote(name)}" if unique else f"--socket {shlex.quote(str(control))}"
        print(f"  {option}    ({file})", file=sys.stderr)
    raise SystemExit(UNNAMED)


def explained(error: FlipError) -> str:
    """Return an error's message, with a pointer to the system service if that may have stopped."""
    stopped = isinstance(error.__cause__, FileNotFoundError | ConnectionRefusedError)
    if isinstance(error, ControlUnavailable) and stopped and _is_configured():
        return f"{error} {SEE_SERVICE}"
    return str(error)


def _is_configured() -> bool:
    return os.path.exists(paths.SYSTEM_FILE)


def _all_readable(places: Sequence[Path]) -> bool:
    """Return whether discovery is enabled and cannot have missed a node for lack of permission."""
    return bool(places) and all(
        os.access(place, os.R_OK | os.X_OK) or not os.path.exists(place) for place in places
    )


def _no_node_message(silent: Sequence[Path], user: int) -> str:
    """Return the message for when no local node responds to this user."""
    if silent:
        return f"No node responds on this host: {few([*map(str, silent)], 5)}."
    if user == 0:
        return "No node is running on this host."
    return "No node on this host is visible to this user; try sudo."


def files_here() -> dict[str, str]:
    """Return the configuration file of each node that answers on this host."""
    return {id: file for id, file in map(_identify, answering_sockets()) if id}


def socket_of(id: str, file: str, expected: Path) -> Path | None:
    """Return `expected` if it is a socket, or else that of the node with this ID and this file.

    They differ if the node has a different user or environment, or if `control` has been edited.
    """
    with suppress(OSError):  # this user may not search the directory
        if expected.is_socket():
            return expected
    for control in answering_sockets():
        name, its_file = _identify(control)
        if name == id and os.path.realpath(its_file) == os.path.realpath(file):
            return control
    return None


def belongs_to_other_user(file: str, id: str | None) -> bool:
    """Return whether a file's node may listen where this user cannot find it.

    The default socket path depends on the user, so a missing socket proves nothing unless this user
    runs the node. The owner of its state tells that, or else the owner of the file.
    """
    from flip.config.parsing.document import UnparsableDocument, read
    from flip.config.unvalidated import locate

    user = os.geteuid()
    if user == 0 or not os.path.isfile(file):  # a pipe can be read only once
        return False
    try:
        document = read(file)
    except UnparsableDocument:
        return False
    own = locate(file, document, id, os.environ)
    service = own and locate(file, document, own[0], {}, user=0)  # it has the paths of root
    if own is None or service is None or own[1].control == service[1].control:
        return False
    owners = {_owner(own[1].state_dir), _owner(service[1].state_dir)} - {None}
    if user in (*owners, _owner(service[1].state_dir.parent)):
        return False
    return bool(owners) or _owner(Path(file)) != user


def _owner(path: Path) -> int | None:
    """Return the numeric ID of a path's owner, or None if the path does not exist."""
    try:
        return path.stat().st_uid
    except OSError as error:
        return HIDDEN if isinstance(error, PermissionError) else None


def refuse_other_node(id: str, control: Path) -> None:
    """Exit with a usage error if a node with a different ID answers on a socket.

    :raises ControlUnavailable: the node hangs, and would carry out a request later.
    """
    try:
        name = client.request(control, "status")["id"]
    except ControlUnavailable as error:
        if isinstance(error.__cause__, TimeoutError):
            raise
        return  # the node may listen elsewhere
    if name != id:
        print(
            f"The node at {control} is {name}, not {id}. Run this command on the host of {id}.",
            file=sys.stderr,
        )
        raise SystemExit(UNNAMED)


def answering_sockets() -> Iterable[Path]:
    """Return the control sockets on this host that accept a connection."""
    from flip.control.socket_discovery import directories, discover

    user = os.geteuid()
    return discover(directories(os.environ, user), user).answering


def _identify(control: Path) -> tuple[str, str]:
    """Return the ID and configuration path of a running node."""
    try:
        answer = client.request(control, "status", timeout=STATUS_TIMEOUT)
        return str(answer["id"]), str(answer["config"]["path"])
    except (FlipError, LookupError, TypeError):
        return "", "status unavailable"
