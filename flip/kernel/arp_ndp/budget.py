"""Counts the ARP and neighbour discovery frames on each physical port, so that probes can wait.

A switch with ARP inspection disables a port that sends more than 15 ARP frames in a second, on all
its VLANs together. Every frame of flip counts here, but only the link watch and the peer probes ask
for `room`. They thereby give way to announcements and to all other probes.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping

from flip.kernel.interface import Link

LIMIT = 10  # frames per `WINDOW`; the rest of a switch's limit is for the kernel's own
WINDOW = 1.0  # seconds


class ProbeBudget:
    """The frames of the last second.

    :param seconds: the monotonic clock.
    :param links: the interfaces by name.
    """

    def __init__(self, seconds: Callable[[], float], links: Mapping[str, Link]) -> None:
        self._seconds = seconds
        self._links = links
        self._sent: dict[str, deque[float]] = {}  # the times of the latest frames, by interface

    def count(self, interface: str, frames: int = 1) -> None:
        """Count frames that this host sends now, or is about to be asked for."""
        if interface not in self._sent:
            self._sent[interface] = deque(maxlen=LIMIT)
        self._sent[interface].extend([self._seconds()] * frames)

    def room(self, interface: str) -> int:
        """Return how many more frames the physical port of an interface may send now."""
        oldest = self._seconds() - WINDOW
        room = LIMIT
        for name, times in list(self._sent.items()):
            while times and times[0] <= oldest:
                times.popleft()
            if not times:
                del self._sent[name]
            elif name == interface or port_of(name, self._links) == port_of(interface, self._links):
                room -= len(times)
        return max(0, room)


def port_of(interface: str, links: Mapping[str, Link]) -> str:
    """Return the physical interface through which the frames of an interface leave the host.

    Of the members of a bond or bridge, the oldest stands for all. That is the network card, because
    the interfaces of virtual machines and containers are created later.
    """
    link = links.get(interface)
    if link is None:
        return interface
    for _ in links:  # a chain cannot be longer
        below = [
            other
            for other in links.values()
            if other.number == link.parent or other.master == link.number
        ]
        if not below:
            break
        link = min(below, key=lambda other: other.number)
    return link.name
