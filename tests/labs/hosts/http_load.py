"""A program that is a proxy's backend or its clients: ``serve ADDRESS``, or ``use ADDRESS``.

``use`` sends requests until its input ends, and repeats none. It prints each `Result` as JSON.
"""

import json
import ssl
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

CHUNK = bytes(16384)
DOWNLOAD = 15  # seconds
CHUNK_RATE = 5  # per second
TIMEOUT = 10  # seconds


class Result(NamedTuple):
    """A request, with either the proxy host that answered it or an error."""

    kind: str
    began: float
    ended: float
    host: str
    error: str


class Backend(BaseHTTPRequestHandler):
    @property
    def chunks(self):
        return DOWNLOAD * CHUNK_RATE if self.path == "/download" else 0

    def do_HEAD(self):
        self.send_response(200)
        self.send_header("Content-Length", self.chunks * len(CHUNK))
        self.end_headers()

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_HEAD()

    def do_GET(self):
        self.do_HEAD()
        for _ in range(self.chunks):
            time.sleep(1 / CHUNK_RATE)
            self.wfile.write(CHUNK)


def request(kind, connection):
    began = time.time()
    host = error = ""
    headers = {} if kind == "keep-alive" else {"Connection": "close"}
    try:
        connection.request("GET", f"/{kind}", headers=headers)
        response = connection.getresponse()
        response.read()
        if response.status != 200:
            raise HTTPException(response.status)
        host = response.headers["X-Served-By"]
    except (OSError, HTTPException) as failure:
        error = repr(failure)
        connection.close()
    return Result(kind, began, time.time(), host, error)


def use(address):
    ended = threading.Event()
    printing = threading.Lock()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE

    def repeat(kind, pause, is_encrypted):
        if is_encrypted:
            connection = HTTPSConnection(address, timeout=TIMEOUT, context=context)
        else:
            connection = HTTPConnection(address, timeout=TIMEOUT)
        while not ended.wait(pause):
            result = request(kind, connection)
            with printing:
                print(json.dumps(result), flush=True)

    pauses = {"keep-alive": (0.05, 0.1, 0.2, 7), "short": (0.05,), "download": (0, 2, 5)}
    with ThreadPoolExecutor(max_workers=100) as pool:
        clients = [
            pool.submit(repeat, kind, pause, is_encrypted)
            for kind in pauses
            for pause in pauses[kind]
            for is_encrypted in (False, True)
        ]
        sys.stdin.read()
        ended.set()
    for client in clients:
        client.result()


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        ThreadingHTTPServer.request_queue_size = 100
        ThreadingHTTPServer((sys.argv[2], 8080), Backend).serve_forever()
    else:
        use(sys.argv[2])
