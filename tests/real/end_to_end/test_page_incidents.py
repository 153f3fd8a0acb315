"""What the dashboards of real nodes show in Chromium about planned work and failures."""

from hamcrest import (
    all_of,
    assert_that,
    close_to,
    contains_exactly,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_item,
    has_length,
    only_contains,
    starts_with,
)

from flip.monitoring.movement.outage_starts import AFTERMATH
from tests.real.end_to_end.page_case import HEADLINE, PageCase, each
from tests.support.marks import first_tier, needs_prompt_restart

MARKS = [first_tier]

OUTAGES = each("#picture .gap")
PLANNED = each("#picture .planned")
SPANS = "interruptions(0, status.time).outages.map((span) => [span.from, span.to])"
CARDS = each("#members > li")
HIDE = """
  Object.defineProperty(document, "hidden", { get: () => true });
  document.dispatchEvent(new Event("visibilitychange"));
"""
CLOCK_AHEAD = """{
  const real = Date.now;
  Date.now = () => real() + 300_000;
}"""


class IncidentTests(PageCase):
    """flip and flip1 also serve the system "db", which has a named check; flip2 is an arbiter."""

    def setUp(self):
        super().setUp()
        script = f"[ ! -e {self.nodes.root}/broken-$FLIP_NODE ] || {{ echo no reply; exit 1; }}"
        check = {"name": "query", "run": self.nodes.hook("query", script), "interval": 300}
        db = {"type": "failover", "data": ["db"], "alive": "true", "down": "true"}
        db["check"] = check | {"timeout": 5000, "fall": 4}
        self.nodes.configuration["cluster"]["system"]["db"] = db
        for id in ("flip", "flip1"):
            self.nodes.servers[id]["systems"] = ["ip", "db"]
        self.start()
        self.browser = self.open("flip2")
        self.expect(self.browser, HEADLINE, contains_string("3 data points served"))
        self.owner, self.standby = "flip", "flip1"
        if not self.nodes.status("flip")["systems"]["db"]["held"]:
            self.owner, self.standby = self.standby, self.owner

    def has_prompt_news(self):
        """Return whether no node takes a failure for news from before it had quorum."""
        settings = self.nodes.configuration
        aftermath = AFTERMATH * (settings["gossip_interval"] + settings["ping_timeout"]) / 1000
        return all(
            status["time"] - event["time"] > aftermath
            for status in map(self.nodes.status, self.ports)
            for event in status["events"]
            if event["kind"] == "in-touch"
        )

    @needs_prompt_restart
    def test_planned_work_is_neither_an_outage_nor_a_gap_in_the_history(self):
        browser = self.browser
        self.command("flip1", "drain", "--wait")
        self.expect(browser, PLANNED, has_item(contains_string("drained")))
        self.expect(browser, HEADLINE, contains_string("flip1 is drained"))
        self.command("flip1", "undrain")
        self.expect(browser, PLANNED, has_item(contains_string("undrained")))
        assert_that(browser.value(OUTAGES), empty())

        self.command("flip", "disable", "db", "--yes")
        self.expect(browser, HEADLINE, contains_string("db is disabled"))
        self.command("flip2", "restart")
        self.expect(browser, "known.filter((event) => event.kind == 'started').length", 2)
        lanes = "[...ownership(0, status.time).values()]"
        self.expect(browser, f"{lanes}.every((lane) => amounts(lane).at(-1).exact)", True)
        assert_that(browser.value(OUTAGES), empty())

    def test_failed_check_is_the_same_outage_on_every_page_and_can_be_found(self):
        browser = self.browser
        self.nodes.wait(self.has_prompt_news, 10, "the nodes have had quorum for some time")
        (self.nodes.root / f"broken-{self.owner}").touch()
        self.expect(browser, OUTAGES, contains_exactly(contains_string("without service")))
        ((start, end),) = browser.value(SPANS)
        assert_that(end - start, greater_than(0.9))
        remedy = f"check on {self.owner}; 'flip status' there"
        self.expect(browser, '$("troubles").textContent', contains_string(remedy))
        self.expect(browser, CARDS, has_item(contains_string(f"see the page of {self.owner}")))

        for id in (self.standby, self.owner):
            self.visit(browser, id)
            self.expect(browser, OUTAGES, has_length(1))
            same = contains_exactly(close_to(start, 0.5), close_to(end, 0.5))
            assert_that(browser.value(SPANS), contains_exactly(same))
        named = all_of(contains_string('"query" fails'), contains_string("no reply"))
        assert_that(browser.value(CARDS), has_item(named))

    def test_hidden_tab_with_a_wrong_clock_reports_failures(self):
        browser = self.browser
        browser.send("Page.enable")
        browser.send("Page.addScriptToEvaluateOnNewDocument", source=CLOCK_AHEAD)
        self.visit(browser, "flip2")
        browser.value(f'$("range").value = "60"; {HIDE}')
        browser.value("answered -= 60_000, tick()")  # as if the browser had delayed the timers
        assert_that(browser.value(HEADLINE), starts_with("healthy"))
        assert_that(browser.value("document.title"), equal_to("flip2 - flip"))

        self.nodes.kill("flip1")
        self.expect(browser, "document.title", "! flip2 - flip")
        self.expect(browser, OUTAGES, has_item(contains_string("flip1 is down")))
        widths = each("#picture .gap", 'Number(one.getAttribute("width"))')
        assert_that(browser.value(widths), only_contains(greater_than(4)))

        self.nodes.kill("flip")  # no quorum remains to mark it down
        self.expect(browser, each("#members h3 span"), has_item("unreachable"))
        self.nodes.kill("flip2")
        self.expect(browser, HEADLINE, contains_string("not responding"))
