"""A program that uses a web server, and receives alerts: ``client.py ADDRESS ALERT_PORT``.

It connects every 10 ms, and holds one more connection. Each line of its output has the monotonic
time, one of the four kinds below, and the server's name if that is known. The name is the body.
"""

from __future__ import annotations

import asyncio
import json
import re
import sys
import time
from contextlib import closing

ANSWER = "answer"  # on a new connection
FAILURE = "failure"  # of a new connection
RESET = "reset"  # the held connection has ended
ALERT = "alert"  # of a problem

INTERVAL = 0.01  # seconds between new connections
HELD_INTERVAL = 0.1  # seconds between requests on the held connection
TIMEOUT = 1.0  # seconds
REQUEST = b"GET /client HTTP/1.1\r\nHost: vip\r\n\r\n"
ERRORS = (OSError, EOFError)


def say(kind: str, server: str = "-") -> None:
    """Print one observation."""
    print(f"{time.monotonic():.4f} {kind} {server}", flush=True)


async def read_body(reader: asyncio.StreamReader) -> bytes:
    """Read one HTTP message, and return its body."""
    head = await reader.readuntil(b"\r\n\r\n")
    (length,) = re.findall(rb"(?i)content-length: (\d+)", head)
    return await reader.readexactly(int(length))


async def connect_once(address: str) -> None:
    """Make one request on a new connection."""
    try:
        async with asyncio.timeout(TIMEOUT):
            reader, writer = await asyncio.open_connection(address, 80)
            with closing(writer):
                writer.write(REQUEST)
                say(ANSWER, (await read_body(reader)).decode())
    except ERRORS:
        say(FAILURE)


async def hold(address: str) -> None:
    """Keep a connection in use, and replace it when it ends."""
    while True:
        server = ""
        try:
            reader, writer = await asyncio.wait_for(asyncio.open_connection(address, 80), TIMEOUT)
            with closing(writer):
                while True:
                    writer.write(REQUEST)
                    server = (await asyncio.wait_for(read_body(reader), TIMEOUT)).decode()
                    await asyncio.sleep(HELD_INTERVAL)
        except ERRORS:
            if server:
                say(RESET, server)
        await asyncio.sleep(HELD_INTERVAL)


async def receive_alert(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Accept the request of a webhook."""
    with closing(writer):
        if json.loads(await read_body(reader))["severity"] != "ok":
            say(ALERT)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")


async def main(address: str, alert_port: int) -> None:
    """Run until the process is killed."""
    server = await asyncio.start_server(receive_alert, port=alert_port)
    async with server, asyncio.TaskGroup() as tasks:
        tasks.create_task(hold(address))
        while True:
            tasks.create_task(connect_once(address))
            await asyncio.sleep(INTERVAL)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2])))
