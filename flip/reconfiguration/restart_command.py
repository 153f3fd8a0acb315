"""The daemon's side of ``flip restart``: check the installed version, then become that version."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypedDict

import msgspec
from twisted.internet.defer import Deferred

from flip.errors import CannotRestart
from flip.log import Logger
from flip.monitoring.parts import NodeParts
from flip.reconciler.restart_ticket import RestartTicket
from flip.wire.messages import RESTART_GRACE

CHECK_LIMIT = 60.0  # seconds for the installed version to load and to validate the configuration
LAST_LINES = 20  # of its output, in an error

_log = Logger()


class RestartAnswer(TypedDict):
    """The response to the control request `restart`, sent before the process is replaced.

    :ivar boot: the boot ID of the run that ends.
    :ivar version: the installed version.
    :ivar handover: why the node hands over all its resources; None if it keeps them.
    """

    boot: str
    version: str
    handover: str | None


class RestartCommand:
    """Answers the control request `restart`.

    :param prepare: see `flip.reconciler.restart.GracefulRestart.prepare`.
    :param replace: stops the node, and then replaces the process.
    :param in_thread: runs a blocking function.
    :param unsupported: why this process cannot replace itself, or None.
    """

    def __init__(
        self,
        running: Callable[[], NodeParts],
        prepare: Callable[[], Awaitable[str | None]],
        replace: Callable[[], None],
        in_thread: Callable[..., Deferred[Any]],
        unsupported: str | None,
    ) -> None:
        self._running = running
        self._prepare = prepare
        self._replace = replace
        self._in_thread = in_thread
        self._unsupported = unsupported

    def __call__(self, request: Mapping[str, Any]) -> Deferred[RestartAnswer]:
        return Deferred.fromCoroutine(self._restart())

    async def _restart(self) -> RestartAnswer:
        if self._unsupported is not None:
            raise CannotRestart(f"{self._unsupported}. Stop it and start it again instead.")
        parts = self._running()
        version = await self._in_thread(check_installed, str(parts.config.path), parts.config.id)
        handover = await self._prepare()
        how = f"keeping its resources for up to {RESTART_GRACE:.0f} s"
        if handover is not None:
            how = f"handing over its resources, because {handover}"
        parts.membership_log.note("restarting", f"this node restarts as flip {version}, {how}")
        self._replace()
        boot = parts.membership.own.record.boot
        return RestartAnswer(boot=f"{boot:016x}", version=version, handover=handover)


def check_installed(file: str, id: str) -> str:
    """Return the installed version, after it has loaded and accepted the configuration. Blocks.

    :raises CannotRestart: it failed to.
    """
    command = [sys.executable, "-P", "-m", "flip.startup_check", file, id]
    environment = {name: value for name, value in os.environ.items() if name != "JOURNAL_STREAM"}
    try:
        ended = subprocess.run(
            command,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=CHECK_LIMIT,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        output = str(error)
    else:
        if ended.returncode == 0 and ended.stdout.strip():
            return ended.stdout.split()[-1]
        lines = ended.stderr.strip().splitlines()[-LAST_LINES:]
        output = "\n".join(lines) or f"exit status {ended.returncode}"
    raise CannotRestart(
        f"The installed version cannot start, so the running one continues:\n{output}"
    )


def encode_ticket(ticket: RestartTicket | None) -> str:
    """Return the state for the next run."""
    return "" if ticket is None else msgspec.json.encode(ticket).decode()


def decode_ticket(state: str | None) -> RestartTicket | None:
    """Return the previous run's ticket; None, as after a crash, if it is missing or invalid."""
    try:
        return msgspec.json.decode(state, type=RestartTicket) if state else None
    except msgspec.DecodeError as error:
        _log.warn("cannot adopt the previous run's resources: {error}", error=error)
        return None
