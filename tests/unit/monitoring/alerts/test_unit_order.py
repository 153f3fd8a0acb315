"""flip's units stop before the host's resolver.

tests/labs/hosts/last_report.py shows the effect.
"""

from hamcrest import assert_that, has_item
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT

ETC = ROOT / "etc"


class UnitOrderTests(SynchronousTestCase):
    def test_nodes_are_ordered_after_name_resolution(self):
        for name in ("flip.service", "flip@.service"):
            assert_that((ETC / name).read_text().splitlines(), has_item("After=nss-lookup.target"))
