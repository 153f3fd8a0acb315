"""Worker processes that run simulations in parallel."""

from __future__ import annotations

import gc
import multiprocessing
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.pool import Pool

from twisted.logger import globalLogBeginner
from twisted.python import log

GARBAGE = 10_000  # allocations between garbage collections; Python's default is 700


@contextmanager
def worker_processes(count: int) -> Iterator[Pool]:
    """Provide a pool of `count` worker processes for the duration of the context.

    The workers are forked, so they inherit the parent's imports and patches. They log nothing and
    ignore Ctrl-C, so that the parent can save their results.
    """
    with multiprocessing.get_context("fork").Pool(count, _begin) as pool:
        yield pool


def _begin() -> None:
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # The pool stops its workers with SIGTERM. A reactor's handler, inherited from the parent, would
    # only record the signal.
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    # Workers must not write to the parent's log. In a trial worker that is a command pipe, and
    # stray lines would terminate the trial worker.
    for observer in log.theLogPublisher.observers:
        log.removeObserver(observer)
    ignore_logs()
    # Inherited objects are never freed, and few simulation objects form cycles. Garbage collection
    # at Python's default frequency takes 5 % of the run time.
    gc.freeze()
    gc.set_threshold(GARBAGE)


def ignore_logs() -> None:
    """Discard the logs of simulated nodes; by default Twisted prints the most severe events."""
    globalLogBeginner.beginLoggingTo([], redirectStandardIO=False, discardBuffer=True)
