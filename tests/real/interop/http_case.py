"""A real node with an HTTP server, and real clients for it."""

import subprocess

from tests.real.end_to_end.browser import Browser
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import LOOPBACK
from tests.support.ports import free_ports

CURL = ("curl", "--disable", "--silent", "--show-error", "--fail", "--noproxy", "*")


def curl(*arguments):
    """Run curl to completion."""
    return subprocess.run([*CURL, *arguments], capture_output=True, text=True, timeout=120)


class HttpCase(DaemonTestCase):
    """The node "flip" listens at `address`; a proxy can listen at `proxy`."""

    def setUp(self):
        self.nodes = self.cluster()
        self.root = self.nodes.root
        self.port, proxy_port = free_ports(LOOPBACK, 2)
        self.address, self.proxy = f"{LOOPBACK}:{self.port}", f"{LOOPBACK}:{proxy_port}"

    def start(self, **http):
        """Start the node, which has no quorum by itself."""
        self.file = self.nodes.write("http.json", http={"listen": self.address, **http})
        self.nodes.start("flip", path=self.file)
        self.nodes.wait(lambda: self.nodes.status("flip"), 20, "the node answers")

    def drain(self):
        """Cause an event that contains the word "drained"."""
        self.nodes.flip("drain", "-c", str(self.file), "--id", "flip")

    def assert_live_page(self, url, *options):
        """Check that Chromium draws the page, and then receives a new event."""
        browser = Browser(url, *options)
        self.addCleanup(browser.close)
        drawn = 'document.querySelectorAll("#picture .calm").length'
        self.nodes.wait(lambda: browser.value(drawn), 30, "the timeline is drawn")
        self.drain()
        events = 'document.getElementById("events").textContent'
        self.nodes.wait(lambda: "drained" in browser.value(events), 10, "the event is shown")
