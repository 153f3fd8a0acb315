"""The simulated kernel's part in connection draining.

No segments are simulated. The state says where they would go, and tests set the connections.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from twisted.internet.defer import Deferred, succeed

from flip.kernel.draining.interface import Forward


class SimulatedDraining:
    """A `flip.kernel.draining.interface.DrainingKernel`, which documents the methods.

    :ivar connections: the number of open connections, by IP.
    :ivar reset: how many connections the removal of an address has reset.
    :ivar hidden: the interfaces whose ARP settings are changed.
    :ivar forwards: by IP.
    :ivar interruptions: what `interrupted` returns.
    :ivar watched: the IPs whose handshakes are watched.
    :ivar unanswered: the remote IP of a handshake that has failed, by local IP.
    :ivar senders: those whose replies are delivered.
    """

    def __init__(self) -> None:
        self.connections: dict[str, int] = {}
        self.reset = 0
        self.hidden: set[str] = set()
        self.forwards: dict[str, Forward] = {}
        self.interruptions: dict[str, str] = {}
        self.watched: set[str] = set()
        self.unanswered: dict[str, str] = {}
        self.senders: set[tuple[str, bytes]] = set()

    def obstacle(self, interface: str, version: int) -> str | None:
        return None

    def hide_copies(self, interface: str) -> None:
        self.hidden.add(interface)

    def restore_arp(self) -> None:
        self.hidden.clear()

    def count_connections(self, ips: Collection[str]) -> Deferred[Mapping[str, int]]:
        return succeed({ip: self.connections.get(ip, 0) for ip in ips})

    def watch_handshakes(self, ips: Collection[str]) -> None:
        for ip in self.watched.difference(ips):
            self.unanswered.pop(ip, None)
        self.watched = set(ips)

    def unanswered_handshakes(self) -> Mapping[str, str]:
        return {ip: remote_ip for ip, remote_ip in self.unanswered.items() if ip in self.watched}

    def deliver_replies(self, senders: Collection[tuple[str, bytes]]) -> None:
        self.senders = set(senders)

    def start_forwarding(self, forwards: Collection[Forward]) -> None:
        self.stop_forwarding([forward.ip for forward in forwards])
        self.redirect(forwards)

    def redirect(self, forwards: Collection[Forward]) -> None:
        self.forwards |= {forward.ip: forward for forward in forwards}

    def stop_forwarding(self, ips: Collection[str]) -> None:
        for ip in ips:
            self.forwards.pop(ip, None)
            self.interruptions.pop(ip, None)

    def interrupted(self) -> Mapping[str, str]:
        return dict(self.interruptions)

    def close(self) -> None:
        self.stop_forwarding(list(self.forwards))
        self.watched.clear()
        self.unanswered.clear()
        self.senders.clear()
