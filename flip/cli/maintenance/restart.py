"""``flip restart``: replace a running node with the installed version, without a failover.

The node replaces its own process, which adopts the resources. If that is not possible, it hands
them over to its peers first, and its response gives the reason in `handover`. This command only
sends the request and waits for the new process.
"""

from __future__ import annotations

import argparse
import math
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from flip.base.alarms import AlarmCode
from flip.base.escaping import escape_line
from flip.base.support import OLDEST_SUPPORTED
from flip.cli.arguments import add_node, control_socket
from flip.cli.help_text import add_command
from flip.cli.progress import REMINDER
from flip.control import client
from flip.errors import ControlUnavailable, RequestRefused
from flip.process.lineage import Lineage
from flip.process.preflight import listener

FAILED = 1  # exit status

# Time limits: for the node's response to the request, and then for its return.
PREPARING = 7 * 86400.0  # seconds; in effect unlimited, because the node waits for its `down` hooks
RETURNING = 40.0  # seconds, after any handover, for the new process and its initial sync
POLL = 0.1  # seconds
BRIEF = 1.0  # seconds before a new wait is printed, so that a quick restart prints none


class _WaitPrinter:
    """Prints what the command waits for, in the form of the node's own reports."""

    def __init__(self) -> None:
        self._began = time.monotonic()
        self._awaited: str | None = None
        self._due = math.inf

    def report(self, text: str) -> None:
        """Print a line of progress."""
        print(f"flip restart: {escape_line(text)}", flush=True)

    def silence(self) -> None:
        """Print that the node does not say what it waits for."""
        self._print("the node, which reports no progress and may be stalled")

    def waiting_for(self, awaited: str) -> None:
        """Print the wait at most `BRIEF` seconds after a change, and repeat it as a reminder."""
        now = time.monotonic()
        if awaited != self._awaited:
            self._awaited = awaited
            self._due = min(self._due, now + BRIEF)
        if now >= self._due:
            self._due = now + REMINDER
            self._print(awaited)

    def _print(self, awaited: str) -> None:
        self.report(f"waiting for {awaited} ({time.monotonic() - self._began:.0f} s)")


def add(subparsers: Any) -> None:
    parser = add_command(
        subparsers,
        "restart",
        help="restart or upgrade a node without a failover",
        description="Replace the running daemon with the installed version, after checking that"
        " it can start, and that no service would be lost. The node keeps its resources; they"
        " fail over if it is not back within 10 s. Resources of exclusive systems are handed over."
        " The restart waits until connection draining has ended on this node. It is refused if the"
        f" node runs a version before {OLDEST_SUPPORTED}.",
        notes=[
            "Exit status: 0 the new process is running; 1 the restart was refused, or the node did"
            " not come back."
        ],
        examples=["flip restart"],
    )
    add_node(parser)
    parser.set_defaults(run=run)


def run(args: argparse.Namespace) -> int:
    socket = control_socket(args)
    before = client.request(socket, "status")
    lineage = Lineage(listener(socket))  # the node's process, to notice a permanent exit
    printer = _WaitPrinter()
    try:
        answer = client.request(
            socket,
            "restart",
            timeout=PREPARING,
            on_progress=printer.report,
            on_silence=printer.silence,
        )
    except KeyboardInterrupt:
        print(
            "flip restart: interrupted, but the node still restarts when its wait ends;"
            " 'flip events' shows when it has.",
            file=sys.stderr,
        )
        raise
    if answer["handover"] is not None:
        print(f"Handing over the resources, because {answer['handover']}.", flush=True)
        # Watch no process: nothing is left to adopt, so the node may exit, and be started again by
        # a supervisor.
        lineage = Lineage(None)
    # The node may have lost its quorum since it reported its status.
    was_ready = before["settled"] and answer["in_touch"]
    # The new process may listen on a different socket.
    sockets = list(dict.fromkeys((socket, Path(answer["control"]))))
    try:
        status = _await_next_run(sockets, answer["boot"], lineage, printer, ready=was_ready)
    except ProcessLookupError:
        return _fail("has exited instead of restarting, so its resources fail over")
    if status is None:
        return _fail(f"did not come back within {RETURNING:.0f} s, so its resources fail over")
    return _report_new_run(status, answer, was_ready=was_ready)


def _report_new_run(status: Any, answer: Any, *, was_ready: bool) -> int:
    """Print whether the restart has succeeded, and return the exit status.

    :param status: the status of the new process.
    :param answer: the old process's response to the restart request.
    """
    if was_ready and not status["settled"]:
        if _is_removed(status):
            return _fail("was removed from the cluster, so it cannot become ready")
        return _fail(f"runs flip {status['version']}, but is not ready after {RETURNING:.0f} s")
    if answer["handover"] is None and not status["adopted"]:
        return _fail(
            f"runs flip {status['version']}, but came back too late or only after a crash, so its"
            " resources may have been interrupted"
        )
    print(f"{status['id']} was restarted, and runs flip {status['version']}.")
    if _is_removed(status):
        print("It was removed from the cluster; see 'flip status'.")
    elif not answer["in_touch"]:
        print("It had no quorum before the restart; see 'flip status'.")
    return 0


def _fail(problem: str) -> int:
    print(f"The node {problem}. Check its log and 'flip status'.", file=sys.stderr)
    return FAILED


def _is_removed(status: Any) -> bool:
    return any(alarm["code"] == AlarmCode.NODE_REMOVED for alarm in status["active_alarms"])


def _has_finished_starting(status: Any) -> bool:
    """Return whether a new run is active, or never will be because the node was removed."""
    return status["status"] == "active" or _is_removed(status)


def _status(sockets: list[Path]) -> Any:
    """Return the status from the last of the sockets that answers, or None."""
    status = None
    for socket in sockets:
        with suppress(ControlUnavailable, RequestRefused):
            status = client.request(socket, "status")
    return status


def _await_next_run(
    sockets: list[Path], boot: str, lineage: Lineage, printer: _WaitPrinter, *, ready: bool
) -> Any:
    """Return the status of the node's next run, or None if there is none in time.

    :param sockets: the control sockets of both runs.
    :param boot: the `boot` in the status of the old run; each run has a different one.
    :param lineage: tells whether the node still has a process.
    :param ready: wait until that run is also ready and acting, unless the node was removed.
    :raises ProcessLookupError: the node has no process.
    """
    deadline = time.monotonic() + RETURNING
    polls_without_process = 0  # consecutive ones
    while True:
        status = _status(sockets)
        now = time.monotonic()
        if status is None and lineage.has_ended():
            polls_without_process += 1
        else:
            polls_without_process = 0
        if polls_without_process == 2:  # a single scan can miss a process that forks meanwhile
            raise ProcessLookupError
        is_old_run = status is not None and status["boot"] == boot
        if is_old_run and status.get("awaited"):  # hooks that it still waits for
            deadline = now + RETURNING
        new_status = None if is_old_run else status
        if now >= deadline:
            return new_status
        if new_status is not None and (not ready or _has_finished_starting(new_status)):
            return new_status
        printer.waiting_for(_awaited(status, is_old_run=is_old_run))
        time.sleep(POLL)


def _awaited(status: Any, *, is_old_run: bool) -> str:
    """Return what delays the node's return, given its status, or None if it does not respond."""
    if status is None:
        return "the new process to start"
    if is_old_run:
        return "; ".join(status.get("awaited", ())) or "the old process to stop"
    if not status["in_touch"]:
        return "the new process to reach a quorum"
    if not status["settled"]:
        return "the new process to finish its initial sync"
    return "the new process to become active"
