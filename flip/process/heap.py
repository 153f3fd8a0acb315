"""Garbage collection and the C heap."""

from __future__ import annotations

import ctypes
import gc
from collections.abc import Iterator
from contextlib import contextmanager

YOUNG_OBJECTS = 2000  # new objects per collection during the imports
NEVER = 2**30  # a threshold that is never reached
OBJECTS_PER_POINT = 20  # at most this many outlive the acquisition of a data point
# New objects per collection: Python's default, and as many as it scans in about 10 ms.
FEWEST = gc.get_threshold()[0]
MOST = 50_000


@contextmanager
def collector_paused() -> Iterator[None]:
    """Scan new objects only once, and none of them again after the context has ended.

    Imports would trigger many scans of everything. Their garbage is young, and must not be frozen.
    """
    thresholds = gc.get_threshold()
    gc.set_threshold(YOUNG_OBJECTS, NEVER, NEVER)
    try:
        yield
    finally:
        gc.freeze()
        gc.set_threshold(*thresholds)


def size_collector(points: int) -> None:
    """Collect seldom enough that a takeover of this many data points triggers at most one scan.

    Beyond `MOST`, it triggers several, so that none of them delays the answer to a probe.
    """
    gc.set_threshold(max(FEWEST, min(MOST, OBJECTS_PER_POINT * points)))


def release_free_memory() -> None:
    """Trim the C heap; do nothing if the C library cannot, as with musl."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)
