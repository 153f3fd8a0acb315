"""The endpoints of the HTTP API, with request routing and Host header validation."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import cache, partial
from http import HTTPStatus
from ipaddress import ip_address
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IAddress, IReactorTime
from twisted.web.http import Request

from flip.base.steps import Steps
from flip.config.values import Http
from flip.control.web.connection import (
    MOST_CONNECTIONS,
    MOST_STREAMS,
    Answered,
    Connection,
    Connections,
)
from flip.control.web.events import events
from flip.control.web.openapi import document
from flip.control.web.response import (
    AnswerQueue,
    Response,
    SteppedPage,
    TimedCache,
    in_json,
    refusal,
)
from flip.errors import BadRequest
from flip.monitoring.parts import RunningNode
from flip.monitoring.reports.ownership import where
from flip.monitoring.reports.status import status_steps
lazy from flip.control.web.metrics import Metrics

METHODS = (b"GET", b"HEAD")
PROBES = (b"/v1/ready", b"/v1/health")  # also answer OPTIONS, the default of HAProxy's checks
# The content types of the dashboard's files, by suffix.
TYPES = {".html": b"text/html", ".css": b"text/css", ".js": b"text/javascript"}

Page = Callable[[Request], Answered]  # the handler of one path


def _ignoring_request(make: Callable[[], Response]) -> Page:
    """Return a handler whose response does not depend on the request."""
    return lambda request: make()


def _metrics(running: RunningNode) -> Metrics | None:
    """Return the collector, or None if prometheus_client is missing, as after an upgrade."""
    try:
        from flip.control.web.metrics import Metrics
    except ModuleNotFoundError:
        return None
    return Metrics(running)


def _files() -> dict[bytes, Page]:
    """Return the handlers for the dashboard's static files."""
    folder = Path(__file__).with_name("page")
    assets = (file for file in folder.glob("page.*") if file.suffix in TYPES)
    pages = {f"/{file.name}".encode(): _file(file) for file in assets}
    return {b"/": _file(folder / "index.html"), **pages}


def _file(file: Path) -> Page:
    response = Response(file.read_bytes(), type=TYPES[file.suffix] + b"; charset=utf-8")
    return lambda request: response


class Site:
    """The protocol factory that routes HTTP requests to their handlers.

    :ivar clock: the clock for connection deadlines.
    """

    def __init__(self, clock: IReactorTime, http: Http, running: RunningNode) -> None:
        self.clock = clock
        self.connections = Connections(MOST_CONNECTIONS)
        self.streams = Connections(MOST_STREAMS)
        self._http = http
        self._node = running
        self._status = TimedCache(clock, lambda: status_steps(running.parts))
        self._queue = AnswerQueue(clock, partial(self._run, "where"))
        self._metrics = _metrics(running)
        self._pages: Mapping[bytes, Page] = {
            **_files(),
            b"/v1/status": SteppedPage(clock, partial(self._run, "status"), self._status_page),
            b"/v1/where": self._where,
            b"/v1/events": lambda request: events(request, running.parts.events, clock),
            b"/v1/health": SteppedPage(clock, partial(self._run, "status"), self._health),
            b"/v1/ready": _ignoring_request(self._ready),
            b"/v1/openapi.json": _ignoring_request(cache(lambda: in_json(document()))),
            b"/metrics": SteppedPage(clock, partial(self._run, "metrics"), self._metrics_page),
        }

    @property
    def paths(self) -> list[bytes]:
        """The paths of all endpoints, excluding the dashboard's assets."""
        return [path for path in self._pages if not path.startswith(b"/page.")]

    def buildProtocol(self, addr: IAddress | None) -> Connection:
        """Return the protocol for a new connection."""
        connection = Connection()
        connection.factory = self
        return connection

    def begin(self) -> None:
        """Start collecting metrics; call this when the site goes into service."""
        if self._metrics is not None:
            self._metrics.begin()

    def log(self, request: Request) -> None:
        """Skip access logging, because all requests are read-only."""

    def close(self) -> None:
        """Abort all connections and stop collecting metrics."""
        if self._metrics is not None:
            self._metrics.stop()
        self.connections.close()
        self.streams.close()

    def answer(self, request: Request) -> Answered:
        """Validate a request and return the response of its handler."""
        if not self._is_known_host(request):
            message = (
                "Unknown host name. Use the node's IP address, or add the name to"
                ' "names" of "http" in the configuration.'
            )
            return refusal(HTTPStatus.MISDIRECTED_REQUEST, message)
        page = self._pages.get(request.path)
        if page is None:
            available = ", ".join(path.decode() for path in self.paths)
            return refusal(HTTPStatus.NOT_FOUND, f"Not found. Available paths: {available}.")
        methods = (*METHODS, b"OPTIONS") if request.path in PROBES else METHODS
        if request.method not in methods:
            request.setHeader(b"Allow", b", ".join(methods))
            return refusal(HTTPStatus.METHOD_NOT_ALLOWED, "This API is read-only.")
        return page(request)

    def _is_known_host(self, request: Request) -> bool:
        """Return whether the Host header names this node, to prevent DNS rebinding.

        A malicious site can point its own name at this node, and browsers would then let it read
        the API. That attack needs a name, so any IP address is accepted.
        """
        hosts = request.requestHeaders.getRawHeaders(b"Host", [])
        if not hosts and request.clientproto == b"HTTP/1.0":
            return True  # Host is optional in HTTP/1.0, and browsers always send it
        if len(hosts) != 1:
            return False
        name = hosts[0].decode("latin-1").lower()
        if not name.endswith("]"):  # remove the port, but no part of an IPv6 address
            name = name.rpartition(":")[0] or name
        if name in {"localhost", self._node.parts.config.id.lower(), *self._http.names}:
            return True
        try:
            ip_address(name.strip("[]"))
        except ValueError:
            return False
        return True

    def _run(self, queue: str, steps: Steps[Response]) -> Deferred[Response]:
        return self._node.parts.stepper.run(steps, queue)

    def _status_page(self) -> Steps[Response]:
        status = yield from self._status.steps()
        return in_json(status)

    def _metrics_page(self) -> Steps[Response]:
        """Return the Prometheus metrics, or 501 if prometheus_client is missing."""
        if self._metrics is not None:
            status = yield from self._status.steps()
            return (yield from self._metrics.steps(status))
        message = "Metrics require prometheus_client, which is not installed: pip install"
        return refusal(HTTPStatus.NOT_IMPLEMENTED, f"{message} prometheus_client")

    def _health(self) -> Steps[Response]:
        """Return the problems that this node sees, with status 503 if there are any."""
        status = yield from self._status.steps()
        problems = status["troubles"]
        code = HTTPStatus.SERVICE_UNAVAILABLE if problems else HTTPStatus.OK
        return in_json({"well": not problems, "troubles": problems}, code)

    def _where(self, request: Request) -> Deferred[Response]:
        """Return the current and the next owner of a data point."""
        try:
            # Each unpacking raises ValueError unless there is exactly one name, or one value.
            [_] = request.args
            [value] = request.args[b"what"]
            what = value.decode()
        except ValueError, KeyError:
            text = "Expected one parameter, what: a data point, system or node, in UTF-8."
            raise BadRequest(text) from None
        return self._queue.answer(request, self._where_page(what))

    def _where_page(self, what: str) -> Steps[Response]:
        answer = yield from where(self._node.parts, what)
        return in_json(answer)

    def _ready(self) -> Response:
        """Return whether this node is ready, with status 503 if it is not."""
        membership = self._node.parts.membership
        ready = membership.has_quorum and membership.ready
        return in_json({"ready": ready}, HTTPStatus.OK if ready else HTTPStatus.SERVICE_UNAVAILABLE)
