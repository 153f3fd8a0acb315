"""A blocking client of the control socket, for programs without a reactor."""

from __future__ import annotations

import json
import select
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from flip.base.container import Remedy
from flip.errors import ControlUnavailable, RequestRefused

MAX_ANSWER = 64 * 1024 * 1024  # bytes
SILENCE = 12.0  # seconds; a node that reports its progress does so more often


def request(
    path: Path,
    command: str,
    *,
    timeout: float = 5.0,
    on_progress: Callable[[str], None] | None = None,
    on_silence: Callable[[], None] | None = None,
    **arguments: Any,
) -> Any:
    """Send a command to the node and return its result, blocking for up to `timeout` seconds.

    :param on_progress: gets each report of a node that postpones the command. The timeout then
        counts from the last report.
    :param on_silence: called whenever the node has sent nothing for another `SILENCE` seconds.
    :raises ControlUnavailable: there is no valid response; the message gives cause and remedy.
    :raises RequestRefused: the node responded with an error.
    """
    if on_progress is not None:
        arguments["progress"] = True
    line = json.dumps({"command": command, **arguments}).encode() + b"\n"
    try:
        answer = _exchange(path, line, timeout, on_progress, on_silence)
        if answer["ok"]:
            return answer["result"]
        refusal = answer["error"]
    except FileNotFoundError as error:
        raise ControlUnavailable(
            f"{path} does not exist: the node is not running, or uses a different configuration."
        ) from error
    except ConnectionRefusedError as error:
        raise ControlUnavailable(
            f"No process is listening on {path}: the node was killed or crashed. Check its log."
        ) from error
    except PermissionError as error:
        raise ControlUnavailable(
            f"{path}: permission denied. Run this command {Remedy.NODE_USER}."
        ) from error
    except TimeoutError as error:
        raise ControlUnavailable(
            f"No response on {path} within {timeout:g} s: the node is stalled or overloaded, and "
            "may still carry out the request. Check its log."
        ) from error
    except OSError as error:
        raise ControlUnavailable(f"{path}: {error}") from error
    except (ValueError, LookupError, TypeError, RecursionError) as error:
        raise ControlUnavailable(
            f"Invalid response on {path}: the process is not flip, or has just exited ({error})."
        ) from error
    # This is the message of `ControlFactory.run` in server.py.
    if f"Unknown command {command!r}" in str(refusal).partition("\n")[0]:
        refusal += "\nIf you have upgraded flip, the node still runs the old version: restart it."
    raise RequestRefused(refusal)


def _exchange(
    path: Path,
    line: bytes,
    timeout: float,
    on_progress: Callable[[str], None] | None,
    on_silence: Callable[[], None] | None,
) -> Any:
    """Send one line, pass on the reports of progress, and return the decoded response."""
    deadline = time.monotonic() + timeout
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(timeout)
        connection.connect(str(path))
        connection.sendall(line)
        while True:
            while on_silence is not None and _stays_silent(connection, deadline):
                on_silence()
            for received in _read_lines(connection, deadline):
                answer = json.loads(received)
                if on_progress is None or "progress" not in answer:
                    return answer
                on_progress(answer["progress"])
            deadline = time.monotonic() + timeout


def _stays_silent(connection: socket.socket, deadline: float) -> bool:
    """Wait for data; return whether `SILENCE` seconds pass without any, before the deadline."""
    if time.monotonic() + SILENCE >= deadline:
        return False
    readable, _, _ = select.select([connection], [], [], SILENCE)
    return not readable


def _read_lines(connection: socket.socket, deadline: float) -> list[bytearray]:
    """Return at least one line; the last is incomplete if the node closes early."""
    received = bytearray()
    while not received.endswith(b"\n") and len(received) < MAX_ANSWER:
        # The timeout stays above 0, which would make the socket non-blocking instead.
        connection.settimeout(max(deadline - time.monotonic(), 0.001))
        chunk = connection.recv(65536)
        if not chunk and not received:
            raise ConnectionError(
                "the node closed the connection without a response; it may have exited or"
                " restarted. Check its log."
            )
        if not chunk:
            break
        received += chunk
    return received.removesuffix(b"\n").split(b"\n")
