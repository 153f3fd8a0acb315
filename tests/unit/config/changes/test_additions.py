"""The places at which a file uses a setting that the last release cannot read."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.changes import additions

FILE = {"systems": {"a": {"type": "shard", "check": [{}, {"fall": 2}]}, "b": {"type": "failover"}}}


class PlaceTests(SynchronousTestCase):
    def test_paths_match_names_values_and_the_items_of_lists(self):
        for addition, places in (
            ("systems", [("systems",)]),
            ("alert.proxy", []),
            ("systems.*.type", [("systems", "a", "type"), ("systems", "b", "type")]),
            ("systems.*.type.failover", [("systems", "b", "type")]),
            ("systems.*.check.fall", [("systems", "a", "check", 1, "fall")]),
        ):
            self.patch(additions, "ADDITIONS", (addition,))
            assert_that([*additions.additions_in(FILE)], equal_to(places), addition)
