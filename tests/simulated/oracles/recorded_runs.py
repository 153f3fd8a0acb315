"""Recorded runs like those of ``flip simulate``, but under the tests' invariants too."""

from __future__ import annotations

from functools import partial

from flip.simulation import playback
from tests.simulated.oracles.invariants import Invariants

record_run = partial(playback.record_run, invariants=partial(Invariants, reports=False))
