"""What operators are told about the connections that drain on this node, or through it."""

from __future__ import annotations

from typing import NamedTuple


class DrainingVips(NamedTuple):
    """The released VIPs of one system whose connections are finishing on this node.

    :ivar connections: how many are open; None if they have not been counted.
    :ivar seconds_left: until the last of them is reset.
    """

    system: str
    ips: tuple[str, ...]
    connections: int | None
    seconds_left: float


class ForwardedVips(NamedTuple):
    """The VIPs of one system whose earlier connections this node forwards to one peer.

    :ivar seconds_left: until that ends at the latest.
    """

    system: str
    ips: tuple[str, ...]
    peer: str
    seconds_left: float


class DrainingProgress(NamedTuple):
    """All connection draining in which this node takes part, sorted by system."""

    draining: tuple[DrainingVips, ...] = ()
    forwarded: tuple[ForwardedVips, ...] = ()
