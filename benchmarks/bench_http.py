"""The effect of abusive HTTP clients on a node's ping round trips and memory.

One of three nodes alternates between periods with and without such clients, so that a busy host
affects both alike. One client keeps 2,000 connections open, replacing those that the node closes.
Two request the event stream and a large response and never read. One sends a gigabyte.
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
from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from tests.real.end_to_end.cluster import LOOPBACK, Cluster
from tests.support.launcher import tie_to_parent
from tests.support.ports import free_ports

LOADED = IDS[0]
OTHER = "127.0.0.2"  # the source address of the well-behaved client
MAX_SLOWDOWN = 10.0  # milliseconds by which a ping may take longer
CONNECTIONS = 2000
GIGABYTE = 1 << 30
PIECE = bytes(1 << 16)
HEAD = b"%s HTTP/1.1\r\nHost: localhost\r\n%s\r\n"
UNREAD = (  # requests whose responses are never read
    HEAD % (b"GET /v1/events?after=0", b"Accept: text/event-stream\r\n"),
    HEAD % (b"GET /v1/status", b""),
)
LARGE = {
    "alive": "true",
    "down": "true",
    "type": "shard",
    "data": [f"{n:04000}" for n in range(500)],  # 2 MB
}
METRIC = re.compile(r"^flip_probe_round_trip_seconds_(sum|count) (\S+)", re.M)


def hold_connections(port: int) -> None:
    """Keep many idle connections open."""
    with selectors.DefaultSelector() as selector:
        for _ in range(CONNECTIONS):
            open_connection(selector, port)
        while True:
            for key, _ in selector.select():  # the node closed it without a response
                selector.unregister(key.fileobj)
                key.data.close()
                open_connection(selector, port)


def open_connection(selector: selectors.BaseSelector, port: int) -> None:
    """Open one more idle connection."""
    connection = socket.socket()
    connection.setblocking(False)
    connection.connect_ex((LOOPBACK, port))
    selector.register(connection, selectors.EVENT_READ, connection)


def unread(port: int, request: bytes) -> None:
    """Repeatedly send a request, and read nothing until the node disconnects."""
    while True:
        with suppress(OSError), socket.socket() as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            connection.connect((LOOPBACK, port))
            connection.sendall(request)
            ended = select.poll()
            ended.register(connection, 0)  # errors only
            ended.poll()


def send(port: int) -> None:
    """Repeatedly send a gigabyte, or as much as the node accepts."""
    while True:
        with suppress(OSError), socket.create_connection((LOOPBACK, port)) as connection:
            connection.sendall(HEAD % (b"POST /", b"Content-Length: %d\r\n" % GIGABYTE))
            for _ in range(GIGABYTE // len(PIECE)):
                connection.sendall(PIECE)


def client(work: Callable[..., None], *args: object) -> None:
    """Run one client in a process that exits with its parent."""
    tie_to_parent()
    work(*args)


@contextmanager
def abusive_clients(port: int) -> Iterator[None]:
    """Run all abusive clients concurrently."""
    works = [
        (hold_connections, port),
        (send, port),
        *((unread, port, request) for request in UNREAD),
    ]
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
class Period:
    """The node's measurements over one period.

    :ivar round_trip: the mean ping round trip, in milliseconds.
    :ivar cpu_percent: percent of a core.
    :ivar memory: MB at the end.
    :ivar scrape_time: milliseconds for a client on a different host to get the metrics.
    """

    round_trip: float
    cpu_percent: float
    memory: float
    scrape_time: float


def round_trips(port: int) -> tuple[float, float]:
    """Return the number of answered pings so far, and the sum of their round trips."""
    while True:
        with suppress(OSError):
            connection = HTTPConnection(LOOPBACK, port, timeout=60, source_address=(OTHER, 0))
            connection.request("GET", "/metrics")
            found = dict(METRIC.findall(connection.getresponse().read().decode()))
            return float(found["count"]), float(found["sum"])


def watch(port: int, pid: int, seconds: float) -> Period:
    """Measure a node for `seconds`."""
    (count, total), spent, began = round_trips(port), cpu(pid), time.monotonic()
    time.sleep(seconds)
    cpu_percent, ended = cpu(pid) - spent, time.monotonic()
    answered, took = round_trips(port)
    return Period(
        1e3 * (took - total) / (answered - count),
        100 * cpu_percent / (ended - began),
        rss(pid),
        1e3 * (time.monotonic() - ended),
    )


def main() -> int:
    """Print the table; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=8, help="per period (8)")
    parser.add_argument("--rounds", type=int, default=5, help="periods with abusive clients (5)")
    args = parser.parse_args()
    with Cluster(gossip_interval=100) as cluster:
        [port] = free_ports(LOOPBACK, 1)
        cluster.configuration["cluster"]["system"]["large"] = LARGE
        cluster.servers[IDS[-1]]["systems"] = ["large"]
        http = {"listen": f"{LOOPBACK}:{port}"}
        cluster.start(LOADED, path=cluster.write("http.json", http=http))
        cluster.start(*IDS[1:])
        cluster.await_row(ALL_ACTIVE)
        pid = cluster.nodes[LOADED].pid
        found: dict[str, list[Period]] = {"no clients": [], "abusive clients": []}
        for _ in range(args.rounds):
            found["no clients"].append(watch(port, pid, args.seconds))
            with abusive_clients(port):
                found["abusive clients"].append(watch(port, pid, args.seconds))
        missed = sum("probably down" in cluster.logged(id) for id in IDS)
    print(
        f"one of three nodes, medians of {args.rounds} periods of {args.seconds:.0f} s each,",
        end="",
    )
    print(f" in turn (load {os.getloadavg()[0]:.1f}); {missed} nodes suspected a peer")
    print(f"{'load':>15} {'ping ms':>8} {'CPU %':>6} {'RSS MB':>7} {'others wait ms':>15}")
    trips = []
    for title, periods in found.items():
        medians = [statistics.median(values) for values in zip(*map(astuple, periods), strict=True)]
        trips.append(medians[0])
        print("{:>15} {:>8.1f} {:>6.1f} {:>7.1f} {:>15.0f}".format(title, *medians))
    print(
        f"the difference of the pings is {trips[1] - trips[0]:.1f} ms, limit {MAX_SLOWDOWN:.0f} ms"
    )
    return int(missed > 0 or trips[1] - trips[0] > MAX_SLOWDOWN)


if __name__ == "__main__":
    sys.exit(main())
