"""The released `Node`, whose prober was optional, and its control commands without `reload`.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred, succeed

from flip.checks.prober import LinkSource, Prober
from flip.config import Config
from flip.control.commands import commands
from flip.node import Node
from flip.wire.seal import Cipher


def init(
    self: Node,
    config: Config,
    reactor: Any,
    rng: random.Random,
    *,
    keys: tuple[bytes, ...],
    wall: Callable[[], float],
    journal: Any,
    runner: Any,
    hooks: Any,
    failed: Callable[[], None],
    guard: Any = None,
    kernel: Any = None,
    prober: Prober | None = None,
    echo: Any = None,
    ciphers: Any = Cipher,
) -> None:
    """Initialize a `Node` that runs no health checks."""
    Node.__init__(
        self,
        config,
        reactor,
        rng,
        keys=keys,
        wall=wall,
        journal=journal,
        runner=runner,
        hooks=hooks,
        failed=failed,
        guard=guard,
        kernel=kernel,
        prober=prober or _NoChecks(reactor),
        echo=echo,
        ciphers=ciphers,
    )


class _NoChecks:
    """A `Prober` that passes every check, because a node without one was always healthy."""

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor

    def probe(self, system: str, name: str = "") -> Deferred[None]:
        return succeed(None)

    def links(self) -> LinkSource:
        from flip.kernel.addressing.watch import LinkWatch

        return LinkWatch(self._reactor)


def commands_without_reload(running: Any) -> Mapping[str, Callable[..., object]]:
    """Return the control commands by name, except for `reload`."""
    by_name = commands(running, Deferred)
    del by_name["reload"]
    return by_name
