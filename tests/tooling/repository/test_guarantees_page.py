"""The pages on guarantees and limits.

tests/simulated/scenarios/test_guarantees.py checks their times.
"""

import re

from hamcrest import assert_that, empty, greater_than
from twisted.python.reflect import namedAny
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT

DOCS = ROOT / "docs"
CITATIONS = DOCS / "internals" / "guarantee-tests.md"


class CitationTests(SynchronousTestCase):
    def test_every_cited_test_exists(self):
        names = re.findall(r"`(tests\.[^`]+)`", CITATIONS.read_text())
        assert_that(len(names), greater_than(15))
        for name in names:
            namedAny(name)


class LimitTests(SynchronousTestCase):
    def test_every_limit_has_a_condition_and_a_remedy(self):
        page = (DOCS / "reference" / "limits.md").read_text()
        entries = re.findall(r"^- .*(?:\n  .*)*", page, re.M)
        assert_that(len(entries), greater_than(100))
        form = re.compile(r"- \*\*.+\*\*.*\\\n  Remedy: .+", re.S)
        assert_that([entry for entry in entries if not form.fullmatch(entry)], empty())
