"""The released signatures of the membership protocol's parts."""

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
    """A datagram, and when it was read from the socket."""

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
    """Initialize an `Exchange` that never refuses an indirect probe because of its own load."""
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
    """Initialize a `Health` on the host's monotonic clock."""
    Health.__init__(self, time.monotonic)


def port(
    self: GossipPort,
    port: int,
    protocol: DatagramProtocol,
    interface: str = "",
    maxPacketSize: int = 8192,
    reactor: Any = None,
) -> None:
    """Initialize a `GossipPort` with the keywords of Twisted's `Port`."""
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
    """Initialize an `AntiEntropy` whose interval does not depend on the node's health."""
    parts = roster, quorum_tracker, Health(clock.seconds), digests
    anti_entropy.init(self, clock, rng, *parts, interval, begin, failing=failing)


def send(self: SyncProtocol, message: SyncMessage) -> None:
    """Send a message to the peer, or in the oldest protocol version if it is not known yet."""
    SyncProtocol.send(self, self.peer[0] if self.peer else "", message)
