"""The manual explains the catalog of event kinds; mypy compares that with the code."""

from typing import get_args

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.base.event_kinds import EventKind, MoveReason
from tests.support.tables import rows_by_name


def explained(table):
    return tuple(name for name, row in rows_by_name(table).items() if row["meaning"])


class CatalogTests(SynchronousTestCase):
    def test_manual_lists_each_kind_once(self):
        assert_that(explained("event kinds"), equal_to(get_args(EventKind)))

    def test_manual_lists_each_reason_once(self):
        assert_that(explained("move reasons"), equal_to(get_args(MoveReason)))
