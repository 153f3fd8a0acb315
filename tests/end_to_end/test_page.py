"""The page of a real node in a real browser, while another node dies."""

from __future__ import annotations

from typing import Any

from hamcrest import assert_that, equal_to

from flip.demo.scenario import DATA, IDS
from tests.end_to_end.browser import PROGRAM, Browser
from tests.end_to_end.case import DaemonTestCase
from tests.end_to_end.processes import LOOPBACK
from tests.ports import free_ports
from tests.required import require

PATIENT = {"gossip_interval": 300, "ping_timeout": 1500}  # milliseconds; also on a busy machine
MARKUP = "<u>loud"  # a name that a browser would show underlined, were it not taken as text
SHOWN = """document.getElementById("headline") && ({
  headline: document.getElementById("headline").textContent,
  troubles: document.getElementById("troubles").textContent,
  members: Object.fromEntries([...document.querySelectorAll("#members > li")].map((member) => [
    member.querySelector("h3").firstChild.data,
    [...member.querySelectorAll(".data li")].map((datum) => datum.textContent),
  ])),
})"""

CLICK = f"""
  [...document.querySelectorAll("#picture .point")]
    .find((bar) => bar.dataset.about.includes("{MARKUP}"))
    ?.dispatchEvent(new MouseEvent("click", {{bubbles: true}}))
"""
BARS = 'document.querySelectorAll("#picture .point").length'
PICTURE = 'document.getElementById("picture").textContent'
LOADING = '!document.getElementById("loading").hidden'
NOTHING = {"headline": "", "troubles": "", "members": {}}  # before it is loaded


class BrowserTests(DaemonTestCase):
    """What people see at / of a node's port."""

    def setUp(self) -> None:
        require(PROGRAM)
        self.nodes = self.cluster(**PATIENT)
        self.nodes.system["data"].append(MARKUP)
        ports = free_ports(LOOPBACK, len(IDS))
        for id, port in zip(IDS, ports, strict=True):
            http = {"listen": f"{LOOPBACK}:{port}"}
            self.nodes.start(id, path=self.nodes.write(f"{id}.json", http=http))
        self.nodes.wait(lambda: self.nodes.status(IDS[0]), 20, "the first node answers")
        self.browser = Browser(f"http://{LOOPBACK}:{ports[0]}/")
        self.addCleanup(self.browser.close)

    def await_page(self, headline: str, trouble: str, **expected: list[str]) -> None:
        """Wait until the page says this, and shows these servers with their data points."""
        shown: dict[str, Any] = {}

        def fits() -> bool:
            shown.update(self.browser.value(SHOWN) or NOTHING)
            members = {id: sorted(data) for id, data in shown["members"].items()}
            said = headline in shown["headline"] and trouble in shown["troubles"]
            return said and members == {id: sorted(data) for id, data in expected.items()}

        self.nodes.wait(fits, 30, lambda: f"{headline}, {trouble}, {expected}: {shown}")

    def explained(self) -> str:
        """What the page says when the bar of a data point in its picture is clicked on."""
        self.browser.value(CLICK)
        text: str = self.browser.value('document.getElementById("explained").innerText')
        return text

    def test_death(self) -> None:
        """It shows who has what, and by itself that a server is down and who has its data now."""
        second, first = DATA
        self.await_page("healthy", "", flip=[first], flip1=[second, MARKUP], flip2=[])
        self.nodes.wait(
            lambda: "next owner: flip" in self.explained().splitlines(), 30, self.explained
        )
        self.nodes.kill("flip1")
        everything = [*DATA, MARKUP]
        self.await_page("problem", "flip1 is down", flip=everything, flip1=[], flip2=[])
        self.assertIn("node-down", self.browser.value(SHOWN)["troubles"])
        self.nodes.wait(lambda: "held by flip since" in self.explained(), 30, self.explained)
        assert_that(self.browser.value('document.querySelectorAll("u").length'), equal_to(0))

    def test_confirmation(self):
        """The timeline marks the nodes that an operator confirmed down, and nothing else."""
        self.nodes.wait(lambda: self.nodes.status("flip")["settled"], 30, "flip is ready")
        self.nodes.kill("flip1")
        self.nodes.kill("flip2")
        words = "confirm-down", "-c", str(self.nodes.write()), "--id", "flip", "--force"
        self.nodes.wait(
            lambda: self.nodes.flip(*words, "flip1", "flip2").returncode == 0, 30, "confirmed"
        )
        self.await_page("problem", "confirmed", flip=[*DATA, MARKUP], flip1=[], flip2=[])
        self.nodes.wait(lambda: "flip2 is down" in self.browser.value(PICTURE), 30, "the marks")
        self.assertNotIn("undefined", self.browser.value(PICTURE))

    def test_no_history_without_events(self):
        """The timeline stays empty, and says why, until the events have loaded."""
        browser = self.browser
        self.nodes.wait(lambda: browser.value(BARS), 30, "the timeline is drawn")
        browser.tell("Network.enable")
        browser.tell("Network.setBlockedURLs", urls=["*/v1/events*"])
        browser.value("window.previous = true")
        browser.tell("Page.reload")
        owners = '!window.previous && document.querySelectorAll("#members .data li").length'
        self.nodes.wait(lambda: browser.value(owners), 30, "the status is shown")
        browser.value("draw()")
        assert_that((browser.value(BARS), browser.value(LOADING)), equal_to((0, True)))
        browser.tell("Network.setBlockedURLs", urls=[])
        self.nodes.wait(lambda: browser.value(f"{BARS} && !{LOADING}"), 30, "the events load")
