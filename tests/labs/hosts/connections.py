"""A program that serves or keeps TCP connections: ``serve``, or ``keep COUNT ADDRESS...``.

``keep`` prints a line when the connections are open, and uses them until its input ends. It then
prints how many of them broke.
"""

import asyncio
import itertools
import select
import socket
import sys
from contextlib import suppress

PORT = 7000
INTERVAL = 0.2  # seconds between two uses of a connection
TIMEOUT = 30  # seconds


async def echo(reader, writer):
    with suppress(ConnectionError):
        while data := await reader.read(100):
            writer.write(data)
    writer.close()


async def serve():
    server = await asyncio.start_server(echo, None, PORT)
    await server.serve_forever()


def works(connection):
    try:
        connection.sendall(b".")
        return connection.recv(1) == b"."
    except OSError:
        return False


def keep(count, addresses):
    targets = itertools.islice(itertools.cycle(addresses), count)
    connections = [socket.create_connection((target, PORT), TIMEOUT) for target in targets]
    print("open", flush=True)
    ended = False
    while not ended:
        ended = bool(select.select([sys.stdin], [], [], INTERVAL)[0])
        connections = list(filter(works, connections))
    print(count - len(connections))


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        asyncio.run(serve())
    else:
        keep(int(sys.argv[2]), sys.argv[3:])
