"""The web application behind the proxies.

A *held* response is a download or a long poll that lasts until the benchmark releases it. It is
therefore open across a move, however long the move takes.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field

PORT = 8080
SERVICE_TIME = 0.02  # seconds for an ordinary request
SLOW = "/slow/"
SLOW_TIME = 0.1  # seconds for a request whose path begins with `SLOW`
ANSWER = b"ok\n"
DOWNLOAD = b"".join(b"%07d\n" % line for line in range(16384))  # 128 KiB
CHUNK = 2048  # bytes that a held download sends at once
CHUNK_INTERVAL = 0.5  # seconds


@dataclass
class HeldResponse:
    """A download if its body is longer than `CHUNK`, and otherwise a long poll."""

    path: str
    body: bytes
    requested: bool = False
    released: asyncio.Event = field(default_factory=asyncio.Event)


class Backend:
    """Answers HTTP requests."""

    def __init__(self) -> None:
        self._held: dict[str, HeldResponse] = {}

    def hold(self, body: bytes) -> HeldResponse:
        """Return a new held response, with a path of its own."""
        response = HeldResponse(f"/held/{len(self._held)}", body)
        self._held[response.path] = response
        return response

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection of a proxy."""
        with suppress(OSError, EOFError):  # the client counts what this costs
            while True:
                request = await reader.readuntil(b"\r\n\r\n")
                path = request.split()[1].decode()
                if held := self._held.get(path):
                    await _send_held(held, writer)
                else:
                    await asyncio.sleep(SLOW_TIME if path.startswith(SLOW) else SERVICE_TIME)
                    writer.write(_head(ANSWER) + ANSWER)
        writer.close()


async def _send_held(response: HeldResponse, writer: asyncio.StreamWriter) -> None:
    response.requested = True
    unsent = memoryview(_head(response.body) + response.body)
    while len(unsent) > CHUNK and not response.released.is_set():
        writer.write(unsent[:CHUNK])
        unsent = unsent[CHUNK:]
        await writer.drain()
        await asyncio.sleep(CHUNK_INTERVAL)
    await response.released.wait()
    writer.write(unsent)


def _head(body: bytes) -> bytes:
    return b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n" % len(body)
