"""Keeps the released constructors and methods of `flip.membership` working.

flip itself calls nothing here. Each function runs as a method of the class that annotates its
`self`: `send` as `SyncProtocol.send`, and the others as `__init__`. `flip.moved` calls it when the
arguments fit only the released signature (see `SIGNATURES` in `flip.released`). The function then
calls the same method with current arguments, so it does not recurse. Names and parameters must stay
as they are.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Collection
from typing import Any, NamedTuple

from twisted.internet.interfaces import IReactorTime
from twisted.internet.protocol import DatagramProtocol

from flip.adapters import anti_entropy
from flip.membership.anti_entropy import AntiEntropy
from flip.membership.exchange import Exchange
from flip.membership.health import Health
from flip.membership.port import GossipPort
from flip.membership.roster import Roster
from flip.membership.sync import SyncProtocol
from flip.wire.messages import SyncMessage


class Arrival(NamedTuple):
    """A datagram, and when it was read from the socket. flip itself no longer uses it."""

    at: float
    datagram: bytes
    address: Any


def exchange(
    self: Exchange,
    clock: IReactorTime,
    rng: random.Random,
    protocol: Any,
    roster: Roster,
    quorum_tracker: Any,
    timeout: float,
    *,
    asked_about: Callable[[str], None],
    heard_from: Callable[[str], None],
    acked: Callable[[str], None],
) -> None:
    """Initialize an `Exchange` that never refuses an indirect probe because of its own load.

    The released constructor had no `keeps_up`, which reports that load.
    """
    Exchange.__init__(
        self,
        clock,
        rng,
        protocol,
        roster,
        quorum_tracker,
        timeout,
        keeps_up=lambda: True,
        asked_about=asked_about,
        heard_from=heard_from,
        acked=acked,
    )


def health(self: Health) -> None:
    """Initialize a `Health` on the host's monotonic clock.

    The released constructor took no clock.
    """
    Health.__init__(self, time.monotonic)


def port(
    self: GossipPort,
    port: int,
    protocol: DatagramProtocol,
    interface: str = "",
    maxPacketSize: int = 8192,
    reactor: Any = None,
) -> None:
    """Initialize a `GossipPort` with the keywords of Twisted's `Port`.

    The current constructor accepts the last three only as positional arguments.
    """
    GossipPort.__init__(self, port, protocol, interface, maxPacketSize, reactor)


def reconciliation(
    self: AntiEntropy,
    clock: IReactorTime,
    rng: random.Random,
    roster: Roster,
    quorum_tracker: Any,
    digests: Any,
    interval: float,
    begin: Callable[[str], None],
    *,
    failing: Callable[[], Collection[str]],
) -> None:
    """Initialize an `AntiEntropy` whose interval does not depend on the node's health.

    The class was released as `Reconciliation`, without a `Health`. It gets one of its own here,
    which nothing else updates.
    """
    own_health = Health(clock.seconds)
    # `anti_entropy.init` adapts a later released signature to the current one.
    anti_entropy.init(
        self,
        clock,
        rng,
        roster,
        quorum_tracker,
        own_health,
        digests,
        interval,
        begin,
        failing=failing,
    )


def send(self: SyncProtocol, message: SyncMessage) -> None:
    """Send a message to the peer, or in the oldest protocol version if it is not known yet."""
    # The current method takes the peer's ID first, to choose the protocol version.
    peer_id = self.peer[0] if self.peer else ""
    SyncProtocol.send(self, peer_id, message)
