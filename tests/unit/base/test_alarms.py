"""Tests for `flip.base.alarms`: the rules that hold between the declarations of the catalog."""

from hamcrest import assert_that, empty, equal_to, has_properties
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarm_traits import UNRANKED, News
from flip.base.alarms import AlarmCode, Severity
from flip.base.raised_alarm import parse_code


class CatalogTests(SynchronousTestCase):
    def test_ranks_count_from_one_without_ties(self):
        for name in ("health_rank", "alert_rank"):
            ranks = [getattr(code.traits, name) for code in AlarmCode]
            declared = sorted(rank for rank in ranks if rank != UNRANKED)
            assert_that(declared, equal_to(list(range(1, len(declared) + 1))), name)

    def test_no_critical_code_declares_a_delay_that_alerts_would_ignore(self):
        critical = (code for code in AlarmCode if code.severity is Severity.CRITICAL)
        assert_that([code for code in critical if code.traits.news is not News.PROMPTLY], empty())

    def test_code_of_a_later_version_is_a_failure_of_its_node_and_prompt_news(self):
        assert_that(
            parse_code("unheard-of").traits,
            has_properties(
                category=None,
                news=News.PROMPTLY,
                is_cluster_wide=False,
                is_consequence=False,
                health_rank=UNRANKED,
                trouble_kind="alarm",
            ),
        )
