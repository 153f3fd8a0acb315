"""An echo server, and long-lived clients that reach it through a proxy, and reconnect.

Usage: sessions.py SERVER_ADDRESS PROXY_ADDRESS CLIENTS
"""

import asyncio
import sys
from contextlib import suppress

SERVER_PORT = 9000
PROXY_PORT = 8000
PAUSE = 0.5  # seconds between two requests
PATIENCE = 20.0  # seconds for which a client waits for an answer


async def echo(reader, writer):
    with suppress(OSError):
        while line := await reader.readline():
            writer.write(line)
    writer.close()


async def session(proxy):
    reader, writer = await asyncio.wait_for(asyncio.open_connection(proxy, PROXY_PORT), 3)
    try:
        while True:
            writer.write(b"request\n")
            if not await asyncio.wait_for(reader.readline(), PATIENCE):
                return
            await asyncio.sleep(PAUSE)
    finally:
        writer.transport.abort()


async def client(proxy):
    while True:
        with suppress(OSError):
            await session(proxy)
        await asyncio.sleep(PAUSE)


async def main(server, proxy, count):
    await asyncio.start_server(echo, server, SERVER_PORT)
    await asyncio.gather(*(client(proxy) for _ in range(int(count))))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
