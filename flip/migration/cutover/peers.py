"""Keeps the `flip cutover` commands of several hosts in step.

Each command repeats its state in UDP datagrams, signed with the cluster key. A state counts only
if it echoes the receiver's random run ID, so recorded ones cannot be replayed. Until the commands
have met, any signed datagram sets the run ID that is echoed to its sender.
"""

from __future__ import annotations

import hmac
import secrets
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from textwrap import shorten

import msgspec

from flip.errors import CutoverFailed

REPEAT = 0.1  # seconds between two datagrams
SILENT = 15.0  # seconds after which a peer's command is taken to have died
LONGEST_FAILURE = 200  # characters, to fit into one packet
SIGNATURE = 32  # bytes
_LARGEST_DATAGRAM = 65536  # bytes
_MOST_READS = 1000  # datagrams in one exchange, so that a flood cannot stall the command


class CutoverState(msgspec.Struct):
    """What one command tells the others.

    :ivar plan: describes the direction, hosts and configuration, which must be equal everywhere.
    :ivar owner: whether the host has any of the VIPs.
    :ivar run: a random ID of this run of the command.
    :ivar sequence: rises with each datagram, so that a late one is ignored.
    :ivar step: the number of the last step that it has completed; 0 before the first.
    :ivar failure: why it has given up, if it has.
    :ivar heard: the run IDs of its peers.
    """

    id: str
    plan: str
    owner: bool
    run: str = msgspec.field(default_factory=lambda: secrets.token_hex(8))
    sequence: int = 0
    step: int = 0
    failure: str | None = None
    heard: dict[str, str] = {}


class CutoverPeers:
    """The exchange of states with the commands on the other hosts.

    :param address: the IP address and port of this command; the peers use the same port.
    :param ips: the peers' IP addresses, by node ID.
    :param keys: the cluster keys; the first one signs.
    :param clock: returns monotonic seconds.
    :param sock: an unbound UDP socket to use.
    :ivar states: the latest state of each peer that has heard this command.
    :raises CutoverFailed: the address cannot be bound.
    """

    def __init__(
        self,
        own: CutoverState,
        address: tuple[str, int],
        ips: Mapping[str, str],
        keys: Sequence[str],
        *,
        clock: Callable[[], float] = time.monotonic,
        sock: socket.socket | None = None,
    ) -> None:
        self.own = own
        self.states: dict[str, CutoverState] = {}
        self.ips = ips
        own_ip, self.port = address
        # The prefix separates these signatures from other uses of the cluster key.
        self._keys = [f"flip cutover {key}".encode() for key in keys]
        self._heard_at: dict[str, float] = {}
        self._clock = clock
        self._sent_at = 0.0
        family = socket.AF_INET6 if ":" in own_ip else socket.AF_INET
        self.sock = sock or socket.socket(family, socket.SOCK_DGRAM)
        self.sock.setblocking(False)
        try:
            self.sock.bind(address)
        except OSError as error:
            self.sock.close()
            raise CutoverFailed(
                f"Cannot bind UDP port {self.port} on {own_ip}: {error.strerror}. Check that"
                f" this is the host of {own.id} and that no other cutover runs here, or use --port."
            ) from error

    def publish(self, step: int, failure: str | None = None) -> None:
        """Publish a completed step, or a failure, at once."""
        self.own.step = step
        if not self.own.failure:  # the first failure is the cause
            self.own.failure = shorten(failure, LONGEST_FAILURE) if failure else failure
        self._send()

    def exchange(self) -> None:
        """Read the queued datagrams, and repeat this command's state if that is due."""
        with suppress(BlockingIOError):
            for _ in range(_MOST_READS):
                self._receive(self.sock.recv(_LARGEST_DATAGRAM))
        if self._clock() - self._sent_at >= REPEAT:
            self._send()

    def silent(self, seconds: float = SILENT) -> list[str]:
        """Return the peers that have not been heard for this long, or at all."""
        since = self._clock() - seconds
        return [id for id in self.ips if self._heard_at.get(id, since) <= since]

    def _send(self) -> None:
        self._sent_at = self._clock()
        self.own.sequence += 1
        body = msgspec.json.encode(self.own)
        for ip in self.ips.values():
            with suppress(OSError):  # the peer notices the silence
                self.sock.sendto(hmac.digest(self._keys[0], body, "sha256") + body, (ip, self.port))

    def _receive(self, datagram: bytes) -> None:
        signature = datagram[:SIGNATURE]
        body = datagram[SIGNATURE:]
        signatures = (hmac.digest(key, body, "sha256") for key in self._keys)
        if not any(hmac.compare_digest(signature, expected) for expected in signatures):
            return
        try:
            state = msgspec.json.decode(body, type=CutoverState)
        except msgspec.DecodeError:
            return  # from an incompatible version
        previous = self.states.get(state.id)
        same_run = previous is not None and previous.run == state.run
        # A command may be started again only while this one is still waiting for it.
        has_met_peers = self.own.step != 0
        if state.id not in self.ips or (has_met_peers and not same_run):
            return
        self.own.heard[state.id] = state.run
        outdated = previous is not None and same_run and previous.sequence >= state.sequence
        echoes_this_run = state.heard.get(self.own.id) == self.own.run
        if echoes_this_run and not outdated:
            self._heard_at[state.id] = self._clock()
            self.states[state.id] = state
