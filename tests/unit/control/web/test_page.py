"""Tests for flip/control/web/page: the page is complete and safe against injection."""

from __future__ import annotations

import re

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, less_than

from tests.simulated.scenarios.case import ClusterTestCase
from tests.support.matchers import not_
from tests.unit.control.web.client import get
from tests.unit.control.web.sites import FOLDER, site_of

# APIs that turn a string into markup or code.
DANGEROUS = re.compile(
    r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|\beval\b|Function\("
)


def scripts() -> str:
    """Return the source of all the page's scripts."""
    return "\n".join(file.read_text() for file in sorted(FOLDER.glob("*.js")))


class PageTests(ClusterTestCase):
    """The page at /."""

    def test_every_referenced_file_is_served_with_the_right_type(self) -> None:
        site = site_of(self.example_cluster(), "flip")
        page = get(site, "/")
        assert_that(page.headers["Content-Type"], contains_string("text/html"))
        named = re.findall(r'(?:src|href)="([^":#]+)"', page.body.decode())
        assert_that(len(named), greater_than(2))
        for name in named:
            answer = get(site, f"/{name}")
            assert_that(answer.code, less_than(400), name)
            if name.startswith("page."):
                expected = {"css": "text/css", "js": "text/javascript"}[name.rpartition(".")[2]]
                assert_that(answer.headers["Content-Type"], contains_string(expected))

    def test_scripts_and_security_policy_prevent_injection(self) -> None:
        """No data point name can become markup or code."""
        script = scripts()
        assert_that(DANGEROUS.findall(script), empty())
        policy = get(site_of(self.example_cluster(), "flip"), "/").headers[
            "Content-Security-Policy"
        ]
        assert_that(policy, contains_string("default-src 'none'; script-src 'self'"))
        assert_that(policy, contains_string("require-trusted-types-for 'script'"))
        assert_that(policy, not_(contains_string("unsafe")))

    def test_page_references_no_other_host(self) -> None:
        for file in FOLDER.iterdir():
            assert_that(re.findall(r"\b(?:https?:)?//[\w.]+\.\w+", file.read_text()), empty())

    def test_every_element_that_the_script_uses_exists(self) -> None:
        script, page = scripts(), (FOLDER / "index.html").read_text()
        looked_for = set(re.findall(r'\$\("(\w+)"\)', script))
        assert_that(len(looked_for), greater_than(5))
        assert_that(looked_for - set(re.findall(r'id="([\w-]+)"', page)), equal_to(set()))
