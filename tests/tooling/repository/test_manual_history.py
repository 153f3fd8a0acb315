"""The manual describes today's flip, and leaves earlier builds to the list of security fixes."""

import re

from hamcrest import assert_that, empty, equal_to, greater_than
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT
from tests.support.documents import built

SECURITY_FIXES = ROOT / "SECURITY.md"
# A hash has a letter and a digit, except that of one release, which looks like a number.
COMMIT = r"\b(?=\d*[a-f])(?=[a-f]*\d)(?:[0-9a-f]{7,10}|[0-9a-f]{40})\b|\b61165770?\b"
BUILD = re.compile(rf"dev\d{{8}}|{COMMIT}")


class HistoryTests(SynchronousTestCase):
    """Commits and dated builds. compatibility.md is exempt, because it lists the releases."""

    def test_only_the_list_of_security_fixes_names_a_build(self):
        pages = {*ROOT.glob("*.md"), *(ROOT / "docs").rglob("*.md")}
        pages -= {SECURITY_FIXES, ROOT / "docs" / "internals" / "compatibility.md"}
        named = [
            f"{page.relative_to(ROOT)}: {build}"
            for page in sorted(pages)
            for build in BUILD.findall(built(page))
        ]
        assert_that(named, empty())
        assert_that(len(pages), greater_than(40))

    def test_builds_are_told_from_words_and_numbers(self):
        text = "7c2254b defaced `f0a11edb`, 2097152 of 61165770 and 0.2.0~dev20261229."
        builds = ["7c2254b", "f0a11edb", "61165770", "dev20261229"]
        assert_that(BUILD.findall(text), equal_to(builds))
