"""Edge cases of a hook's process that a shell script cannot reach."""

from __future__ import annotations

import errno
import os
import subprocess
import sys
from tempfile import NamedTemporaryFile
from typing import Any
from unittest import mock

from hamcrest import assert_that, equal_to, starts_with
from twisted.internet.main import CONNECTION_DONE
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.process.programs.child import Child, _input_file, _Pipe
from flip.process.programs.output import CHUNK, FREE_BYTES, THROTTLE_INTERVAL
from tests.support.checkout import ROOT


class ReadersClock(Clock):
    """A clock that also records its readers."""

    def __init__(self) -> None:
        super().__init__()
        self.readers: set[Any] = set()

    def addReader(self, reader: Any) -> None:
        self.readers.add(reader)

    def removeReader(self, reader: Any) -> None:
        self.readers.discard(reader)


class PipeTests(SynchronousTestCase):
    """The reading end of a hook's output."""

    def setUp(self) -> None:
        self.reactor = ReadersClock()
        fd, self.end = os.pipe()
        self.pipe = _Pipe(self.reactor, 1, fd)
        self.received: list[tuple[int, bytes]] = []
        self.pipe.start(lambda stream, data: self.received.append((stream, data)))
        self.addCleanup(self.pipe.close)

    def write(self, data: bytes) -> None:
        os.write(self.end, data)

    def test_data_is_passed_on_and_an_empty_pipe_is_not_eof(self) -> None:
        self.write(b"some")
        assert_that(self.pipe.doRead(), equal_to(None))
        assert_that(self.pipe.doRead(), equal_to(None))
        assert_that(self.received, equal_to([(1, b"some")]))
        os.close(self.end)
        assert_that(self.pipe.doRead(), equal_to(CONNECTION_DONE))

    def test_flood_is_read_with_a_pause_after_each_chunk(self) -> None:
        self.addCleanup(os.close, self.end)
        for _ in range(FREE_BYTES // CHUNK):
            self.write(bytes(CHUNK))
            self.pipe.doRead()
            assert_that(self.reactor.readers, equal_to({self.pipe}))
        for _ in range(3):
            self.write(bytes(CHUNK))
            self.pipe.doRead()
            assert_that(self.reactor.readers, equal_to(set()))
            self.reactor.advance(THROTTLE_INTERVAL)
            assert_that(self.reactor.readers, equal_to({self.pipe}))

    def test_close_during_a_pause_is_idempotent_and_frees_the_fd_later(self) -> None:
        self.addCleanup(os.close, self.end)
        fd = self.pipe.fileno()
        for _ in range(FREE_BYTES // CHUNK + 1):
            self.write(bytes(CHUNK))
            self.pipe.doRead()
        for _ in range(2):
            self.pipe.close()
            assert_that(self.reactor.readers, equal_to(set()))
            os.fstat(fd)
        self.pipe.drain()
        self.reactor.advance(0)
        assert_that(self.reactor.getDelayedCalls(), equal_to([]))
        self.assertRaises(OSError, os.fstat, fd)


DAEMON = """
import os, sys
for fd in (0, 1, 2):
    os.close(fd)
from twisted.internet import reactor
from flip.process.programs.child import Child

received = []
script = b"cat; echo out; echo err >&2; exit 7"

def ended(code):
    with open(sys.argv[1], "w") as file:
        file.write(repr((sorted(received), code)))
    reactor.stop()

def start():
    child = Child(reactor, [b"/bin/sh", b"-c", script], {b"PATH": b"/usr/bin:/bin"}, b"")
    child.watch(lambda stream, data: received.append((stream, data)), ended)

reactor.callWhenRunning(start)
reactor.run()
"""


class FullMemoryTests(SynchronousTestCase):
    """A host without memory for a program's standard input."""

    def test_failed_start_closes_its_descriptor(self) -> None:
        """A node that retries would otherwise run out of descriptors."""
        opened: list[int] = []

        def refuse(fd: int, *_: object) -> None:
            opened.append(fd)
            raise OSError(errno.ENOMEM, os.strerror(errno.ENOMEM))

        self.patch(os, "lseek", refuse)
        with self.assertRaises(OSError):
            Child(ReadersClock(), [b"/bin/true"], {}, b"given")
        with self.assertRaises(OSError):
            os.fstat(opened[0])


class StandardStreamsTests(SynchronousTestCase):
    """Pipes that get the numbers of standard streams."""

    def test_hook_streams_work_if_the_daemon_has_closed_its_own(self) -> None:
        with NamedTemporaryFile() as file:
            subprocess.run(
                [sys.executable, "-c", DAEMON, file.name],
                env={**os.environ, "PYTHONPATH": str(ROOT)},
                check=True,
                timeout=20,
            )
            expected = ([(1, b"out\n"), (2, b"err\n")], 7)
            assert_that(file.read().decode(), equal_to(repr(expected)))


class InputTests(SynchronousTestCase):
    if sys.platform != "linux":
        skip = "needs memfd_create"

    def test_input_needs_no_disk_even_if_python_lacks_memfd_create(self) -> None:
        """A disk that is full or hangs must not keep a program from reporting that."""
        self.enterContext(mock.patch.dict(vars(os)))
        vars(os).pop("memfd_create", None)
        with open(_input_file(b"given"), "rb") as file:
            assert_that(file.read(), equal_to(b"given"))
            assert_that(os.readlink(f"/proc/self/fd/{file.fileno()}"), starts_with("/memfd:"))
            assert_that(os.get_inheritable(file.fileno()), equal_to(False))
