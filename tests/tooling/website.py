"""Tests of the site that `make docs` builds: `make test-docs`.

The module is not named ``test_*``, so trial runs it only when asked to.
"""

import json
import re
import subprocess
from functools import cache
from html import unescape
from pathlib import Path
from urllib.parse import unquote, urlsplit

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, matches_regexp
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT

SITE = ROOT / "build" / "docs"
PYTHON = ROOT / ".venv" / "docs" / "bin" / "python"
REFERENCE = re.compile(r'<(\w+)[^<>]*? (?:href|src)="([^"]*)"')


@cache
def fragments(page):
    return set(re.findall(r' id="([^"]*)"', page.read_text()))


class SiteTests(SynchronousTestCase):
    """The site of this tree."""

    def test_links_resolve_without_a_server_and_nothing_loads_from_another_host(self):
        pages = list(SITE.rglob("*.html"))
        assert_that(pages, has_item(SITE / "index.html"))
        wrong = []
        for page in pages:
            for tag, link in set(REFERENCE.findall(page.read_text())):
                url = urlsplit(unescape(link))
                target = (page.parent / unquote(url.path)).resolve() if url.path else page
                if url.scheme or url.netloc:
                    works = tag == "a"
                elif target.is_file():
                    works = not url.fragment or url.fragment in fragments(target)
                else:
                    works = False
                if not works:
                    wrong.append(f"{page.relative_to(SITE)}: {link}")
        assert_that(wrong, empty())

    def test_linked_example_has_a_page(self):
        assert_that((SITE / "etc/flip.service.html").read_text(), contains_string("ExecStart="))

    def test_search_leads_to_the_row_of_an_alarm_or_a_setting(self):
        script = (SITE / "searchindex.js").read_text()
        index = json.loads(script.removeprefix("Search.setIndex(").removesuffix(")"))
        for name, page in (
            ("no-standby", "docs/reference/alarms"),
            ("ping_timeout", "docs/reference/configuration"),
        ):
            entries = index["indexentries"][name]
            rows = {index["docnames"][number]: fragment for number, fragment, _ in entries}
            assert_that(fragments(SITE / f"{page}.html"), has_item(rows[page]))


class MistakeTests(SynchronousTestCase):
    """A manual with mistakes."""

    def test_build_fails_and_names_every_dead_link_and_unlisted_page(self):
        tree = Path(self.mktemp()).resolve()
        (tree / "docs").mkdir(parents=True)
        (tree / "README.md").write_text("# Start\n")
        (tree / "docs/README.md").write_text("# Index\n\n## Guides\n\n- [Guide](guide.md)\n")
        (tree / "docs/unlisted.md").write_text("# Unlisted\n")
        (tree / "docs/guide.md").write_text(
            "# Guide\n\n[a](no-page.md) [b](README.md#no-heading) [c](#no-section)\n"
            "[d](../etc/no-file) ![e](no-image.png) [f](unlisted.md)\n"
        )
        command = [PYTHON, "-m", "tools.website.build", tree, tree / "site"]
        result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
        assert_that(result.returncode, equal_to(1), result.stderr)
        for name in ("no-page", "no-heading", "no-section", "no-file", "no-image"):
            assert_that(result.stderr, matches_regexp(f"guide.md.*WARNING.*{name}"))
        assert_that(result.stderr, matches_regexp("unlisted.md.*WARNING"))
