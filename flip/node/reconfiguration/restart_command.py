"""The daemon's side of ``flip restart``: check the installed version, then become that version.

The node first has the installed version try its start in a separate process, so that a broken
upgrade leaves the running one alone. It then stops, and executes the new version in the same
process. A ticket in the environment (see `flip.node.daemon`) tells that run which resources it may
adopt (rule R9).
"""

from __future__ import annotations

import os
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, TypedDict

import msgspec
from twisted.internet import defer
from twisted.internet.defer import Deferred, DeferredLock

import flip
from flip.base.log import Logger
from flip.base.subprocesses import run_command
from flip.base.support import OLDEST_SUPPORTED, is_supported
from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.grant_store import STUCK
from flip.cluster.journal.relocation import move, must_move
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import RESTART_GRACE
from flip.config import Config
from flip.config.loading import read_document
from flip.config.unvalidated import locate
from flip.control.postponement import ExplainedWait
from flip.errors import CannotRestart, ConfigError, NoExitStatus, StateDirectoryInUse
from flip.monitoring.parts import RunningNode
from flip.node.reconfiguration.transitions import witness_obstacle
from flip.process.output import print_error
from flip.process.predecessor import DESCRIPTION, Predecessor
from flip.reconciler.exits.restart import StartupCheck
from flip.reconciler.restart_ticket import RestartTicket

CHECK_LIMIT = 60.0  # seconds for the installed version to load and to validate the configuration
LAST_LINES = 20  # of its output, in an error
LONGEST = 100_000  # maximum bytes of a ticket; Linux limits an environment variable to 128 KiB

_log = Logger()


class RestartAnswer(TypedDict):
    """The response to the control request `restart`, sent before the process is replaced.

    :ivar boot: the boot ID of the run that ends.
    :ivar version: the installed version.
    :ivar handover: why the node hands over all its resources; None if it keeps them.
    :ivar control: the control socket of the next run.
    :ivar in_touch: whether the run that ends has quorum.
    """

    boot: str
    version: str
    handover: str | None
    control: str
    in_touch: bool


class ProcessRestart:
    """Answers the control request `restart`.

    :param prepare: `GracefulRestart.prepare`, which runs the given check and readies the node. It
        returns why the node hands over all its resources, or None if it keeps them.
    :param replace: stops the node, and then replaces the process.
    :param in_thread: runs a blocking function.
    :param unsupported: why this process cannot replace itself, or None.
    :param disk: the node's state directory; `acceptor_store` has the consensus state in it.
    :param awaited: returns what `prepare` waits for, or None while it runs the check.
    """

    def __init__(
        self,
        running: RunningNode,
        prepare: Callable[[StartupCheck], Awaitable[str | None]],
        replace: Callable[[], None],
        in_thread: Callable[..., Deferred[Any]],
        unsupported: str | None,
        disk: StateDirectory | None = None,
        acceptor_store: AcceptorStore | None = None,
        awaited: Callable[[], str | None] = lambda: None,
    ) -> None:
        self._node = running
        self._prepare = prepare
        self._replace = replace
        self._in_thread = in_thread
        self._unsupported = unsupported
        self._disk = disk
        self._acceptor_store = acceptor_store
        self._testing_disk = DeferredLock()
        self._awaited = awaited
        self._awaited_by_check = "its checks"

    def __call__(self, request: Mapping[str, Any]) -> Deferred[RestartAnswer]:
        answer = Deferred.fromCoroutine(self._restart())
        return ExplainedWait(answer, lambda: self._awaited() or self._awaited_by_check)

    async def _restart(self) -> RestartAnswer:
        if self._unsupported is not None:
            raise CannotRestart(f"{self._unsupported}. Stop it and start it again instead.")
        # `check` sets both, before `_prepare` returns.
        version = ""
        control = Path()

        async def check() -> Callable[[], bool]:
            """Try the next start; return a test for whether the result is outdated."""
            nonlocal version, control
            self._awaited_by_check = "a write to the state directory"
            await self._refuse_hung_disk()
            await self._restore_state()
            config = self._node.parts.config
            checked = _stamps(config)
            serves = served_systems(self._node.parts.reconciler.claims())
            me = Predecessor(
                os.getpid(),
                str(config.state_dir),
                tuple(sys.orig_argv),
                serves=serves,
                version=flip.__version__,
            )
            self._awaited_by_check = "the check that the installed version can start"
            version = await self._in_thread(check_installed, str(config.path), config.id, me)
            _refuse_old_version(version)
            self._awaited_by_check = "the configuration file to be read"
            _, control = await self._in_thread(_next_paths, config)
            await self._refuse_witness_change(config)
            return lambda: self._has_disk_trouble() or _stamps(config) != checked

        handover = await self._prepare(check)
        how = f"keeping its resources for up to {RESTART_GRACE:.0f} s"
        if handover is not None:
            how = f"handing over its resources, because {handover}"
        parts = self._node.parts
        parts.membership_log.note("restarting", f"this node restarts as flip {version}, {how}")
        self._replace()
        return RestartAnswer(
            boot=f"{parts.membership.own.record.boot:016x}",
            version=version,
            handover=handover,
            control=str(control),
            in_touch=parts.membership.has_quorum,
        )

    async def _refuse_witness_change(self, config: Config) -> None:
        """Refuse a file with which the next run would lose the quorum that its witness gives."""
        witness = await self._in_thread(_next_witness, config)
        if witness is None:
            return
        addresses, quorum = witness
        if reason := witness_obstacle(self._node.parts, addresses, quorum):
            raise CannotRestart(f"Its file changes the witness, but {reason}.")

    def _has_disk_trouble(self) -> bool:
        return self._disk is not None and (self._node.parts.journal.hung or self._disk.deleted)

    async def _refuse_hung_disk(self) -> None:
        """Test the disk with a sync, because paused storage may still accept cached writes."""
        if self._disk is None:
            return
        parts = self._node.parts
        if not parts.journal.hung:
            # The lock keeps repeated requests from occupying every thread.
            tested: Deferred[None] = Deferred()
            self._testing_disk.run(self._in_thread, self._disk.await_synced).chainDeferred(tested)
            with suppress(defer.TimeoutError):
                await (tested if tested.called else tested.addTimeout(STUCK, parts.clock))
                return
        raise CannotRestart(
            "Its disk does not complete a write, so the next run could not start. Thaw the file"
            " system, or check its storage."
        )

    async def _restore_state(self) -> None:
        """Write the state again if it was deleted, because the next run starts from it."""
        if self._disk is None or not self._disk.deleted:
            return
        parts = self._node.parts
        try:
            await self._in_thread(self._disk.lock)
            if self._acceptor_store is not None:
                await self._acceptor_store.write()
            if not await parts.journal.rewrite() or self._disk.deleted:
                raise OSError(parts.journal.error or parts.journal.grant_store_alarm)
        except (OSError, StateDirectoryInUse) as error:
            raise CannotRestart(
                f"Its state in {parts.config.state_dir} was deleted, and cannot be written again"
                f" ({error}). Make the directory writable, or the node would forget its drains."
            ) from error
        parts.membership_log.warn("journal", "the state was deleted, and has been written again")


def served_systems(claims: Mapping[str, Mapping[str, Phase]]) -> tuple[str, ...]:
    """Return the systems in which a node holds or is acquiring a data point."""
    serving = {Phase.HELD, Phase.TAKING}
    return tuple(name for name, phases in claims.items() if not serving.isdisjoint(phases.values()))


def _refuse_old_version(installed: str) -> None:
    """Refuse to become a version that the peers would not support."""
    if not is_supported(installed):
        raise CannotRestart(
            f"The installed version, {installed}, is too old to replace this one. Downgrade all"
            f" nodes to {OLDEST_SUPPORTED} first."
        )


def _stamps(config: Config) -> list[object]:
    """Return what changes when the configuration file or the key file is written."""
    stamps: list[object] = []
    for path in filter(None, (config.path, config.key_file)):
        with suppress(OSError):
            status = path.stat()
            stamps.append((status.st_ino, status.st_size, status.st_ctime_ns))
    return stamps


def _next_paths(config: Config) -> tuple[Path, Path]:
    """Return the state directory and the control socket that the file names now. Blocks."""
    with suppress(ConfigError):
        if (located := locate(config.path, read_document(config.path), config.id)) is not None:
            _, paths = located
            return paths.state_dir, paths.control
    return config.state_dir, config.control


def _next_witness(config: Config) -> tuple[list[str], int] | None:
    """Return the next run's witness addresses and quorum. Blocks.

    :returns: None if there is no witness now, or the file is unreadable or removes a server.
    """
    with suppress(ConfigError):
        file = read_document(config.path).value
        # The servers of a revision stay, whatever the file lists.
        keeps_servers = config.revision or {*file.get("servers", ())} >= config.servers.keys()
        if config.witness is not None and keeps_servers:
            quorum = config.quorum if config.revision else file.get("quorum", config.quorum)
            return [*file.get("witness", {}).get("ping", ())], quorum
    return None


def leave_state(config: Config) -> Path:
    """Move the state of a stopped node to where its next run looks for it; return where it is."""
    source = config.state_dir
    target, _ = _next_paths(config)
    try:
        if must_move(source, target):
            move(source, target, f"{time.time():.0f}")
    except (OSError, StateDirectoryInUse) as error:
        print_error(f"cannot move the state from {source} to {target}: {error}")
        return source
    return target


def check_installed(file: str, id: str, running: Predecessor | None = None) -> str:
    """Return the installed version, after it has tried its start. Blocks.

    :raises CannotRestart: it failed to.
    """
    command = [sys.executable, "-P", "-m", "flip.startup_check", file, id]
    # The output goes to a pipe, not to systemd's journal.
    environment = {name: value for name, value in os.environ.items() if name != "JOURNAL_STREAM"}
    if running is not None:
        environment[DESCRIPTION] = msgspec.json.encode(running).decode()
    try:
        ended = run_command(command, timeout=CHECK_LIMIT, env=environment)
    except NoExitStatus as error:
        output = error.details
    else:
        if ended.returncode == 0 and ended.stdout.strip():
            return ended.stdout.split()[-1]  # the version is the last thing that it prints
        lines = ended.stderr.strip().splitlines()[-LAST_LINES:]
        output = "\n".join(lines) or f"exit status {ended.returncode}"
    raise CannotRestart(
        f"The installed version cannot start, so the running one continues:\n{output}"
    )


def encode_ticket(ticket: RestartTicket | None) -> str:
    """Return the state for the next run, short enough for an environment variable.

    If it is too long, its memories go into a temporary file that the next run inherits.
    """
    if ticket is None:
        return ""
    if len(msgspec.json.encode(ticket)) > LONGEST:
        memories = ticket.memories
        ticket = msgspec.structs.replace(ticket, memories={})
        try:
            with tempfile.TemporaryFile() as file:
                file.write(msgspec.json.encode(memories))
                file.seek(0)
                overflow = os.dup(file.fileno())
            os.set_inheritable(overflow, True)
            ticket = msgspec.structs.replace(ticket, overflow=overflow)
        except OSError as error:
            print_error(f"cannot pass this run's timers and counters to the next: {error}")
    return msgspec.json.encode(ticket).decode()


def decode_ticket(state: str | None) -> RestartTicket | None:
    """Return the previous run's ticket; None, as after a crash, if it is missing or invalid."""
    ticket = None
    try:
        ticket = msgspec.json.decode(state, type=RestartTicket) if state else None
        if ticket is not None and ticket.overflow is not None:
            with open(ticket.overflow, "rb") as file:
                memories = msgspec.json.decode(file.read(), type=dict[str, msgspec.Raw])
            ticket = msgspec.structs.replace(ticket, memories=memories, overflow=None)
    except (msgspec.DecodeError, OSError) as error:
        _log.warn("cannot read the previous run's state: {error}", error=error)
    return ticket
