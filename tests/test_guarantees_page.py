"""The tests that docs/guarantees.md cites exist. tests/cluster checks the page's times."""

import re
from pathlib import Path

from hamcrest import assert_that, greater_than
from twisted.python.reflect import namedAny
from twisted.trial.unittest import SynchronousTestCase

PAGE = Path(__file__).parent.parent / "docs" / "guarantees.md"


class CitationTests(SynchronousTestCase):
    def test_every_cited_test_exists(self):
        names = re.findall(r"`(tests\.[^`]+)`", PAGE.read_text())
        assert_that(len(names), greater_than(15))
        for name in names:
            namedAny(name)
