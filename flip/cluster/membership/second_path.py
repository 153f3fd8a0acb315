"""Decides which datagrams also take the second path, and records on which path each peer is heard.

The *first path* to a peer is the host's route to its configured address. The second path leads to
the same address and port, but out of a VIP's link, where Linux accepts packets for any address of
its host. Both copies of a datagram are identical, so the peer handles only the faster one.

A node sends copies for a while after a ping has gone unanswered, and while it hears that peer only
on the second path. `flip.addresses.networks.gossip_network` finds the links, and has them tested.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface, ip_address
from typing import NamedTuple, Protocol

HOLD = 10.0  # seconds for which copies are sent after an unanswered ping
RECENT = 64  # datagrams whose slower copy is recognized
TEST_NONCE = 0  # of a ping that tests the second path, and of its ack


class Detour(NamedTuple):
    """A link that can carry the second path.

    :ivar number: the interface index.
    :ivar source: this host's own address there, with its subnet.
    """

    interface: str
    number: int
    source: IPv4Interface


class DetourTransport(Protocol):
    """A UDP port that can ignore the host's routes."""

    def write_on(self, detour: Detour, datagram: bytes, addr: tuple[str, int]) -> None:
        """Send a datagram out of a link.

        :raises OSError: the kernel rejects the packet.
        """


@dataclass(slots=True)
class PeerPaths:
    """What is known about the two paths to one peer.

    :ivar heard_first: when a datagram last arrived on the first path.
    :ivar heard_second: when one last arrived on the second path, and not as the slower copy.
    :ivar detoured_since: since when datagrams arrive on the second path only; infinite if not.
    :ivar unanswered: the pings since its last ack.
    :ivar place: the index in `SecondPath.detours` of the link to try first.
    :ivar failed_tests: the tests of the second path since the last one that was answered.
    :ivar has_passed: whether any test has been answered.
    """

    heard_first: float = -math.inf
    heard_second: float = -math.inf
    detoured_since: float = math.inf
    copies_until: float = -math.inf
    unanswered: int = 0
    place: int = 0
    failed_tests: int = 0
    has_passed: bool = False


class SecondPath:
    """The state of both paths to all peers. Callers skip it while there are no `detours`.

    :param seconds: the monotonic clock.
    :ivar network: describes the network of the first path, for messages.
    :ivar lost: the running peers that have been heard on the second path only for too long.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.detours: Sequence[Detour] = ()
        self.network = ""
        self.peers: defaultdict[str, PeerPaths] = defaultdict(PeerPaths)
        self.lost: frozenset[str] = frozenset()
        self._seconds = seconds
        self._recent: dict[bytes, str] = {}  # the sender of each datagram, oldest first

    def keep_only(self, peers: Collection[str]) -> None:
        """Forget the members that were removed."""
        for peer in self.peers.keys() - set(peers):
            del self.peers[peer]
        self._recent.clear()

    def arrived_on(self, source: str, configured: str) -> Detour | None:
        """Return the link of a datagram that has taken the second path, or None.

        :param configured: the sender's configured IP; `source` also differs from that behind NAT.
        """
        if source == configured:
            return None
        ip = ip_address(source)
        return next((detour for detour in self.detours if ip in detour.source.network), None)

    def sender_of_copy(self, datagram: bytes) -> str | None:
        """Return the sender of a datagram that has already been received, or None if it is new."""
        return self._recent.get(datagram)

    def received(self, peer: str, datagram: bytes, detour: Detour | None) -> None:
        """Record a new, authenticated datagram, and the link that `arrived_on` has returned."""
        self._recent[datagram] = peer
        if len(self._recent) > RECENT:
            del self._recent[next(iter(self._recent))]
        if detour is None:
            self.heard_on_first_path(peer)
            return
        paths = self.peers[peer]
        paths.heard_second = self._seconds()
        paths.detoured_since = min(paths.detoured_since, paths.heard_second)
        paths.place = self.detours.index(detour)

    def heard_on_first_path(self, peer: str) -> None:
        """Record that the first path from a peer works."""
        paths = self.peers[peer]
        paths.heard_first = self._seconds()
        paths.detoured_since = math.inf

    def pinging(self, peer: str) -> None:
        """Record a ping that is about to be sent; it is copied if the last one had no ack.

        Each further ping tries the next link, so that a probe tries several before its verdict.
        """
        paths = self.peers[peer]
        if paths.unanswered:
            paths.copies_until = self._seconds() + HOLD
        if paths.unanswered > 1:
            paths.place += 1
        paths.unanswered += 1

    def acked(self, peer: str) -> None:
        """Record an ack from a peer, on either path."""
        self.peers[peer].unanswered = 0

    def test_answered(self, peer: str, detour: Detour) -> None:
        """Record that the second path works in both directions."""
        paths = self.peers[peer]
        paths.failed_tests = 0
        paths.has_passed = True
        paths.place = self.detours.index(detour)

    def detour_to(self, peer: str) -> Detour:
        """Return the link that the second path to a peer takes now."""
        return self.detours[self.peers[peer].place % len(self.detours)]

    def needs_copy(self, peer: str) -> bool:
        """Return whether a datagram for a peer takes both paths."""
        paths = self.peers[peer]
        return paths.detoured_since < math.inf or self._seconds() < paths.copies_until

    def tcp_obstacle(self, peers: Collection[str]) -> str | None:
        """Return the failure of the first path as the reason why TCP fails, if it affects any."""
        if not self.lost.isdisjoint(peers):
            return f"{self.network} has failed between the nodes, and TCP has no second path"
        return None
