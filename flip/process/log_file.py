"""The file of ``--logfile``.

It is apart from `flip.process.sinks`, which the lease watchdog uses without loading Twisted.
"""

from __future__ import annotations

import os
import re
import stat
import threading
from contextlib import closing, suppress
from pathlib import Path

from twisted.python import logfile

from flip.process.sinks import SharedStream, open_log


class _Rotator(logfile.LogFile):
    def listLogs(self) -> list[int]:
        """Return the numbers of the rotated files.

        Twisted takes the path for a glob pattern, and would overwrite the files that it misses.
        """
        rotated = re.compile(rf"{re.escape(self.name)}\.([1-9][0-9]*)")
        matches = map(rotated.fullmatch, os.listdir(self.directory))
        return sorted(int(match[1]) for match in matches if match)


class LogFile(SharedStream):
    """The ``--logfile`` destination, which Twisted rotates by size.

    `renew` rotates the file too, whatever its size, unless a different tool has renamed it.
    Rotation by size ends permanently once such a tool has done so, or a rotation has failed.

    :param length: the size in bytes at which the file becomes `PATH.1`, `PATH.1` becomes `PATH.2`,
        and so on; None disables rotation.
    :param kept: the number of rotated files to keep; None keeps all of them.
    """

    def __init__(
        self, path: Path, length: int | None, kept: int | None, leaving: threading.Event
    ) -> None:
        super().__init__(open_log(path, 0o666), leaving)
        self._path = str(path)
        self._length = length
        self._kept = kept

    def write(self, data: bytes) -> None:
        if self._length and os.fstat(self._fd).st_size >= self._length:
            self._reopen()
        super().write(data)

    def _reopen(self) -> None:
        """Rotate the file, unless a different tool has done so, and continue in a new one."""
        if not stat.S_ISREG(os.fstat(self._fd).st_mode):
            return  # never rotate a device such as /dev/null
        if self._moved():
            self._length = None  # an external tool rotates this file
        else:
            self._rotate()
        super()._reopen()

    def _rotate(self) -> None:
        assert self._path is not None
        with suppress(OSError):
            file = _Rotator.fromFullPath(self._path, maxRotatedFiles=self._kept)
            # To apply a mode, Twisted would change the umask under the other threads.
            file.defaultMode = None
            with closing(file):
                file.rotate()
            os.chmod(self._path, stat.S_IMODE(os.fstat(self._fd).st_mode))
        if not self._moved():
            self._length = None  # the directory is not writable, so let the file grow
