"""Runs in the client's namespace: the paced clients, and the backend that they reach.

The arguments are the backend's address and the VIPs. Each line of standard input is a command, and
gets one line of JSON in reply:

- ``hold NODE`` opens downloads and long polls, which NODE must serve. The reply is the number of
  those that are not open at the backend.
- ``release`` lets all of them finish.
- ``finish`` waits for the outstanding requests. The reply is the tally of each kind of traffic.
"""

from __future__ import annotations

import asyncio
import itertools
import json
import random
import resource
import sys
import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from dataclasses import asdict
from datetime import datetime

from benchmarks.failover.draining.backend import (
    ANSWER,
    DOWNLOAD,
    PORT,
    SLOW,
    SLOW_TIME,
    Backend,
    HeldResponse,
)
from benchmarks.failover.draining.clients import (
    BadResponse,
    HttpClient,
    curl,
    curl_response,
    get_with_curl,
    query,
)
from benchmarks.failover.draining.results import Tally, Traffic
from benchmarks.failover.draining.schedule import PATIENCE

KEEP_ALIVE_CONNECTIONS = 20  # at least; every VIP has one
HELD = 10  # downloads, and long polls, per move: at least; every VIP has one
HTTP2_CONNECTIONS = 2
# Requests per second, over all connections and VIPs.
KEEP_ALIVE_RATE = 200
SHORT_RATE = 50
UDP_RATE = 200


async def judge(
    tally: Tally,
    client: object,
    request: Awaitable[str | None],
    *,
    released: asyncio.Event | None = None,
    node: str | None = None,
    patience: float = PATIENCE,
) -> bool:
    """Count a request, and return whether it succeeded.

    :param client: describes it in a failure.
    :param released: for a held response, the event from which its time counts.
    :param node: the node that must serve it, if that matters.
    """
    began = datetime.now()
    tally.requests += 1
    response = asyncio.ensure_future(request)
    if released is not None:
        release = asyncio.create_task(released.wait())
        await asyncio.wait([response, release], return_when=asyncio.FIRST_COMPLETED)
        release.cancel()
    due = time.monotonic()
    try:
        served_by = await asyncio.wait_for(response, patience)
        if node not in (None, served_by):
            raise BadResponse(f"served by {served_by} instead of {node}")
    except TimeoutError:
        tally.hung += 1
        reason = "no answer"
    except (OSError, EOFError, BadResponse) as error:
        reason = str(error)
    else:
        tally.slowest = max(tally.slowest, time.monotonic() - due)
        return True
    tally.failures.append(f"{began:%T.%f} to {datetime.now():%T.%f}, {client}: {reason}")
    return False


class Load:
    """All clients of a trial.

    :param tasks: owns the requests.
    """

    def __init__(self, vips: Sequence[str], backend: Backend, tasks: asyncio.TaskGroup) -> None:
        self.tallies = {traffic: Tally() for traffic in Traffic}
        self._vips = vips
        self._backend = backend
        self._tasks = tasks
        self._held: list[HeldResponse] = []
        self._running = True

    def start(self) -> None:
        """Start the continuous traffic."""
        vips = self._every_vip(KEEP_ALIVE_CONNECTIONS)
        for vip in vips:
            self._tasks.create_task(self._keep_alive(vip, len(vips) / KEEP_ALIVE_RATE))
        for _ in range(HTTP2_CONNECTIONS):
            self._tasks.create_task(self._http2(self._vips[0]))
        self._tasks.create_task(self._pace(SHORT_RATE, self._short))
        self._tasks.create_task(self._pace(UDP_RATE, self._udp))

    def stop(self) -> None:
        """Start no further request."""
        self._running = False
        self.release()

    async def hold(self, node: str) -> int:
        """Open downloads and long polls through a node; return how many are not open."""
        opened = [self._open(Traffic.HTTP2_DOWNLOAD, self._vips[0], node)]
        for vip in self._every_vip(HELD):
            opened.append(self._open(Traffic.DOWNLOAD, vip, node))
            opened.append(self._open(Traffic.LONG_POLL, vip, node))
        deadline = time.monotonic() + PATIENCE
        while True:
            missing = sum(task.done() or not response.requested for response, task in opened)
            if not missing or time.monotonic() > deadline:
                return missing
            await asyncio.sleep(0.02)

    def release(self) -> None:
        """Let the downloads and long polls finish."""
        while self._held:
            self._held.pop().released.set()

    def _open(
        self, traffic: Traffic, vip: str, node: str
    ) -> tuple[HeldResponse, asyncio.Task[bool]]:
        response = self._backend.hold(ANSWER if traffic is Traffic.LONG_POLL else DOWNLOAD)
        self._held.append(response)
        client: HttpClient | str
        if traffic is Traffic.HTTP2_DOWNLOAD:
            client = vip
            request = get_with_curl(vip, response.path, response.body)
        else:
            client = HttpClient(vip)
            request = client.get(response.path, response.body)
        tally = self.tallies[traffic]
        verdict = judge(tally, client, request, released=response.released, node=node)
        return response, self._tasks.create_task(verdict)

    def _every_vip(self, least: int) -> list[str]:
        return list(itertools.islice(itertools.cycle(self._vips), max(least, len(self._vips))))

    async def _keep_alive(self, vip: str, pause: float) -> None:
        client = HttpClient(vip)
        tally = self.tallies[Traffic.KEEP_ALIVE]
        while self._running:
            await asyncio.sleep(pause * random.uniform(0.5, 1.5))
            await judge(tally, client, client.get("/", ANSWER, keep=True))

    async def _http2(self, vip: str) -> None:
        """Send slow requests without a pause, in which curl would silently reconnect."""
        tally = self.tallies[Traffic.HTTP2]
        while self._running:
            async with curl(f"https://{vip}{SLOW}[1-1000000]") as log:
                succeeded = True
                while self._running and succeeded:
                    succeeded = await judge(tally, vip, curl_response(log, ANSWER))
            await asyncio.sleep(SLOW_TIME)

    async def _short(self, vip: str) -> None:
        client = HttpClient(vip)
        await judge(self.tallies[Traffic.SHORT], client, client.get("/", ANSWER))

    async def _udp(self, vip: str) -> None:
        await judge(self.tallies[Traffic.UDP], vip, query(vip))

    async def _pace(self, rate: int, request: Callable[[str], Coroutine[None, None, None]]) -> None:
        vips = itertools.cycle(self._vips)
        due = time.monotonic()
        while self._running:
            while due <= time.monotonic():
                self._tasks.create_task(request(next(vips)))
                due += 1 / rate
            await asyncio.sleep(due - time.monotonic())


async def main(address: str, *vips: str) -> None:
    """Obey the commands on standard input."""
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    backend = Backend()
    await asyncio.start_server(backend.serve, address, PORT, backlog=4096)
    commands = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(commands)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    async with asyncio.TaskGroup() as tasks:
        load = Load(vips, backend, tasks)
        load.start()
        async for line in commands:
            match line.decode().split():
                case ["hold", node]:
                    _reply(await load.hold(node))
                case ["release"]:
                    load.release()
                    _reply(None)
                case ["finish"]:
                    break
        load.stop()
    _reply({traffic: asdict(tally) for traffic, tally in load.tallies.items()})
    await commands.read()  # the proxies still have connections to the backend


def _reply(value: object) -> None:
    print(json.dumps(value), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
