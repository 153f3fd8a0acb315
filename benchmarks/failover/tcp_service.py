"""A TCP service that only greets, and a client that connects to it at a fixed rate.

``serve`` runs until it is killed. ``connect IP SECONDS`` ends with the numbers of failed and of all
connections. Both first print "ready". A connection that hangs does not delay the next one, so an
outage counts the same whether it refuses connections or drops them.
"""

from __future__ import annotations

import asyncio
import socket
import sys
from contextlib import closing, suppress

PORT = 8080
GREETING = b"hello\n"
RATE = 50  # connections per second
TIMEOUT = 0.5  # seconds; shorter than the first retransmission of a SYN


def serve() -> None:
    """Greet each client, and close its connection."""
    with socket.create_server(("", PORT)) as listener:
        print("ready", flush=True)
        while True:
            with suppress(ConnectionError), listener.accept()[0] as connection:
                connection.sendall(GREETING)


async def connect(ip: str, seconds: float) -> list[bool]:
    """Return for each connection whether it was greeted in time."""
    loop = asyncio.get_running_loop()
    begin = loop.time()
    attempts = []
    for number in range(round(seconds * RATE)):
        await asyncio.sleep(begin + number / RATE - loop.time())
        attempts.append(asyncio.create_task(_is_greeted(ip)))
    return await asyncio.gather(*attempts)


async def _is_greeted(ip: str) -> bool:
    try:
        async with asyncio.timeout(TIMEOUT):
            reader, writer = await asyncio.open_connection(ip, PORT)
            with closing(writer):
                return await reader.readline() == GREETING
    except OSError:  # includes the timeout
        return False


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve()
    else:
        print("ready", flush=True)
        results = asyncio.run(connect(sys.argv[2], float(sys.argv[3])))
        print(results.count(False), len(results))
