"""Daemons of the last release keep serving VIPs while pip installs this version under them."""

from hamcrest import assert_that, contains_string, empty

from tests.real.end_to_end.installation import drain_fail_over_and_stop
from tests.real.end_to_end.releases import LAST_RELEASE, installed_release
from tests.real.network.address_case import AddressTestCase
from tests.real.network.installed import InstalledLan
from tests.support.checkout import ROOT
from tests.support.marks import first_tier

MARKS = [first_tier]


class ReplacedFilesTests(AddressTestCase):
    def test_nodes_drain_fail_over_and_stop(self):
        with InstalledLan(installed_release(LAST_RELEASE)) as cluster:
            cluster.installation.replace(ROOT)
            drain_fail_over_and_stop(cluster)
            assert_that(cluster.installation.late_imports(), empty())
            assert_that(cluster.logged("flip"), contains_string("connection draining ended"))
            self.assert_no_traceback(cluster)
