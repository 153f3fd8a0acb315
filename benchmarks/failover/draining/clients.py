"""Clients for HTTP/1.1, HTTP/2 and UDP. None of them hides a failure by retrying."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from benchmarks.failover.datagrams import NUMBER, PORT

RESULT = "result:"
CURL = (
    "curl", "--disable", "--noproxy", "*", "--silent", "--verbose", "--insecure", "--http2",
    "--write-out",
    f"%{{stderr}}\n{RESULT}%{{exitcode}} %{{http_version}} %{{http_code}} %{{size_download}}"
    "|%header{x-served-by}|%{errormsg}\n",
)  # fmt: skip


class BadResponse(Exception):
    """The response was not the expected one."""


class HttpClient:
    """Reuses one HTTP/1.1 connection until a response says to close it, or a request fails.

    :ivar local_port: that of the latest connection, to find it in a packet capture.
    """

    def __init__(self, address: str, port: int = 80) -> None:
        self.local_port = 0
        self._server = address, port
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    def __str__(self) -> str:
        return f"{self._server[0]} from port {self.local_port}"

    async def get(self, path: str, body: bytes, *, keep: bool = False) -> str:
        """Request a path, and return the name of the node that served it.

        :param keep: leave the connection open for the next request.
        :raises BadResponse: the status is not 200, or the body differs.
        """
        reader, writer = self._streams or await asyncio.open_connection(*self._server)
        self._streams = None
        self.local_port = writer.get_extra_info("sockname")[1]
        try:
            writer.write(f"GET {path} HTTP/1.1\r\nhost: lab\r\n\r\n".encode())
            head = await reader.readuntil(b"\r\n\r\n")
            status, *lines = head.decode().lower().strip().splitlines()
            headers = dict(line.split(": ", 1) for line in lines)
            if status.split()[1] != "200":
                raise BadResponse(status)
            if await reader.readexactly(int(headers["content-length"])) != body:
                raise BadResponse("the body differs")
            if keep and headers.get("connection") != "close":
                self._streams = reader, writer
            return headers["x-served-by"]
        finally:
            if self._streams is None:
                writer.close()


@asynccontextmanager
async def curl(*arguments: str) -> AsyncIterator[asyncio.StreamReader]:
    """Run curl with TLS and HTTP/2, and provide its log for `curl_response`."""
    process = await asyncio.create_subprocess_exec(
        *CURL, *arguments, stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.PIPE
    )
    assert process.stderr is not None
    try:
        yield process.stderr
    finally:
        if not process.stderr.at_eof():
            with suppress(ProcessLookupError):
                process.kill()
        await process.communicate()


async def curl_response(log: asyncio.StreamReader, body: bytes) -> str:
    """Wait for curl's next response, and return the name of the node that served it.

    :raises BadResponse: the request failed, or curl repeated it, which no option prevents.
    """
    sent = 0
    while not (line := (await log.readuntil()).decode()).startswith(RESULT):
        sent += line.startswith("> GET ")
    outcome, node, error = line.removeprefix(RESULT).strip().split("|", 2)
    if outcome != f"0 2 200 {len(body)}":
        raise BadResponse(error or f"exit status, HTTP version, status and size: {outcome}")
    if sent != 1:
        raise BadResponse(f"curl sent the request {sent} times")
    return node


async def get_with_curl(address: str, path: str, body: bytes) -> str:
    """Request a path on a new HTTP/2 connection, and return the name of the node that served it."""
    async with curl(f"https://{address}{path}") as log:
        complete = asyncio.StreamReader()
        complete.feed_data(await log.read())  # lets curl close its connection and exit
        complete.feed_eof()
    return await curl_response(complete, body)


async def query(address: str) -> None:
    """Send one datagram to the lab's responder, and wait for the answer."""
    with socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as client:
        client.connect((address, PORT))
        client.send(NUMBER.pack(0))
        await asyncio.get_running_loop().sock_recv(client, 16)
