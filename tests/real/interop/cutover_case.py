"""The base class of tests of a cutover from real keepalived."""

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.labs.hosts.cluster import report
from tests.real.interop.cutover_lab import CONNECTIONS, VIP, Clients, ended
from tests.real.network.namespaces import unavailable
from tests.support.required import require


class CutoverCase(SynchronousTestCase):
    skip = unavailable()

    def setUp(self):
        require("keepalived", "haproxy", "nft")

    def assert_undisturbed(self, clients):
        lost = clients.stop()
        report(f"{clients.pings}, {lost[1]} of {CONNECTIONS} connections broken")
        assert_that(lost, equal_to((0, 0)))

    def there_and_back(self, lab, addresses=(VIP,)):
        """Switch to flip and back; the clients notice nothing, and nothing is left behind."""
        before, clients = [*map(lab.network, lab.hosts)], Clients(lab, addresses)
        lab.cut_over("--from")
        assert_that(ended(lab.flip("a", "health"))[1], contains_string("FLIP OK"))
        lab.cut_over("--to")
        self.assert_undisturbed(clients)
        assert_that([*map(lab.network, lab.hosts)], equal_to(before))
