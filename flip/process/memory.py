"""Returns the memory that was needed only for startup to the operating system."""

from __future__ import annotations

import ctypes


def release_free_memory() -> None:
    """Trim the C heap; do nothing if the C library cannot, as with musl."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is not None:
        trim(0)
