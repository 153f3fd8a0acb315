"""Pings answered per second: decrypt, replay check, decode, merge, encode and encrypt.

A real node's membership layer listens on a loopback socket in this process. A second process acts
as a peer and floods it with pings that were encrypted in advance. The target is 20,000 answers per
second of CPU time, so that it also holds on a busy host; the wall-clock rate is shown too.

- idle: the pings carry no updates, and the same digest as the node's.
- known: each carries six updates that the node already has, like most gossip.
- new: each carries six updates that change a member's record and are gossiped on with the ack.
  No cluster changes that often, so the target does not apply; the row shows the cost of a change.
"""

from __future__ import annotations

import json
import os
import random
import socket
import statistics
import sys
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.protocol import ProcessProtocol

from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import (
    Ack,
    Gossip,
    Ping,
    Record,
    Status,
    Update,
    decode_datagram,
    encode,
)
from flip.cluster.wire.seal import Seal, Transport
from flip.config import Config, load

TARGET = 20_000  # answers per second of one core
PINGS = 20_000
RUNS = 5
WINDOW = 64  # pings in flight; fewer than the smallest socket buffer holds
VARIANTS = {"idle": True, "known": True, "new": False}  # and whether the target applies
SERVERS = 8
NODE, SENDER = "node0", "node1"
KEY = bytes(32)
BIRTH = 1_700_000_000_000


def configuration(folder: Path, ports: Iterable[int]) -> Config:
    """Eight servers that share 64 data points; `NODE` is the one that listens."""
    hook = "/bin/true"
    system = {"alive": hook, "down": hook, "type": "shard", "data": [f"d{n}" for n in range(64)]}
    servers = {
        f"node{n}": {"ip": "127.0.0.1", "port": port, "systems": ["s"]}
        for n, port in enumerate(ports)
    }
    path = folder / "flip.json"
    content = {
        "id": NODE,
        "key": "of no importance here",
        "servers": servers,
        "cluster": {"system": {"s": system}},
        "state_dir": str(folder),
        "control": str(folder / "sock"),
    }
    path.write_text(json.dumps(content))
    return load(path)


def free_ports(count: int) -> list[int]:
    """Return unused loopback ports."""
    sockets = [socket.socket(socket.AF_INET, socket.SOCK_DGRAM) for _ in range(count)]
    for sock in sockets:
        sock.bind(("127.0.0.1", 0))
    ports = [sock.getsockname()[1] for sock in sockets]
    for sock in sockets:
        sock.close()
    return ports


class Sender:
    """The process that acts as `SENDER`: prepares pings, floods on command, and counts answers."""

    def __init__(self, port: int, own_port: int, boot: int) -> None:
        self.rng = random.Random(boot)
        self.seal = Seal([KEY], SENDER, boot, [f"node{n}" for n in range(SERVERS)])
        self.birth = BIRTH + boot
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind(("127.0.0.1", own_port))
        self.socket.connect(("127.0.0.1", port))
        self.socket.settimeout(5)

    def record(self, id: str, version: int) -> Update:
        """Return an update about a member without claims or failure votes."""
        birth = self.birth
        record = Record(id, birth, version, Status.ACTIVE, birth, 7, bytes(8))
        return Update(id, record, b"", accused=birth)

    def others(self, version: int) -> tuple[Update, ...]:
        """Return the records of six members."""
        return tuple(self.record(f"node{n}", version) for n in range(2, SERVERS))

    def send(self, message: Any) -> None:
        """Send one datagram to the node."""
        self.socket.send(self.seal.seal(encode(message), Transport.UDP))

    def ask(self) -> Ack:
        """Ping the node once and wait for its answer."""
        nonce = self.rng.getrandbits(63)
        self.send(Ping(self.birth, 0, nonce))
        while True:
            message = decode_datagram(
                self.seal.unseal(self.socket.recv(8192), Transport.UDP).payload
            )
            if isinstance(message, Ack) and message.nonce == nonce:
                return message

    def run(self, variant: str) -> dict[str, float]:
        """Flood the node; return the number of answered pings and the elapsed seconds."""
        self.send(Gossip(self.birth, 0, (self.record(SENDER, 0),)))
        self.send(Gossip(self.birth, 0, self.others(0)))
        # Use up the retransmissions of these records, so that the node has no updates left.
        digest = [self.ask().digest for _ in range(50)][-1]
        nonces = [self.rng.getrandbits(63) for _ in range(PINGS)]
        known = self.others(0) if variant == "known" else ()
        pings = [
            self.seal.seal(
                encode(
                    Ping(
                        self.birth,
                        digest,
                        nonce,
                        self.others(1 + at) if variant == "new" else known,
                    )
                ),
                Transport.UDP,
            )
            for at, nonce in enumerate(nonces)
        ]
        print("begin", flush=True)
        sys.stdin.readline()
        started = time.perf_counter()
        received = self.flood(pings)
        seconds = time.perf_counter() - started
        received += self.drain()
        answered = {
            message.nonce
            for datagram in received
            if isinstance(
                message := decode_datagram(self.seal.unseal(datagram, Transport.UDP).payload), Ack
            )
        }
        return {"answered": len(answered & set(nonces)), "seconds": seconds}

    def flood(self, pings: list[bytes]) -> list[bytes]:
        """Send all pings, `WINDOW` of them ahead of the answers."""
        received: list[bytes] = []
        send, receive = self.socket.send, self.socket.recv
        sent = 0
        while len(received) < len(pings):
            while sent < len(pings) and sent - len(received) < WINDOW:
                send(pings[sent])
                sent += 1
            try:
                received.append(receive(8192))
            except TimeoutError:
                break
        return received

    def drain(self) -> list[bytes]:
        """Receive the remaining answers; the node's own probes were counted in their place."""
        self.socket.settimeout(0.2)
        received: list[bytes] = []
        try:
            while True:
                received.append(self.socket.recv(8192))
        except TimeoutError:
            return received


class SenderProtocol(ProcessProtocol):
    """The node's end of the pipe to a sender; measures the CPU time of the flood."""

    def __init__(self) -> None:
        self.result: Deferred[dict[str, float]] = Deferred()
        self._output = b""
        self._started = 0.0

    def outReceived(self, data: bytes) -> None:
        """Handle the sender's ready line or its result."""
        self._output += data
        assert self.transport is not None
        if self._output == b"begin\n":
            self._started = time.process_time()
            self.transport.write(b"go\n")
            self._output += b" "
        elif self._output.endswith(b"}\n"):
            spent = time.process_time() - self._started
            result = json.loads(self._output.split(b"\n")[1])
            self.result.callback({**result, "spent": spent})

    def errReceived(self, data: bytes) -> None:
        """Forward the sender's tracebacks."""
        sys.stderr.write(data.decode())


def bare(payload: int = 150) -> float:
    """Return the seconds to decrypt and encrypt one packet, and nothing else."""
    members = [NODE, SENDER]
    sender, node = Seal([KEY], SENDER, 1, members), Seal([KEY], NODE, 2, members)
    packets = [sender.seal(bytes(payload), Transport.UDP) for _ in range(20_000)]
    started = time.process_time()
    for packet in packets:
        node.seal(node.unseal(packet, Transport.UDP).payload, Transport.UDP)
    return (time.process_time() - started) / len(packets)


async def measure(reactor: Any, variant: str, folder: Path) -> dict[str, float]:
    """Measure one run with a new node and sender."""
    ports = free_ports(SERVERS)
    config = configuration(folder, ports)
    boot = random.getrandbits(40)
    seal = Seal([KEY], NODE, boot + 1, config.servers)
    rng = random.Random(boot)
    membership = Membership(
        config, reactor, rng, seal, birth=BIRTH, boot=boot + 1, raised=lambda incarnation: None
    )
    membership.listen()
    membership.startService()
    sender = SenderProtocol()
    arguments = [sys.executable, __file__, "--sender", variant, *map(str, (*ports[:2], boot))]
    reactor.spawnProcess(sender, sys.executable, arguments, env=dict(os.environ))
    result = await sender.result
    await membership.stopService()
    return result


async def bench(reactor: Any) -> None:
    """Print the table; exit with 1 if the target is missed."""
    reference = statistics.median(bare() for _ in range(RUNS)) * 1e6
    missed_target = False
    titles = ("answered", "CPU us/ping", "per core second", "per second")
    print(f"{'pings':>8} {titles[0]:>9} {titles[1]:>12} {titles[2]:>16} {titles[3]:>11}")
    with tempfile.TemporaryDirectory() as folder:
        for variant, has_target in VARIANTS.items():
            runs = [await measure(reactor, variant, Path(folder)) for _ in range(RUNS)]
            answered = min(run["answered"] for run in runs)
            cost = statistics.median(run["spent"] / run["answered"] for run in runs)
            wall = statistics.median(run["answered"] / run["seconds"] for run in runs)
            print(
                f"{variant:>8} {answered / PINGS:>9.1%} {cost * 1e6:>12.1f} {1 / cost:>16,.0f}"
                f" {wall:>11,.0f}   {cost * 1e6 / reference:.1f} times bare encryption"
            )
            missed_target = missed_target or answered < PINGS or (has_target and 1 / cost < TARGET)
    print(f"bare encryption: {reference:.1f} us; target: {TARGET:,} per core second")
    sys.exit(int(missed_target))


def main() -> None:
    """Run the node's process or, with --sender, the sender's."""
    if sys.argv[1:2] == ["--sender"]:
        variant, port, own_port, boot = sys.argv[2:]
        print(json.dumps(Sender(int(port), int(own_port), int(boot)).run(variant)), flush=True)
        return
    from twisted.internet.task import react

    react(lambda reactor: Deferred.fromCoroutine(bench(reactor)))


if __name__ == "__main__":
    main()
