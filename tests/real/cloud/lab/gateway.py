"""The HTTP server in front of a cloud's API: it injects faults, and records the calls.

Besides the API, it serves these paths, for tests in a different process:

- ``GET /lab``: ``{"targets": {VIP: IP}, "calls": [[time, sender, kind, name], ...]}``
- ``PUT /lab/faults``: ``{SENDER: {FIELD: VALUE}}`` replaces `Gateway.faults`
- ``PUT /lab/targets``: ``{VIP: IP}`` moves addresses, as an operator would
- ``PUT /lab/propagation``: a number of seconds
"""

from __future__ import annotations

import json
import threading
import time
from contextlib import suppress
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import TCPServer
from typing import Any, Literal, NamedTuple, Protocol

from tests.real.cloud.lab.router import Router

EVERYONE = "*"

Kind = Literal["read", "rehearse", "assign"]
Refusal = Literal["down", "throttled", "unauthorized", "read-only"]


class HttpRequest(NamedTuple):
    method: str
    path: str  # with the query
    headers: Message
    body: bytes


class HttpResponse(NamedTuple):
    status: int
    body: bytes
    headers: tuple[tuple[str, str], ...] = (("Content-Type", "application/json"),)


class Call(NamedTuple):
    """A request, when it arrived by the monotonic clock, and the API's name for it."""

    time: float
    sender: str
    kind: Kind
    name: str


@dataclass
class Fault:
    """What happens to a sender's requests.

    :ivar refusal: how they are refused; "read-only" lets reads pass.
    :ivar delay: the seconds before each is carried out.
    :ivar late: the same for only the next assignment, even if its sender is gone by then.
    """

    refusal: Refusal | None = None
    delay: float = 0.0
    late: float = 0.0


class Api(Protocol):
    """A cloud. The gateway makes one call at a time. A host is known by its own address.

    :ivar cloud: its name in flip's setting.
    :ivar translates: see `Router`.
    :ivar secrets: the credentials in `environment`.
    """

    cloud: str
    translates: bool
    secrets: tuple[str, ...]

    def environment(self, url: str) -> dict[str, str]:
        """Return the variables with which the SDK uses a gateway, and nothing else."""

    def describe(self, request: HttpRequest) -> tuple[Kind, str]:
        """Return the kind and the name of a call."""

    def answer(self, request: HttpRequest) -> HttpResponse:
        """Carry a request out."""

    def refuse(self, refusal: Refusal) -> HttpResponse:
        """Return this cloud's form of an error."""

    def targets(self) -> dict[str, str | None]:
        """Return the address to which the cloud sends the packets for each VIP."""

    def move(self, vip: str, host: str) -> None:
        """Assign a VIP."""


class Gateway(ThreadingHTTPServer):
    """Serves from threads until `close`.

    :ivar faults: by the sender's address, or for `EVERYONE` else.
    :ivar calls: all so far, including the refused ones.
    """

    request_queue_size = 128

    def __init__(self, api: Api, address: tuple[str, int], router: Router | None = None) -> None:
        super().__init__(address, _Exchange)
        self.api = api
        self.router = router
        self.url = f"http://{address[0]}:{self.server_address[1]}"
        self.faults: dict[str, Fault] = {}
        self.calls: list[Call] = []
        self._lock = threading.Lock()
        self._is_closed = False
        self._delivery = threading.Event()

    def server_bind(self) -> None:
        """Bind without the base class's DNS query for the server's own name."""
        TCPServer.server_bind(self)

    def start(self) -> None:
        """Begin to serve. The threads are in the caller's network namespace."""
        self._follow()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def close(self) -> None:
        """Stop, and drop the delayed requests."""
        with self._lock:
            self._is_closed = True
        self.deliver()
        self.shutdown()
        self.server_close()
        if self.router is not None:
            self.router.close()

    def deliver(self) -> None:
        """Carry the delayed requests out now."""
        delivery, self._delivery = self._delivery, threading.Event()
        delivery.set()

    def targets(self) -> dict[str, str | None]:
        """See `Api.targets`."""
        with self._lock:
            return self.api.targets()

    def move(self, vip: str, host: str) -> None:
        """Assign a VIP behind flip's back."""
        with self._lock:
            self.api.move(vip, host)
            self._follow()

    def exchange(self, sender: str, request: HttpRequest) -> HttpResponse:
        """Return the response to a request."""
        if request.path.startswith("/lab"):
            return json_response(200, self._control(request))
        kind, name = self.api.describe(request)
        fault = self.faults.get(sender) or self.faults.get(EVERYONE) or Fault()
        delay = fault.delay
        if kind == "assign":
            delay, fault.late = delay + fault.late, 0.0
        delivery = self._delivery
        self.calls.append(Call(time.monotonic(), sender, kind, name))
        delivery.wait(delay)
        if fault.refusal and (fault.refusal, kind) != ("read-only", "read"):
            return self.api.refuse(fault.refusal)
        with self._lock:
            if self._is_closed:
                return self.api.refuse("down")
            response = self.api.answer(request)
            if kind != "read":
                self._follow()
            return response

    def _follow(self) -> None:
        if self.router is not None:
            self.router.follow(self.api.targets())

    def _control(self, request: HttpRequest) -> Any:
        value = json.loads(request.body or "null")
        if request.path == "/lab/faults":
            self.faults = {sender: Fault(**fields) for sender, fields in value.items()}
        elif request.path == "/lab/targets":
            for vip, host in value.items():
                self.move(vip, host)
        elif request.path == "/lab/propagation" and self.router is not None:
            self.router.propagation = value
        return {"targets": self.targets(), "calls": self.calls}


def json_response(status: int, content: Any) -> HttpResponse:
    return HttpResponse(status, json.dumps(content).encode())


class _Exchange(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"  # the SDKs keep their connections
    disable_nagle_algorithm = True
    server: Gateway

    def handle(self) -> None:
        with suppress(ConnectionError, TimeoutError):  # the sender has given up, or was killed
            super().handle()

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = HttpRequest(self.command, self.path, self.headers, body)
        response = self.server.exchange(self.client_address[0], request)
        self.send_response(response.status)
        for name, value in (*response.headers, ("Content-Length", str(len(response.body)))):
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(response.body)

    do_POST = do_PUT = do_DELETE = do_GET

    def log_message(self, *_: Any) -> None:
        """Keep quiet; `Gateway.calls` is the log."""
