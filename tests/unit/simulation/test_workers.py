"""Tests for `flip.simulation.workers`."""

from __future__ import annotations

import os
import signal

from hamcrest import assert_that, equal_to
from twisted.python import log
from twisted.trial.unittest import SynchronousTestCase

from flip.simulation.workers import worker_processes


class WorkersTests(SynchronousTestCase):
    """Worker processes for parallel simulations."""

    def test_workers_end_with_the_context_despite_a_sigterm_handler(self) -> None:
        """A reactor that ran earlier may have installed such a handler."""
        before = signal.signal(signal.SIGTERM, lambda *_: None)
        self.addCleanup(signal.signal, signal.SIGTERM, before)
        with worker_processes(2) as pool:
            pids = set(pool.map(_pid, range(20)))
            next(pool.imap(_pid, range(1_000_000)))  # leaves work unfinished
        for pid in pids:
            self.assertRaises(ProcessLookupError, os.kill, pid, 0)

    def test_workers_ignore_sigint(self) -> None:
        with worker_processes(1) as pool:
            assert_that(pool.apply(_ignores, (signal.SIGINT,)), equal_to(True))

    def test_workers_do_not_write_to_the_parents_log(self) -> None:
        """The parent's log may be the pipe of a protocol."""
        reading, writing = os.pipe()
        self.addCleanup(os.close, reading)

        def write(event: dict[str, object]) -> None:
            os.write(writing, b"x")

        log.addObserver(write)
        try:
            with worker_processes(1) as pool:
                pool.apply(_log_message)
        finally:
            log.removeObserver(write)
            os.close(writing)
        assert_that(os.read(reading, 1), equal_to(b""))


def _pid(_: int) -> int:
    return os.getpid()


def _ignores(number: int) -> bool:
    return signal.getsignal(number) is signal.SIG_IGN


def _log_message() -> None:
    log.msg("a word")
