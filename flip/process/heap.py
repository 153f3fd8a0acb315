"""Garbage collection and the C heap."""

from __future__ import annotations

import ctypes
import gc
from collections.abc import Iterator
from contextlib import contextmanager

YOUNG_OBJECTS = 2000  # new objects per collection during the imports
NEVER = 2**30  # a threshold that is never reached
OBJECTS_PER_POINT = 20  # at most this many outlive the acquisition of a data point
# The limits for the number of new objects per collection.
FEWEST = gc.get_threshold()[0]  # Python's default
MOST = 50_000  # the most new objects per collection; scanning them takes about 10 ms


@contextmanager
def collector_paused() -> Iterator[None]:
    """Make garbage collection cheap during imports, and exempt their objects from it afterwards.

    Imports would trigger many scans of all objects, so only the youngest generation is collected in
    the context. That still frees their garbage, which `gc.freeze` would otherwise keep forever.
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
        trim(0)  # keeps no spare bytes
