"""The released interface of the address lifetimes."""

from __future__ import annotations

import random
from collections.abc import Mapping

from flip.addresses.lifetimes import Lifetimes
from flip.config.values import System


def lifetimes(self: Lifetimes, systems: Mapping[str, System]) -> None:
    """Create lifetimes with a fixed seed, because the released ones were deterministic."""
    Lifetimes.__init__(self, systems, random.Random(0))


def lease(self: Lifetimes, system: str) -> int:
    """Return a system's kernel lease in seconds, or 0 if it has none."""
    return self._leases.get(system, 0)
