"""Reading and operating the dashboard of a real node in Chromium, on a phone."""

from hamcrest import assert_that, contains_string, equal_to, has_items, is_, not_

from tests.real.end_to_end.page_case import HEADLINE, PageCase, each, resize
from tests.support.marks import first_tier

MARKS = [first_tier]

FIRST, SECOND, THIRD = IDS = [f"prod-lb-frankfurt-0{number}" for number in (1, 2, 3)]
LIST = f'members.get("{FIRST}").element.querySelector(".data")'
FOCUS = "document.activeElement.dataset.about"
PANEL_COVERS_EVENTS = """
  scrollTo(0, document.documentElement.scrollHeight),
  $("events").getBoundingClientRect().bottom > $("details").getBoundingClientRect().top
"""


class PhoneTests(PageCase):
    def setUp(self):
        super().setUp()
        servers = self.nodes.servers.values()
        self.nodes.configuration["servers"] = dict(zip(IDS, servers, strict=True))
        for server in self.nodes.servers.values():
            server["systems"] = ["ip"]
        self.nodes.configuration["id"] = FIRST
        data = [f"a-data-point-with-a-long-name-{number}" for number in range(30)]
        self.nodes.system.update(data=data, alive="true", down="true")
        self.start()
        self.browser = self.open(FIRST)
        resize(self.browser, 390, 720)
        self.expect(self.browser, HEADLINE, contains_string("30 data points served"))

    def test_names_search_and_details_are_readable(self):
        browser = self.browser
        self.expect(browser, each("#picture .name"), has_items(*IDS))
        assert_that(browser.value("document.documentElement.scrollWidth <= innerWidth"), is_(True))

        browser.value('$("find").focus()')
        browser.send("Input.insertText", text="nothing")
        self.expect(browser, '$("unmatched").innerText', contains_string('"nothing"'))
        browser.send("Input.dispatchKeyEvent", type="keyDown", key="Escape")
        self.expect(browser, '$("unmatched").innerText', "")

        browser.value(f'{LIST}.querySelector("button").click()')
        self.expect(browser, '$("explained").innerText', contains_string("next owner"))
        assert_that(browser.value(PANEL_COVERS_EVENTS), is_(False))

    def test_changed_card_keeps_its_focus_and_scroll_position(self):
        browser = self.browser
        browser.value(f'{LIST}.querySelector("button").focus(), {LIST}.scrollTop = 40')
        focused = browser.value(FOCUS)
        assert_that(focused, not_(None))
        self.command(FIRST, "pause")
        self.expect(browser, '$("members").textContent', contains_string("paused"))
        assert_that(browser.value(f"[{FOCUS}, {LIST}.scrollTop]"), equal_to([focused, 40]))
        self.command(FIRST, "resume")
        self.command(THIRD, "drain")
        self.expect(browser, HEADLINE, contains_string(f"{THIRD} is drained"))
