"""A virtual MAC in a real cluster, with a client that never learns a new MAC address."""

from __future__ import annotations

import signal

from hamcrest import assert_that, empty, equal_to

from tests.real.network.address_case import AddressTestCase
from tests.real.network.macvlans import NAME, macvlans
from tests.real.network.virtual_mac_lan import FIRST, SECOND, VirtualMacLan
from tests.support.marks import needs_quiet_cpu
from tests.support.required import require

MARKS = [needs_quiet_cpu]  # the shortest leases


class StaticNeighbourTests(AddressTestCase):
    """The MAC address moves with the VIPs."""

    def test_client_reaches_the_next_owner_after_a_stop_kill_or_crash(self) -> None:
        """The next start deletes the leftover macvlan."""
        require("ping", "setpriv")
        cluster = VirtualMacLan(kernel_lease=2000)
        cluster.__enter__()
        self.addCleanup(cluster.close)
        first = cluster.hosts[FIRST]
        cluster.await_served(FIRST)
        assert_that(macvlans(cluster.hosts[SECOND]), empty())

        cluster.nodes[FIRST].send(signal.SIGTERM)
        cluster.nodes[FIRST].wait(10)
        assert_that(macvlans(first), empty())
        cluster.await_served(SECOND)

        cluster.bring_back(FIRST)
        cluster.kill(FIRST)
        cluster.await_on(FIRST, set())
        assert_that(list(macvlans(first)), equal_to([NAME]))
        cluster.await_served(SECOND)

        cluster.bring_back(FIRST)
        cluster.lan.unplug(first)
        cluster.kill(FIRST)
        cluster.await_served(SECOND)
        cluster.await_on(FIRST, set())  # a macvlan that still has addresses is not a leftover
        cluster.start(FIRST)  # without a quorum, so it does not want the macvlan again
        cluster.wait(lambda: not macvlans(first), 30, "the leftover is deleted")
        self.assert_no_traceback(cluster)
