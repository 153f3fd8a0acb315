"""Sites for tests of the HTTP server, and a scraper of metrics."""

from collections.abc import Callable
from importlib.util import find_spec
from pathlib import Path
from types import SimpleNamespace

from hamcrest import assert_that, contains_string
from twisted.internet.interfaces import IAddress
from twisted.internet.task import Clock
from twisted.trial.unittest import SkipTest

import flip.control.web
from flip.config.values import Http
from flip.control.web.connection import MOST_CONNECTIONS, Connection, Connections
from flip.control.web.response import Response
from flip.control.web.site import Site
from flip.simulation.world import World
from tests.unit.control.web.client import get

FOLDER = Path(flip.control.web.__file__).parent / "page"


class FixedSite:
    """A site that gives the same response to every request."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.connections = Connections(MOST_CONNECTIONS)
        self.streams = Connections(1)
        self.answer: Callable[[object], Response] = lambda request: Response(b"well\n")

    def buildProtocol(self, addr: IAddress | None) -> Connection:
        connection = Connection()
        connection.factory = self
        return connection

    def log(self, request: object) -> None:
        """Discard the access log entry."""


def scrape(world: World, id: str, site: Site | None = None) -> dict[str, float]:
    """Return the samples that Prometheus would scrape from a node."""
    if find_spec("prometheus_client") is None:
        raise SkipTest("prometheus_client is not installed: 'make test' does that")
    answer = get(site or site_of(world, id), "/metrics")
    assert_that(answer.headers["Content-Type"], contains_string("text/plain"))
    lines = [line for line in answer.body.decode().splitlines() if line[0] != "#"]
    return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines)}


def site_of(world: World, id: str, *names: str) -> Site:
    """Return the HTTP site of a node."""
    parts = world[id].running_node.parts
    return Site(parts.clock, Http("127.0.0.1", 2280, names), SimpleNamespace(parts=parts))
