"""A program that serves or uses TCP connections through a gateway: ``serve``, or ``use ADDRESS``.

``use`` keeps three connections: a download, a series of requests, and an idle one. It prints the
address from which the server sees them. For each line of input, it tests all three, and prints the
longest pause of the busy ones since the last line, in seconds. It exits if a connection is broken.
"""

import socket
import socketserver
import sys
import threading
import time
from contextlib import suppress

PORT = 7001
INTERVAL = 0.01  # seconds between two bytes
TIMEOUT = 30  # seconds
DOWNLOAD, ECHO = b"d", b"e"


class Responder(socketserver.BaseRequestHandler):
    def handle(self):
        connection = self.request
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with suppress(OSError):
            connection.sendall(socket.inet_aton(self.client_address[0]))
            while (request := connection.recv(1)) == ECHO:
                connection.sendall(ECHO)
            while request == DOWNLOAD:
                connection.sendall(DOWNLOAD)
                time.sleep(INTERVAL)


class Stream:
    """A connection, and its longest pause."""

    def __init__(self, address, kind):
        self.connection = socket.create_connection((address, PORT), TIMEOUT)
        self.source = socket.inet_ntoa(self.connection.recv(4, socket.MSG_WAITALL))
        self.kind = kind
        self.pause = 0.0
        self.received = threading.Event()
        if kind == DOWNLOAD:
            self.connection.sendall(DOWNLOAD)

    def receive(self):
        if self.kind == ECHO:
            time.sleep(INTERVAL)
            self.connection.sendall(ECHO)
        assert self.connection.recv(4096), "the connection is closed"

    def keep_busy(self):
        while True:
            began = time.monotonic()
            self.receive()
            self.pause = max(self.pause, time.monotonic() - began)
            self.received.set()

    def take_pause(self):
        self.received.clear()
        assert self.received.wait(TIMEOUT), "the connection is broken"
        pause, self.pause = self.pause, 0.0
        return pause


def use(address):
    idle = Stream(address, ECHO)
    busy = [Stream(address, ECHO), Stream(address, DOWNLOAD)]
    for stream in busy:
        threading.Thread(target=stream.keep_busy, daemon=True).start()
    print(idle.source, flush=True)
    for _ in sys.stdin:
        idle.receive()
        print(max(stream.take_pause() for stream in busy), flush=True)


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        socketserver.ThreadingTCPServer(("", PORT), Responder).serve_forever()
    else:
        use(sys.argv[2])
