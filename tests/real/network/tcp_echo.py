"""A program that shows which host serves new and established TCP connections to an address.

``python tcp_echo.py answer NAME`` answers each line with NAME, on all addresses of its host.

``python tcp_echo.py ask ADDRESS...`` has three kinds of connection to each address: a *new* one for
every request, a *busy* one that keeps sending requests, and an *idle* one that sends only one. It
replaces those that break. For each request, and for each break, it prints the time of the monotonic
clock, the kind, the address, and NAME or `FAILED`. ``follow`` instead of ``ask`` omits repeats.

The program ends when its standard input closes.
"""

from __future__ import annotations

import asyncio
import sys
import time
from collections.abc import AsyncIterator
from contextlib import closing, suppress

PORT = 7007
PERIOD = 0.2  # seconds, like the following
TIMEOUT = 0.5  # for the first answer; an established connection waits for as long as TCP does
KINDS = ("new", "busy", "idle")
FAILED = "failed"


async def answer(name: str) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, asyncio.CancelledError):
            while await reader.readline():
                writer.write(f"{name}\n".encode())

    server = await asyncio.start_server(serve, port=PORT)
    await server.serve_forever()


async def ask(kind: str, address: str, *, repeats: bool) -> None:
    latest = FAILED
    while True:
        async for outcome in _outcomes(kind, address):
            if repeats or outcome != latest:
                print(f"{time.monotonic():.6f} {kind} {address} {outcome}", flush=True)
            latest = outcome
            await asyncio.sleep(PERIOD)


async def _outcomes(kind: str, address: str) -> AsyncIterator[str]:
    """Yield the answers on one connection, and `FAILED` if it breaks."""
    try:
        reader, writer = await asyncio.wait_for(asyncio.open_connection(address, PORT), TIMEOUT)
        with closing(writer):
            writer.write(b"\n")
            yield await asyncio.wait_for(_read_name(reader), TIMEOUT)
            while kind != "new":
                if kind == "busy":
                    writer.write(b"\n")
                yield await _read_name(reader)
    except OSError, EOFError:
        yield FAILED


async def _read_name(reader: asyncio.StreamReader) -> str:
    return (await reader.readuntil()).decode().strip()


async def main(mode: str, *args: str) -> None:
    if mode == "answer":
        jobs = [answer(*args)]
    else:
        jobs = [ask(kind, address, repeats=mode == "ask") for kind in KINDS for address in args]
    work = asyncio.gather(*jobs)
    asyncio.get_running_loop().add_reader(sys.stdin, work.cancel)
    with suppress(asyncio.CancelledError):
        await work


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
