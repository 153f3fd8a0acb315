"""The released `AntiEntropy`, which was given its interval instead of a configuration.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from types import SimpleNamespace
from typing import Any

from flip.membership.anti_entropy import AntiEntropy


def init(
    self: AntiEntropy,
    clock: Any,
    rng: Any,
    roster: Any,
    quorum_tracker: Any,
    health: Any,
    digests: Any,
    interval: float,
    begin: Any,
    *,
    failing: Callable[[], Collection[str]],
    busy: Callable[[], bool] = lambda: False,
    probe: Any = lambda peers: None,
) -> None:
    """Initialize an `AntiEntropy`."""
    AntiEntropy.__init__(
        self,
        _source(interval),
        clock,
        rng,
        roster,
        quorum_tracker,
        health,
        digests=digests,
        exchanges=_Exchanges(failing, busy),
        begin=begin,
        probe=probe,
    )


def switch(self: Any, interval: float) -> None:
    """Use a different gossip interval."""
    self._config = _source(interval)


def _source(interval: float) -> Any:
    """Return a stand-in for a `ConfigSource`, with the only setting that `AntiEntropy` reads."""
    return SimpleNamespace(current=SimpleNamespace(gossip_interval=interval))


class _Exchanges:
    def __init__(self, failing: Callable[[], Collection[str]], busy: Callable[[], bool]) -> None:
        self._failing = failing
        self._busy = busy

    @property
    def errors(self) -> Collection[str]:
        return self._failing()

    @property
    def busy(self) -> bool:
        return self._busy()
