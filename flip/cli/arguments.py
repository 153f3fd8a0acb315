"""Shared options that select a configuration file or a running node."""

from __future__ import annotations

import argparse
import os
import re
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from flip import config
from flip.cli.local_nodes import files_here, find, refuse_old_node, refuse_other_node, socket_of
from flip.config.paths import SYSTEM_FILE, default_file
from flip.errors import BAD_CONFIGURATION, ConfigError
lazy from flip.cli.committed import FILE_ALONE, PlacedCluster, as_committed
lazy from flip.cluster.consensus.revision import LARGEST
lazy from flip.config import Config
lazy from flip.config.loading import assemble
lazy from flip.config.parsing.document import Document, UnparsableDocument, read
lazy from flip.config.unvalidated import locate, servers_of

STANDARD_INPUT = 0  # the descriptor
UNITS = {"": 1, "s": 1, "m": 60, "min": 60, "h": 3600, "d": 86400, "w": 604800}  # in seconds


def add_config(parser: argparse.ArgumentParser, required: bool = True) -> None:
    """Add ``-c FILE`` and ``--id ID``.

    :param required: whether the command needs a file, so that ``-c`` has a default.
    """
    default = f" (default: ./{SYSTEM_FILE.name} if it exists, else {SYSTEM_FILE})"
    parser.add_argument(
        "-c",
        "--config",
        default=str(default_file()) if required else None,
        metavar="FILE",
        help=f"configuration file{default if required else ''}",
    )
    parser.add_argument(
        "--id",
        metavar="ID",
        help="node ID (default: FLIP_ID, then the id in the file, then the server"
        " with this host's name or address)",
    )


def add_node(parser: argparse.ArgumentParser) -> None:
    """Add the options that select a running node, by configuration file or control socket.

    Without any of them, the command uses the node that runs on this host.
    """
    add_config(parser, required=False)
    parser.add_argument(
        "--socket",
        type=Path,
        metavar="PATH",
        help="control socket of the node, instead of -c (default: the node on this host)",
    )
    parser.set_defaults(checked_socket=None)


def control_socket(args: argparse.Namespace) -> Path:
    """Return the `selected_socket`, after checking the version of its node.

    Further calls return the same socket, so all requests of a command go to one node.

    :raises OldNode: the node is too old for this version's commands.
    """
    if args.checked_socket is None:
        selected = selected_socket(args)
        refuse_old_node(selected)
        args.checked_socket = selected
    socket: Path = args.checked_socket
    return socket


def selected_socket(args: argparse.Namespace) -> Path:
    """Return the control socket of the node selected by the `add_node` options.

    ``--socket`` takes precedence over ``-c``. Without either, the node is discovered on this host.

    :raises SystemExit: no node or several nodes match, or the configuration is invalid. The error
        has been printed.
    """
    if args.socket is not None:
        socket: Path = args.socket
        return socket
    if args.config is None:
        return find(args.id or os.environ.get("FLIP_ID"))
    if located := socket_in_file(args):
        return located
    loaded = load_config(args)
    return socket_of(loaded.id, args.config, loaded.control) or loaded.control


def socket_in_file(args: argparse.Namespace) -> Path | None:
    """Return the socket of the node that ``-c`` selects, or None if the file must be validated.

    The validation is avoided because a node can run although its file is outdated, or has a key
    file that this user cannot read.

    If nothing names the node, but exactly one of the file's servers runs here, set `args.id` to it.
    """
    document = unvalidated_document(args.config)
    if document is None:
        return None
    located = locate(args.config, document, args.id)  # the node's ID and paths, or None
    requested_id = args.id or os.environ.get("FLIP_ID")
    if requested_id and located is not None:
        _, paths = located
        if _is_shared_socket(args.config, document, requested_id, paths.control):
            refuse_other_node(requested_id, paths.control)
    if not requested_id and "id" not in document.value:
        matching_id = None if located is None else located[0]
        running_id = _only_running_server(args.config, document.value, matching_id)
        if running_id is not None:
            args.id = running_id
            located = locate(args.config, document, args.id)
    # `flip reload` is about to commit the file, so that command always validates it first.
    if args.command == "reload" or located is None:
        return None
    id, paths = located
    return socket_of(id, args.config, paths.control)


def unvalidated_document(path: str) -> Document | None:
    """Parse a configuration file; return None unless it is a regular file with a JSON object."""
    if not os.path.isfile(path):  # a pipe can be read only once
        return None
    try:
        document = read(os.fspath(path))
    except UnparsableDocument:
        return None
    return document if isinstance(document.value, dict) else None


def _is_shared_socket(path: str, document: Document, id: str, control: Path) -> bool:
    """Return whether a file gives the socket `control` of the node `id` to any other ID too.

    The path then does not tell which node listens there.
    """
    made_up = locate(path, document, f"{id}-other")
    if made_up is None:
        return False
    _, paths = made_up
    return paths.control == control


def _only_running_server(
    path: str, settings: dict[str, Any], matching_id: str | None
) -> str | None:
    """Return the ID of the file's server that runs on this host, if exactly one does.

    :param matching_id: the server with this host's name or address. A different server is returned
        only if the file is valid.
    """
    running = [*files_here().keys() & servers_of(settings).keys()]
    if len(running) == 1 and (matching_id in running or _is_valid(path)):
        return running[0]
    return None


def _is_valid(path: str) -> bool:
    try:
        config.load_cluster(path)
    except ConfigError:
        return False
    return True


def load_config(args: argparse.Namespace) -> Config:
    """Load the configuration of the node selected by the options.

    :raises SystemExit: the configuration is invalid. The errors have been printed.
    """
    return or_exit(lambda: config.load(args.config, id=args.id))


def add_placement(parser: argparse.ArgumentParser) -> None:
    """Add the option that `load_placed` reads."""
    parser.add_argument(
        "--file-only",
        action="store_true",
        help="use only the file, and ignore any node on this host",
    )


def load_placed(args: argparse.Namespace, *, file_only: bool = False) -> PlacedCluster:
    """Return the cluster of ``-c``, with the committed placement if this host has it.

    :param file_only: behave as if ``--file-only`` were given.
    :raises ConfigError: the file is invalid, or is a join file and no revision completes it.
    """
    file_only = file_only or args.file_only
    loaded, file = config.load_cluster(
        args.config, id=getattr(args, "id", None), environ={}, allow_join_file=not file_only
    )
    if file_only:
        return PlacedCluster(loaded, file, FILE_ALONE)
    return as_committed(args.config, loaded, file)


def load_json(path: str) -> Mapping[str, Any]:
    """Return a file's settings, validated for the cluster and for the revision size limit.

    :param path: "-" stands for standard input.
    :raises SystemExit: the file is invalid. The errors have been printed.
    """
    descriptor = STANDARD_INPUT if path == "-" else None
    name = "standard input" if path == "-" else path
    _, settings = or_exit(lambda: config.load_cluster(name, most=LARGEST, descriptor=descriptor))
    return settings


def socket_in_settings(path: str, settings: Mapping[str, Any], id: str | None) -> Path:
    """Return the control socket of the node that the settings from a pipe select.

    :raises SystemExit: they select no node. The error has been printed.
    """
    loaded = or_exit(lambda: assemble(path, settings, id=id))
    return socket_of(loaded.id, path, loaded.control) or loaded.control


def or_exit[T](load: Callable[[], T]) -> T:
    """Return the result of `load`; on `ConfigError`, print the error and exit."""
    try:
        return load()
    except ConfigError as error:
        print(error, file=sys.stderr)
        raise SystemExit(BAD_CONFIGURATION) from None


def invalid(command: str, problem: object) -> int:
    """Print what is wrong with the input of a command, and return the exit status."""
    print(f"flip {command}: {problem}", file=sys.stderr)
    return BAD_CONFIGURATION


def duration(text: str) -> float:
    """Parse a duration such as 90s, 30m, 1h or 2d into seconds."""
    match = re.fullmatch(r"(\d{1,9}(?:\.\d+)?) ?([a-z]*)", text)
    if match is None or match[2] not in UNITS:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration such as 90s, 30m, 1h or 2d")
    return float(match[1]) * UNITS[match[2]]
