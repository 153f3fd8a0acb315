"""Garbage collection and the C heap during startup."""

from __future__ import annotations

import ctypes
import gc
from collections.abc import Iterator
from contextlib import contextmanager

YOUNG_OBJECTS, NEVER = 2000, 2**30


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


def release_free_memory() -> None:
    """Trim the C heap; do nothing if the C library cannot, as with musl."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)
