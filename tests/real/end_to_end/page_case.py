"""The base class of tests with real nodes and their dashboards in Chromium."""

from __future__ import annotations

from typing import Any

from hamcrest.core.helpers.wrap_matcher import wrap_matcher

from tests.real.end_to_end.browser import PROGRAM, Browser
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import LOOPBACK
from tests.support.ports import free_ports
from tests.support.required import require

HEADLINE = '$("headline").textContent'


class PageCase(DaemonTestCase):
    """A cluster whose configuration can be changed until `start`."""

    def setUp(self) -> None:
        require(PROGRAM)
        self.nodes = self.cluster()

    def start(self) -> None:
        """Start every node with an HTTP port of its own."""
        ids = list(self.nodes.servers)
        self.ports = dict(zip(ids, free_ports(LOOPBACK, len(ids)), strict=True))
        for id, port in self.ports.items():
            (self.nodes.root / id).mkdir(exist_ok=True)
            http = {"listen": f"{LOOPBACK}:{port}"}
            self.nodes.start(id, path=self.nodes.write(f"{id}.json", http=http))
        self.nodes.await_ready(*ids)

    def url(self, id: str) -> str:
        return f"http://{LOOPBACK}:{self.ports[id]}/"

    def open(self, id: str) -> Browser:
        """Open a node's page in a new browser."""
        browser = Browser(self.url(id))
        self.addCleanup(browser.close)
        return browser

    def visit(self, browser: Browser, id: str) -> None:
        """Load a node's page, and wait until it has drawn its timeline."""
        browser.visit(self.url(id))
        self.expect(browser, '!!document.querySelector(".calm")', True)

    def command(self, id: str, *args: str) -> None:
        """Run a command of ``flip`` on a node."""
        result = self.nodes.flip(*args, "-c", str(self.nodes.root / f"{id}.json"), "--id", id)
        self.assertEqual(result.returncode, 0, result.stderr)

    def expect(self, browser: Browser, expression: str, expected: Any) -> None:
        """Wait until a JavaScript expression has a value, or satisfies a matcher."""
        matcher = wrap_matcher(expected)
        self.nodes.wait(
            lambda: matcher.matches(browser.value(expression)),
            10,
            lambda: f"{expression} is {matcher}, not {browser.value(expression)!r}",
        )


def resize(browser: Browser, width: int, height: int) -> None:
    """Give the page a viewport, in pixels."""
    size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": False}
    browser.send("Emulation.setDeviceMetricsOverride", **size)


def each(selector: str, value: str = "one.textContent") -> str:
    """Return an expression for the `value` of every element, `one`, that a selector matches."""
    return f"[...document.querySelectorAll('{selector}')].map((one) => {value})"
