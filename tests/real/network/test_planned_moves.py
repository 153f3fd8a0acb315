"""Real TCP connections over IPv4 and IPv6, while real nodes drain them."""

import signal
import time

from hamcrest import assert_that, empty

from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.address_case import AddressTestCase
from tests.real.network.draining_lan import ESTABLISHED, Clients, DrainingLan
from tests.real.network.lans import NEW, OLD
from tests.real.network.tcp_echo import FAILED
from tests.support.marks import first_tier
from tests.support.quiet import quiet_nodes
from tests.support.required import require

MARKS = [first_tier]

BEYOND_THE_TEST = {"connection_draining": 3_600_000}


class ConnectionDrainingTests(AddressTestCase):
    def test_connections_survive_a_drain_and_an_undrain_but_not_a_stop(self):
        require("nft")
        with DrainingLan(BEYOND_THE_TEST, **QUICK_GOSSIP) as lan:
            first = Clients(lan, OLD)
            with quiet_nodes(lan):
                lan.tell(OLD, "drain")
                first.await_outcome(["new"], NEW)
                second = Clients(lan, NEW)
                first.await_outcome(["busy"], OLD)
                lan.tell(OLD, "undrain")
                first.await_outcome(["new"], OLD)
                first.await_outcome(["busy"], OLD)
                second.await_outcome(["busy"], NEW)
            assert_that(second.breaks(), empty())
            self.assert_stop_resets(lan, NEW, second)  # which is draining
            lan.wait(lambda: not lan.traces(OLD), 3, "forwarding ends")
            assert_that(first.breaks(), empty())
            self.assert_stop_resets(lan, OLD, first)  # which owns the VIPs
            self.assert_no_traceback(lan)

    def assert_stop_resets(self, lan, id, clients):
        stopped = time.monotonic()
        lan.nodes[id].send(signal.SIGTERM)
        clients.await_outcome(ESTABLISHED, FAILED, since=stopped)
        lan.nodes[id].wait(5)
        assert_that(lan.traces(id), empty())
