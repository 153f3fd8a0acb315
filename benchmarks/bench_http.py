"""What greedy clients of a node's HTTP listener cost the cluster: round trips of pings, and memory.

Three nodes, one of which is beset by clients for a while, then left alone, and so on in turn: so
a busy machine blurs both alike. The clients keep 2,000 connections open, whatever the node ends;
one follows the events and one asks for a large answer, neither reads; one sends a gigabyte.
"""

from __future__ import annotations

import argparse
import os
import re
import select
import selectors
import socket
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import astuple, dataclass
from http.client import HTTPConnection
from multiprocessing import Process

from benchmarks.bench_idle import cpu, rss
from flip.demo.scenario import ALL_ACTIVE, IDS
from tests.end_to_end.processes import LOOPBACK, Cluster, tie_to_parent
from tests.ports import free_ports

BESET = IDS[0]
OTHER = "127.0.0.2"  # whose client is not greedy
MOST = 10.0  # milliseconds by which a ping may take longer
CROWD = 2000  # connections
GIGABYTE = 1 << 30
PIECE = bytes(1 << 16)
HEAD = b"%s HTTP/1.1\r\nHost: localhost\r\n%s\r\n"
UNREAD = (  # what is asked for and not read
    HEAD % (b"GET /v1/events?after=0", b"Accept: text/event-stream\r\n"),
    HEAD % (b"GET /v1/status", b""),
)
LARGE = {
    "alive": "true",
    "down": "true",
    "type": "shard",
    "data": [f"{n:04000}" for n in range(500)],  # 2 MB
}
FIGURE = re.compile(r"^flip_probe_round_trip_seconds_(sum|count) (\S+)", re.M)


def crowd(port: int) -> None:
    """Keep many connections open, and say nothing."""
    with selectors.DefaultSelector() as selector:
        for _ in range(CROWD):
            join(selector, port)
        while True:
            for key, _ in selector.select():  # the node has ended it, and had nothing to say
                selector.unregister(key.fileobj)
                key.data.close()
                join(selector, port)


def join(selector: selectors.BaseSelector, port: int) -> None:
    """One more of them."""
    connection = socket.socket()
    connection.setblocking(False)
    connection.connect_ex((LOOPBACK, port))
    selector.register(connection, selectors.EVENT_READ, connection)


def unread(port: int, request: bytes) -> None:
    """Ask for something, and read none of it until the node has had enough; again and again."""
    while True:
        with suppress(OSError), socket.socket() as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.connect((LOOPBACK, port))
            connection.sendall(request)
            ended = select.poll()
            ended.register(connection, 0)  # errors only
            ended.poll()


def send(port: int) -> None:
    """Send a gigabyte, or what the node takes of it; again and again."""
    while True:
        with suppress(OSError), socket.create_connection((LOOPBACK, port)) as connection:
            connection.sendall(HEAD % (b"POST /", b"Content-Length: %d\r\n" % GIGABYTE))
            for _ in range(GIGABYTE // len(PIECE)):
                connection.sendall(PIECE)


def client(work: Callable[..., None], *args: object) -> None:
    """A process of its own, which ends with this one."""
    tie_to_parent()
    work(*args)


@contextmanager
def beset(port: int) -> Iterator[None]:
    """All of these at once."""
    works = [(crowd, port), (send, port), *((unread, port, request) for request in UNREAD)]
    clients = [Process(target=client, args=work, daemon=True) for work in works]
    for one in clients:
        one.start()
    try:
        yield
    finally:
        for one in clients:
            one.kill()
            one.join()


@dataclass(frozen=True)
class Spell:
    """What a while was like for the node.

    :ivar round_trip: the mean of its pings, in milliseconds.
    :ivar processor: percent of a core.
    :ivar memory: in MB, at the end.
    :ivar patient: milliseconds until a client on another host had the node's metrics, at the end.
    """

    round_trip: float
    processor: float
    memory: float
    patient: float


def round_trips(port: int) -> tuple[float, float]:
    """How many pings were answered so far, and their seconds, added up."""
    while True:
        with suppress(OSError):
            connection = HTTPConnection(LOOPBACK, port, timeout=60, source_address=(OTHER, 0))
            connection.request("GET", "/metrics")
            found = dict(FIGURE.findall(connection.getresponse().read().decode()))
            return float(found["count"]), float(found["sum"])


def watch(port: int, pid: int, seconds: float) -> Spell:
    """Look at a node for a while."""
    (count, total), spent, began = round_trips(port), cpu(pid), time.monotonic()
    time.sleep(seconds)
    processor, ended = cpu(pid) - spent, time.monotonic()
    answered, took = round_trips(port)
    return Spell(
        1e3 * (took - total) / (answered - count),
        100 * processor / (ended - began),
        rss(pid),
        1e3 * (time.monotonic() - ended),
    )


def main() -> int:
    """Print the table; 1 if a promise is broken."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=8, help="of each spell (8)")
    parser.add_argument("--rounds", type=int, default=5, help="spells with greedy clients (5)")
    args = parser.parse_args()
    with Cluster(gossip_interval=100) as cluster:
        [port] = free_ports(LOOPBACK, 1)
        cluster.configuration["cluster"]["system"]["large"] = LARGE
        cluster.servers[IDS[-1]]["systems"] = ["large"]
        http = {"listen": f"{LOOPBACK}:{port}"}
        cluster.start(BESET, path=cluster.write("http.json", http=http))
        cluster.start(*IDS[1:])
        cluster.await_row(ALL_ACTIVE)
        pid = cluster.nodes[BESET].pid
        found: dict[str, list[Spell]] = {"nobody": [], "greedy clients": []}
        for _ in range(args.rounds):
            found["nobody"].append(watch(port, pid, args.seconds))
            with beset(port):
                found["greedy clients"].append(watch(port, pid, args.seconds))
        missed = sum("probably down" in cluster.logged(id) for id in IDS)
    print(
        f"one of three nodes, medians of {args.rounds} spells of {args.seconds:.0f} s each,", end=""
    )
    print(f" in turn (load {os.getloadavg()[0]:.1f}); {missed} nodes missed another one")
    print(f"{'asked by':>15} {'ping ms':>8} {'CPU %':>6} {'RSS MB':>7} {'others wait ms':>15}")
    trips = []
    for title, spells in found.items():
        medians = [statistics.median(values) for values in zip(*map(astuple, spells), strict=True)]
        trips.append(medians[0])
        print("{:>15} {:>8.1f} {:>6.1f} {:>7.1f} {:>15.0f}".format(title, *medians))
    print(f"the difference of the pings is {trips[1] - trips[0]:.1f} ms, limit {MOST:.0f} ms")
    return int(missed > 0 or trips[1] - trips[0] > MOST)


if __name__ == "__main__":
    sys.exit(main())
