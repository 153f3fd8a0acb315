"""Takes the steps at which a start can fail, while the previous run still holds its sockets.

These are the late imports, the state directory, the cluster's port and the control socket.
Everything else either fails while the daemon is built, or raises an alarm and lets the node run, as
the HTTP API does.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Any

from twisted.internet.protocol import DatagramProtocol, Factory

from flip.base.abbreviation import few
from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.relocation import is_same, must_move, occupants
from flip.cluster.membership.port import NodeSockets
from flip.config import Config
from flip.config.identity import is_local
from flip.control.server import ControlService
from flip.control.socket_discovery import directories
from flip.errors import CannotListen, CannotRestart, StateDirectoryInUse
from flip.node.reconfiguration.early_imports import import_modules, optional_modules
from flip.node.reconfiguration.inspection import unreachable_bind
from flip.process.predecessor import Predecessor
from flip.process.preflight import UNKNOWN_PID, listener, wait_until_thawed
from flip.process.programs.hooks import search_hooks


def try_start(config: Config, reactor: Any, running: Predecessor | None) -> None:
    """Open what a start opens. The process must exit afterwards, which closes it again.

    :param running: the node that is about to restart, if this trial precedes a restart.
    :raises FlipError: the start would fail, or would lose the state of the running node.
    """
    _import_modules(config)
    _find_programs(config, running)
    _lock(config.state_dir, running)
    if running is not None:
        _refuse_takeover(Path(running.state_dir), config.state_dir)
    _listen(config, reactor, running)
    control = config.control
    if running is not None and listener(control) in (running.pid, UNKNOWN_PID):
        # The running node has the socket, so try a hidden one beside it. Its name is no longer than
        # the real one, because the length of a socket's path is limited.
        control = control.with_name(f".{os.getpid()}"[: max(2, len(control.name))])
    ControlService(reactor, control, {}).startService()
    control.unlink()
    if running is not None:
        _open_twistd_files(running)
        _wait_for_disks(running)


def _import_modules(config: Config) -> None:
    """Import the modules that a node needs only when it starts."""
    try:
        import_modules(optional_modules(config))
    except Exception as error:
        raise CannotRestart(f"Repair the installation: an import fails with {error!r}.") from error


def _find_programs(config: Config, running: Predecessor | None) -> None:
    """Refuse to restart without the programs of a served system, although a start would work."""
    serves = running.serves if running is not None else ()
    _, missing = search_hooks(config, os.environ.get("PATH", os.defpath))
    for name, problems in missing.items():
        if name in serves:
            raise CannotRestart(f"It would lose the resources of {name}: {problems[0]}")


def _lock(path: Path, running: Predecessor | None) -> None:
    """Test that the state directory can be locked, unless the running node holds the lock."""
    directory = StateDirectory(path)
    moves = running is not None and must_move(Path(running.state_dir), path)
    try:
        directory.lock()
    except StateDirectoryInUse:
        if running is None or directory.holder != running.pid:
            raise
    except OSError as error:
        if moves:  # otherwise the node runs without its state database, as it does now
            raise CannotRestart(f"The state cannot be moved to {path}: {error}") from error
    else:
        directory.unlock()


def _refuse_takeover(source: Path, target: Path) -> None:
    if not is_same(source, target) and (files := occupants(source, target)):
        raise CannotRestart(
            f"The new state_dir {target} has files that are not this node's current state:"
            f" {few(files)}. Choose a different directory."
        )


def _listen(config: Config, reactor: Any, running: Predecessor | None) -> None:
    """Test the cluster's port; it may be in use only by the running node."""
    try:
        NodeSockets(reactor, DatagramProtocol(), Factory()).listen(config)
    except CannotListen as error:
        cause = getattr(error.__cause__, "socketError", None)
        in_use = getattr(cause, "errno", None) == errno.EADDRINUSE
        address = config.bind or config.me.ip
        if not (in_use and running and running.frees(address, config.me.port)):
            raise
    bind_is_new = running and config.bind and not running.listens_on(config.bind, config.me.port)
    if bind_is_new and (reason := unreachable_bind(config, is_local)):
        raise CannotRestart(f"bind: {reason}.")


def _twistd_files(running: Predecessor) -> list[Path]:
    """Return the log file and the PID file on the running node's command line."""
    names = running.option("-l", "--logfile", "--log-file"), running.option("--pidfile")
    return [Path(name) for name in names if name and name not in ("-", "+")]


def _open_twistd_files(running: Predecessor) -> None:
    for path in _twistd_files(running):
        if not os.access(path if path.exists() else path.parent, os.W_OK):
            raise CannotRestart(f"twistd could not write to {path}.")


def _wait_for_disks(running: Predecessor) -> None:
    """Hang here, and not between the two runs, while a disk that they write to is frozen.

    That includes the log, because `exec` waits for a thread that is stuck in a write.
    """
    runtime = directories(os.environ, os.geteuid())[:1]  # where the node registers, if anywhere
    for path in (*running.written_files(), *_twistd_files(running), *runtime):
        wait_until_thawed(path)
