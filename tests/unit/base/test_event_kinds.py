"""The catalog of event kinds agrees with the manual; mypy compares it with the code."""

import re
from typing import get_args

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.event_kinds import EventKind
from tests.support.checkout import ROOT

PAGE = ROOT / "docs" / "reference" / "events.md"


class CatalogTests(SynchronousTestCase):
    def test_manual_lists_each_kind_once(self):
        section = PAGE.read_text().partition("## Event kinds\n")[2].partition("\n## ")[0]
        _heading, *cells = re.findall(r"(?m)^\| (`.*?) \|", section)
        listed = re.findall(r"`(.*?)`", " ".join(cells))
        assert_that(sorted(listed), equal_to(sorted(get_args(EventKind))))
