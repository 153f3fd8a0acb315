"""The web page of a real node in a real browser, while other nodes fail."""

from __future__ import annotations

import signal
from typing import Any

from hamcrest import assert_that, equal_to

from flip.cli.demo.scenario import DATA
from tests.real.end_to_end.page_case import PageCase

MARKUP = "<u>loud"  # a browser would underline this name if it were not escaped
SHOWN = """({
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
TIMELINE = 'document.getElementById("picture").textContent'
LOADING = '!document.getElementById("loading").hidden'
PHONE = {"width": 360, "height": 640, "deviceScaleFactor": 1, "mobile": True}
# The rows of the owners that are completely on a phone's first screen.
FIRST_SCREEN = """[...document.querySelectorAll("#systems dd")]
  .filter((row) => row.getBoundingClientRect().bottom <= 640)
  .filter((row) => row.getBoundingClientRect().right <= 360)
  .map((row) => [row.previousSibling.textContent, row.textContent, row.className])
"""


class BrowserTests(PageCase):
    """The page at / of a node's HTTP port."""

    def setUp(self) -> None:
        super().setUp()
        self.nodes.system["data"].append(MARKUP)
        self.nodes.system["hook_timeout"] = 60_000
        self.broken = self.nodes.root / "broken"
        self.nodes.system["check"] = {"run": ["test", "!", "-e", str(self.broken)], "timeout": 5000}
        self.start()
        self.browser = self.open("flip")

    def await_page(self, headline: str, problem: str, **expected: list[str]) -> None:
        """Wait until the page shows these texts, and these nodes with their data points."""
        shown: dict[str, Any] = {}

        def matches() -> bool:
            shown.update(self.browser.value(SHOWN))
            members = {id: sorted(data) for id, data in shown["members"].items()}
            has_texts = headline in shown["headline"] and problem in shown["troubles"]
            return has_texts and members == {id: sorted(data) for id, data in expected.items()}

        self.nodes.wait(matches, 30, lambda: f"{headline}, {problem}, {expected}: {shown}")

    def explanation(self) -> str:
        """Click a data point's bar in the timeline, and return the explanation."""
        self.browser.value(CLICK)
        text: str = self.browser.value('document.getElementById("explained").innerText')
        return text

    def test_page_shows_owners_and_updates_after_a_failover(self) -> None:
        second, first = DATA
        self.await_page("healthy", "", flip=[first], flip1=[second, MARKUP], flip2=[])
        self.nodes.wait(
            lambda: "next owner: flip" in self.explanation().splitlines(), 30, self.explanation
        )
        self.nodes.kill("flip1")
        everything = [*DATA, MARKUP]
        self.await_page("problem", "flip1 is down", flip=everything, flip1=[], flip2=[])
        self.assertIn("node-down", self.browser.value(SHOWN)["troubles"])
        self.nodes.wait(lambda: "held by flip since" in self.explanation(), 30, self.explanation)
        assert_that(self.browser.value('document.querySelectorAll("u").length'), equal_to(0))

    def await_first_screen(self, headline: str, *rows: list[str]) -> None:
        """Wait until a phone shows this headline and exactly these owners without scrolling."""

        def shown() -> tuple[str, list[list[str]]]:
            page = self.browser.value(SHOWN)
            return page["headline"].partition(":")[0], sorted(self.browser.value(FIRST_SCREEN))

        self.nodes.wait(lambda: shown() == (headline, sorted(rows)), 30, lambda: str(shown()))

    def test_phone_shows_owners_first_and_marks_those_that_do_not_serve(self):
        second, first = DATA
        self.browser.send("Emulation.setDeviceMetricsOverride", **PHONE)
        staying = ["flip", first, ""]
        self.await_first_screen("healthy", staying, ["flip1", f"{MARKUP}, {second}", ""])
        stopped = self.nodes.root / "stopped"
        self.nodes.hook("ip_down", f"until [ -e '{stopped}' ]; do sleep 0.1; done")
        self.addCleanup(stopped.touch)
        self.nodes.flip("drain", "-c", str(self.nodes.write()), "--id", "flip1")
        moving = ["flip1", f"{MARKUP}, {second} (moving)", "moving"]
        self.await_first_screen("healthy", staying, moving)
        self.assertIn("planned move", self.browser.value(SHOWN)["headline"])
        stopped.touch()
        everything = f"{MARKUP}, {first}, {second}"
        self.await_first_screen("healthy", ["flip", everything, ""])
        self.nodes.kill("flip1")
        self.await_first_screen("WARNING", ["flip", everything, ""])
        self.broken.touch()
        self.await_first_screen("CRITICAL", ["flip", f"{everything} (service fails)", "bad"])
        failing = [f"{datum} (service fails)" for datum in (*DATA, MARKUP)]
        self.await_page("CRITICAL", "service-down", flip=failing, flip1=[], flip2=[])
        drawn = f"serviceFailures(0, Infinity).some(({{event}}) => {TIMELINE}.includes(event.text))"
        self.nodes.wait(lambda: self.browser.value(drawn), 30, "the outage is drawn")
        self.broken.unlink()
        ended = "serviceFailures(0, Infinity).every((span) => span.to < Infinity)"
        self.nodes.wait(lambda: self.browser.value(ended), 30, "the outage ends")

    def test_open_page_shows_a_pause_and_its_end(self):
        second, first = DATA
        self.await_page("healthy", "", flip=[first], flip1=[second, MARKUP], flip2=[])
        paused = 'document.getElementById("members").innerText.includes("paused")'
        for command, shown in (("pause", True), ("resume", False)):
            self.nodes.flip(command, "-c", str(self.nodes.write()), "--id", "flip1")
            self.nodes.wait(lambda shown=shown: self.browser.value(paused) == shown, 30, command)

    def test_drained_node_is_marked_until_it_is_undrained(self):
        second, first = DATA
        self.await_page("healthy", "", flip=[first], flip1=[second, MARKUP], flip2=[])
        marked = '[...document.querySelectorAll(".doubtful h3")].map((one) => one.textContent)'
        node = "-c", str(self.nodes.write()), "--id", "flip1"
        self.assertEqual(self.nodes.flip("drain", "--wait", *node).returncode, 0)
        self.assertCountEqual(self.nodes.status("flip")["systems"]["ip"]["held"], [*DATA, MARKUP])
        self.nodes.wait(lambda: self.browser.value(marked) == ["flip1alive, drained"], 30, "marked")
        self.nodes.flip("undrain", *node)
        self.nodes.wait(lambda: not self.browser.value(marked), 30, "no longer marked")

    def test_disabled_system_is_named_and_healthy(self):
        second, first = DATA
        self.await_page("healthy", "", flip=[first], flip1=[second, MARKUP], flip2=[])
        self.nodes.flip("disable", "ip", "--yes", "-c", str(self.nodes.write()), "--id", "flip")
        self.await_page("ip is disabled", "", flip=[], flip1=[], flip2=[])
        self.nodes.wait(lambda: "disabled" in self.explanation().splitlines(), 30, self.explanation)

    def test_frozen_or_dead_node_is_noticed(self):
        def await_headline(text):
            self.nodes.wait(lambda: text in self.browser.value(SHOWN)["headline"], 30, text)

        await_headline("healthy")
        for number, headline in (
            (signal.SIGSTOP, "not responding"),
            (signal.SIGCONT, "healthy"),
            (signal.SIGKILL, "not responding"),
        ):
            self.nodes.nodes["flip"].send(number)
            await_headline(headline)
        self.assertEqual(self.browser.value("document.title"), "! flip - flip")

    def test_timeline_marks_nodes_confirmed_down(self):
        self.nodes.await_ready("flip")
        self.nodes.kill("flip1")
        self.nodes.kill("flip2")
        args = "confirm-down", "-c", str(self.nodes.write()), "--id", "flip", "--force"
        self.nodes.wait(
            lambda: self.nodes.flip(*args, "flip1", "flip2").returncode == 0, 30, "confirmed"
        )
        self.await_page("problem", "confirmed", flip=[*DATA, MARKUP], flip1=[], flip2=[])
        self.nodes.wait(lambda: "flip2 is down" in self.browser.value(TIMELINE), 30, "the marks")
        self.assertNotIn("undefined", self.browser.value(TIMELINE))

    def test_timeline_stays_empty_until_the_events_have_loaded(self):
        browser = self.browser
        self.nodes.wait(lambda: browser.value(BARS), 30, "the timeline is drawn")
        browser.send("Network.enable")
        browser.send("Network.setBlockedURLs", urls=["*/v1/events*"])
        browser.value("window.previous = true")
        browser.send("Page.reload")
        owners = '!window.previous && document.querySelectorAll("#members .data li").length'
        self.nodes.wait(lambda: browser.value(owners), 30, "the status is shown")
        browser.value("draw()")
        assert_that((browser.value(BARS), browser.value(LOADING)), equal_to((0, True)))
        browser.send("Network.setBlockedURLs", urls=[])
        self.nodes.wait(lambda: browser.value(f"{BARS} && !{LOADING}"), 30, "the events load")
