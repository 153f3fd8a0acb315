"""The settings from which names are completed: those of the selected node, or else of the file."""

from __future__ import annotations

import argparse
import os
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Any

from flip.cli.arguments import socket_in_file, unvalidated_document
from flip.cli.completion.position import CursorArgument
from flip.cli.local_nodes import answering_sockets, find
from flip.config.paths import default_file
from flip.control import client
from flip.errors import FlipError

NODE_TIMEOUT = 0.5  # seconds to find and ask the node


def settings_for(argument: CursorArgument) -> Any:
    """Return the unvalidated settings of the cluster that a command line selects, or None."""
    if "--socket" in argument.parser._option_string_actions:  # other commands work on the file
        answers: list[Any] = []
        # Finding the node can take several requests, each with a much longer timeout.
        asking = Thread(target=_ask_node, args=(argument, answers), daemon=True)
        asking.start()
        asking.join(NODE_TIMEOUT)
        if answers:
            return answers[0]
    document = unvalidated_document(_expanded(argument, "config") or str(default_file()))
    return None if document is None else document.value


def _ask_node(argument: CursorArgument, answers: list[Any]) -> None:
    with suppress(FlipError, SystemExit):
        if socket := _socket(argument):
            answers.append(client.request(socket, "config")["file"])


def _socket(argument: CursorArgument) -> Path | None:
    """Select a node as `control_socket` does, but never validate a file or read from a pipe."""
    id = _expanded(argument, "id")
    if socket := _expanded(argument, "socket"):
        return Path(socket)
    if file := _expanded(argument, "config"):
        return socket_in_file(argparse.Namespace(command=None, config=file, id=id))
    id = id or os.environ.get("FLIP_ID")
    # With several nodes on this host, the user may be about to add --id.
    return find(id) if id else next(iter(answering_sockets()), None)


def _expanded(argument: CursorArgument, option: str) -> str | None:
    """Return the value of an option, with "~" and environment variables expanded."""
    return os.path.expandvars(os.path.expanduser(argument.others.get(option, ""))) or None
