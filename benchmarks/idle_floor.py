"""The idle CPU of a minimal Twisted program that exchanges the same datagrams as three flip nodes.

It only encrypts, decodes and answers pings, so it is a lower bound for any flip that probes as
often. Real nodes run at the same time. Linux only: python -m benchmarks.idle_floor
"""

from __future__ import annotations

import multiprocessing
import time
from statistics import fmean

from benchmarks.bench_idle import WARM_UP, cpu
from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from flip.cluster.wire.messages import Ack, Ping, decode_datagram, encode
from flip.cluster.wire.seal import Seal, Transport
from flip.process.reactor import daemon_reactor
from tests.real.end_to_end.cluster import LOOPBACK, Cluster
from tests.support.ports import free_ports

INTERVAL = 0.1  # seconds
WATCHED = 20.0  # seconds


def minimal_node(me: str, ports: dict[str, int]) -> None:
    """Ping the successor once per interval, and acknowledge the pings of the predecessor."""
    from twisted.internet import protocol, task

    reactor = daemon_reactor()
    seal, successor = Seal([bytes(32)], me, 1, ports), IDS[(IDS.index(me) + 1) % len(IDS)]

    def send(peer: str, message: Ping | Ack) -> None:
        packet = seal.seal(encode(message), Transport.UDP)
        port.socket.sendto(packet, (LOOPBACK, ports[peer]))

    class Responder(protocol.DatagramProtocol):
        def datagramReceived(self, datagram: bytes, addr: object) -> None:
            opened = seal.unseal(datagram, Transport.UDP)
            message = decode_datagram(opened.payload)
            if isinstance(message, Ping):
                send(opened.sender, Ack(1, 1, message.nonce, me, 1))

    port = reactor.listenUDP(ports[me], Responder(), LOOPBACK)
    rounds = task.LoopingCall(send, successor, Ping(1, 1, 1))
    phase = (IDS.index(me) * INTERVAL / len(IDS) - time.time()) % INTERVAL
    reactor.callLater(phase, rounds.start, INTERVAL)
    reactor.run()


def main() -> None:
    """Print the CPU of both, and their ratio."""
    ports = dict(zip(IDS, free_ports(LOOPBACK, len(IDS)), strict=True))
    context = multiprocessing.get_context("spawn")
    minimal = [context.Process(target=minimal_node, args=(id, ports), daemon=True) for id in IDS]
    with Cluster() as cluster:
        path = cluster.write(gossip_interval=1000 * INTERVAL, ping_timeout=2000 * INTERVAL)
        for id, process in zip(IDS, minimal, strict=True):
            process.start()
            cluster.start(id, path=path)
        cluster.await_row(ALL_ACTIVE)
        time.sleep(WARM_UP)
        groups = [[one.pid or 0 for one in minimal], [cluster.nodes[id].pid for id in IDS]]
        before = [fmean(map(cpu, pids)) for pids in groups]
        time.sleep(WATCHED)
        floor, real = (
            100 * (fmean(map(cpu, pids)) - start) / WATCHED
            for pids, start in zip(groups, before, strict=True)
        )
    print(f"% of a core: minimal program {floor:.2f}, flip {real:.2f}, ratio {floor / real:.2f}")


if __name__ == "__main__":
    main()
