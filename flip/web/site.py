"""What can be read over HTTP, by its path, and by whom."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from http import HTTPStatus
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress, IReactorTime
from twisted.web.http import Request

from flip.config.values import Http
from flip.errors import BadRequest
from flip.monitoring.ownership import where
from flip.monitoring.parts import NodeParts
from flip.monitoring.status import status
from flip.monitoring.status_types import NodeStatus
from flip.web.connection import (
    MOST_CONNECTIONS,
    MOST_STREAMS,
    Connection,
    Connections,
    StreamingResponse,
)
from flip.web.events import events
from flip.web.openapi import document
from flip.web.response import AnswerQueue, Response, TimedCache, in_json, refusal

if TYPE_CHECKING:
    from flip.web.metrics import Metrics

METHODS = (b"GET", b"HEAD")
PROBES = (b"/v1/ready", b"/v1/health")  # also answer OPTIONS, the default of HAProxy's checks
SCRIPT = b"text/javascript; charset=utf-8"
FILES = (
    (b"/", "index.html", b"text/html; charset=utf-8"),
    (b"/page.css", "page.css", b"text/css; charset=utf-8"),
    (b"/page.js", "page.js", SCRIPT),
    (b"/page.history.js", "page.history.js", SCRIPT),
    (b"/page.picture.js", "page.picture.js", SCRIPT),
)

Answered = Response | StreamingResponse | Deferred[Response]
Page = Callable[[Request], Answered]


def _same(make: Callable[[], Response]) -> Page:
    """A page on which a request has no bearing."""
    return lambda request: make()


def _metrics(running: Callable[[], NodeParts], status: Callable[[], NodeStatus]) -> Metrics | None:
    """None in an environment that was made for an earlier flip, and lacks what they need."""
    try:
        from flip.web.metrics import Metrics
    except ModuleNotFoundError:
        return None
    return Metrics(running, status)


def _files() -> dict[bytes, Page]:
    """The page for people."""
    folder = Path(__file__).with_name("page")
    return {path: _file(folder / name, type) for path, name, type in FILES}


def _file(file: Path, type: bytes) -> Page:
    response = Response(file.read_bytes(), type=type)
    return lambda request: response


class Site:
    """Answers what connections ask for.

    :ivar clock: that of their deadlines.
    """

    def __init__(self, clock: IReactorTime, http: Http, running: Callable[[], NodeParts]) -> None:
        self.clock = clock
        self.connections = Connections(MOST_CONNECTIONS)
        self.streams = Connections(MOST_STREAMS)
        self._http = http
        self._running = running
        self._status = TimedCache(clock, lambda: status(running()))
        self._queue = AnswerQueue(clock)
        self._metrics = _metrics(running, self._status)
        self._pages: Mapping[bytes, Page] = {
            **_files(),
            b"/v1/status": _same(TimedCache(clock, lambda: in_json(self._status()))),
            b"/v1/where": self._where,
            b"/v1/events": lambda request: events(request, running(), clock),
            b"/v1/health": _same(TimedCache(clock, self._health)),
            b"/v1/ready": _same(self._ready),
            b"/v1/openapi.json": _same(TimedCache(clock, lambda: in_json(document()))),
            b"/metrics": _same(TimedCache(clock, self._figures)),
        }

    @property
    def paths(self) -> list[bytes]:
        """All that can be read, but for what belongs to the page."""
        return [path for path in self._pages if not path.startswith(b"/page.")]

    def buildProtocol(self, addr: IAddress | None) -> Connection:
        """Begin a connection."""
        connection = Connection()
        connection.factory = self
        return connection

    def begin(self) -> None:
        """This is what people ask from now on."""
        if self._metrics is not None:
            self._metrics.begin()

    def log(self, request: Request) -> None:
        """Requests change nothing: nobody has to know of them."""

    def close(self) -> None:
        """End all connections, and what goes on between them."""
        if self._metrics is not None:
            self._metrics.stop()
        self.connections.close()
        self.streams.close()

    def answer(self, request: Request) -> Answered:
        """What a request gets."""
        if not self._is_meant(request):
            message = (
                "This node does not go by that name. Ask by its address, or add the name to"
                ' "names" of "http" in the configuration.'
            )
            return refusal(HTTPStatus.MISDIRECTED_REQUEST, message)
        page = self._pages.get(request.path)
        if page is None:
            known = ", ".join(path.decode() for path in self.paths)
            return refusal(HTTPStatus.NOT_FOUND, f"There is nothing here, only: {known}.")
        methods = (*METHODS, b"OPTIONS") if request.path in PROBES else METHODS
        if request.method not in methods:
            request.setHeader(b"Allow", b", ".join(methods))
            return refusal(HTTPStatus.METHOD_NOT_ALLOWED, "Here one can only read.")
        return page(request)

    def _is_meant(self, request: Request) -> bool:
        """Whether a request is for this node.

        A web page can have its own name lead here, and a browser would let it read everything.
        With an address in place of a name it cannot.
        """
        hosts = request.requestHeaders.getRawHeaders(b"Host", [])
        if not hosts and request.clientproto == b"HTTP/1.0":
            return True  # Host is optional in HTTP/1.0, and browsers always send it
        if len(hosts) != 1:
            return False
        name = hosts[0].decode("latin-1").lower()
        if not name.endswith("]"):
            name = name.rpartition(":")[0] or name
        if name in {"localhost", self._running().config.id.lower(), *self._http.names}:
            return True
        try:
            return bool(ip_address(name.strip("[]")))
        except ValueError:
            return False

    def _figures(self) -> Response:
        """For Prometheus."""
        if self._metrics is not None:
            return self._metrics.page()
        message = "This needs prometheus_client, which is not installed: pip install"
        return refusal(HTTPStatus.NOT_IMPLEMENTED, f"{message} prometheus_client")

    def _health(self) -> Response:
        """Whether all is well, as this node sees the cluster, and if not, what is wrong."""
        found = self._status()["troubles"]
        code = HTTPStatus.SERVICE_UNAVAILABLE if found else HTTPStatus.OK
        return in_json({"well": not found, "troubles": found}, code)

    def _where(self, request: Request) -> Deferred[Response]:
        """Who has a data point, and who would be next."""
        try:
            [(name, [what])] = request.args.items()
            asked = {name: what.decode()}[b"what"]
        except (ValueError, KeyError):
            text = "It has to say what: ?what= a data point, a system or a server, in UTF-8."
            raise BadRequest(text) from None
        return self._queue.answer(request, lambda: in_json(where(self._running(), asked)))

    def _ready(self) -> Response:
        """Whether this node takes part: it is in touch, and goes by the plan."""
        membership = self._running().membership
        ready = membership.in_touch and membership.settled
        return in_json({"ready": ready}, HTTPStatus.OK if ready else HTTPStatus.SERVICE_UNAVAILABLE)
