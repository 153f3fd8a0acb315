"""A service that only greets, and a client that only listens; both run in namespaces.

``python idle.py serve NAME PORT`` sends NAME to each client, and nothing more, until it is killed.
``python idle.py listen ADDRESS PORT`` reads, and reconnects when the connection ends. It prints
each greeting, and the reason why each connection ended.
"""

from __future__ import annotations

import socket
import sys
import time


def serve(name: str, port: int) -> None:
    """Greet every client."""
    connected = []
    with socket.create_server(("", port)) as listener:
        while True:
            connected.append(listener.accept()[0])
            connected[-1].sendall(name.encode())


def listen(address: str, port: int) -> None:
    """Read and reconnect until killed."""
    while True:
        try:
            with socket.create_connection((address, port)) as sock:
                while greeting := sock.recv(64):
                    print(greeting.decode(), flush=True)
                print("closed", flush=True)
        except ConnectionResetError:
            print("reset", flush=True)
        except OSError:
            time.sleep(0.1)  # no host has the address at the moment


if __name__ == "__main__":
    {"serve": serve, "listen": listen}[sys.argv[1]](sys.argv[2], int(sys.argv[3]))
