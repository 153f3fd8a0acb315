"""A client that runs in a namespace: ``database_client.py write|fill postgres|redis ADDRESS``."""

import itertools
import socket
import struct
import sys
import time

PAUSE = 0.02  # seconds between writes
CONNECT_TIMEOUT = 0.2  # seconds
REPLY_TIMEOUT = 3.0  # seconds
REDIS_PASSWORD = "REDIS_PASSWORD"  # the guide's placeholder


class Connection:
    """An established session. Any failure or refusal raises OSError."""

    port: int

    def __init__(self, address):
        self.socket = socket.create_connection((address, self.port), CONNECT_TIMEOUT)
        self.socket.settimeout(REPLY_TIMEOUT)
        self.replies = self.socket.makefile("rb")
        self.greet()


class PostgresConnection(Connection):
    port = 5432

    def greet(self):
        self.request(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")

    def write(self, number):
        self.request(b"Q", b"insert into numbers values (%d)\0" % number)

    def request(self, tag, body):
        self.socket.sendall(tag + struct.pack("!I", len(body) + 4) + body)
        while len(header := self.replies.read(5)) == 5:
            kind, length = struct.unpack("!cI", header)
            message = self.replies.read(length - 4)
            if kind == b"E":  # ErrorResponse
                raise ConnectionError(message)
            if kind == b"Z":  # ReadyForQuery
                return
        raise ConnectionError("closed by the server")


class RedisConnection(Connection):
    port = 6379

    def greet(self):
        self.request(f"AUTH {REDIS_PASSWORD}".encode())
        self.request(b"PING")

    def write(self, number):
        self.request(b"RPUSH numbers %d" % number)

    def request(self, command):
        self.socket.sendall(command + b"\r\n")
        reply = self.replies.readline()
        if not reply.startswith((b"+", b":")):
            raise ConnectionError(reply)


def write(connect, address):
    """Store rising numbers, reconnecting after an error; print each acknowledgement's time."""
    connection = None
    for number in itertools.count():
        try:
            connection = connection or connect(address)
            connection.write(number)
        except OSError:
            connection = None
        else:
            print(number, time.time(), flush=True)
        time.sleep(PAUSE)


def fill(connect, address):
    """Take each connection that is or becomes free; print a line at each refusal."""
    connections = []
    while True:
        try:
            connections.append(connect(address))
        except OSError:
            print("full", flush=True)
            time.sleep(CONNECT_TIMEOUT)


ACTIONS = {"write": write, "fill": fill}
PROTOCOLS = {"postgres": PostgresConnection, "redis": RedisConnection}

if __name__ == "__main__":
    action, protocol, address = sys.argv[1:]
    ACTIONS[action](PROTOCOLS[protocol], address)
