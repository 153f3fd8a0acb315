"""Faults inside the hosts: disks, logs and checks."""

from __future__ import annotations

import errno
import fcntl
import os
import select
import signal
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from benchmarks.failover.lab import PAGE, Lab
from benchmarks.failover.partial.fault import OWNER, PartialFault, require
from benchmarks.failover.partial.programs import node_file, state_directory

BLOCK = 4096  # bytes


def _run(*words: str | Path) -> None:
    subprocess.run(words, check=True, text=True, capture_output=True)


class DiskFault(PartialFault):
    """Puts all state directories on one file system of their own, as on shared storage."""

    @property
    def disk(self) -> Path:
        """The mount point. Without the mount, a fault would hit the host's own file system."""
        path = state_directory(self.lab.program)
        require(path.is_mount(), f"{path} is not a mount point")
        return path

    def install(self, cleanup: ExitStack) -> None:
        path = state_directory(self.lab.program)
        path.mkdir()
        image = path.with_suffix(".image")
        _run("mkfs.ext4", "-q", "-m", "0", "-b", str(BLOCK), image, "32M")
        _run("mount", "-o", "loop", image, path)
        cleanup.callback(_run, "umount", "--lazy", path)
        cleanup.callback(self.end)


class FrozenDisk(DiskFault):
    """Every write blocks, as during a snapshot."""

    _writer: subprocess.Popen[bytes] | None = None

    def begin(self) -> None:
        _run("fsfreeze", "--freeze", self.disk)
        self._writer = self.network.client.popen("touch", str(self.disk / "proof"))

    def prove(self) -> str:
        require(self._writer and self._writer.poll() is None, "no write is blocked")
        return "a write blocked throughout"

    def end(self) -> None:
        # This fails if the disk is not frozen, as in the cleanup of a complete trial.
        subprocess.run(["fsfreeze", "--unfreeze", self.disk], check=False, capture_output=True)


class FullDisk(DiskFault):
    """Every write that needs a new block fails."""

    def begin(self) -> None:
        while self._append(64 * BLOCK) or self._append(BLOCK):
            pass

    def prove(self) -> str:
        require(not self._append(BLOCK), "the disk has free space")
        return "a write failed with ENOSPC at the start and at the end"

    def end(self) -> None:
        (self.disk / "filler").unlink(missing_ok=True)

    def _append(self, size: int) -> bool:
        try:
            with (self.disk / "filler").open("ab", buffering=0) as filler:
                filler.write(bytes(size))
                os.fsync(filler)
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise
            return False
        return True


class BlockedLog(PartialFault):
    """Each daemon logs to a full pipe, and one failed check gives it something to log."""

    def __init__(self, lab: Lab) -> None:
        super().__init__(lab)
        self._pipes: list[int] = []
        self._readers: list[subprocess.Popen[bytes]] = []

    def install(self, cleanup: ExitStack) -> None:
        program = self.lab.program
        for node in self.nodes:
            path = node_file(program, node, ".pipe")
            os.mkfifo(path)
            pipe = os.open(path, os.O_RDWR | os.O_NONBLOCK)
            cleanup.callback(os.close, pipe)
            fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, PAGE)
            self._pipes.append(pipe)
            with program.log(node).open("ab") as log:
                self._readers.append(self.network.client.popen("cat", str(path), stdout=log))
            program.outputs[node] = path

    def begin(self) -> None:
        for node, reader in enumerate(self._readers):
            reader.send_signal(signal.SIGSTOP)
            os.waitid(os.P_PID, reader.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            with suppress(BlockingIOError):
                while True:
                    os.write(self._pipes[node], b" ")
            node_file(self.lab.program, node, ".glitch").touch()

    def prove(self) -> str:
        _, writable, _ = select.select([], self._pipes, [], 0)
        require(not writable, "a log accepts output")
        blocked = sum(map(self._waits_for_pipe, self.nodes))
        require(blocked, "no daemon has tried to log")
        return f"all logs were full, and a write was blocked on {blocked} of the nodes"

    def end(self) -> None:
        for reader in self._readers:
            reader.send_signal(signal.SIGCONT)

    def _waits_for_pipe(self, node: int) -> bool:
        for pid in self.lab.processes(node):
            with suppress(FileNotFoundError, ProcessLookupError):
                threads = Path(f"/proc/{pid}/task").glob("*/wchan")
                if any("pipe_write" in thread.read_text() for thread in threads):
                    return True
        return False


class SlowChecks(PartialFault):
    """The script exceeds its time limit on every node, as with a slow shared backend."""

    def affected(self) -> Sequence[int]:
        """Return the nodes on which the script is slow."""
        return self.nodes

    def begin(self) -> None:
        for flag in self._files(".slow"):
            flag.touch()

    def prove(self) -> str:
        runs = min(
            len(record.read_text().splitlines()) if record.exists() else 0
            for record in self._files(".delayed")
        )
        require(runs >= 5, f"a node ran the slow script only {runs} times")
        return f"at least {runs} slow runs on each affected node"

    def end(self) -> None:
        for flag in self._files(".slow"):
            flag.unlink()

    def _files(self, suffix: str) -> list[Path]:
        return [node_file(self.lab.program, node, suffix) for node in self.affected()]


class SlowOwnerCheck(SlowChecks):
    """The script exceeds its time limit on the owner."""

    def affected(self) -> Sequence[int]:
        return [OWNER]
