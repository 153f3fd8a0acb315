"""An exclusive system on a partitioned LAN has at most one owner, by the hooks' own clock."""

from __future__ import annotations

import signal
import sys

from hamcrest import assert_that, empty, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from tests.real.end_to_end.exclusive import format_measurements, now, overlaps
from tests.real.network.lans import ExclusiveLan
from tests.real.network.namespaces import unavailable
from tests.support.marks import first_tier

MARKS = [first_tier]  # guarantees


class PartitionTests(SynchronousTestCase):
    """The owner of a data point is isolated from its peers."""

    skip = unavailable()

    def setUp(self) -> None:
        self.cluster = ExclusiveLan()
        self.addCleanup(self.cluster.close)
        self.cluster.__enter__()
        self.cluster.await_default_placement()

    def check_partition(self, *, stopped: bool) -> None:
        """Isolate flip1, heal the partition, and check that ownership never overlapped.

        :param stopped: also stop its daemon, so that the guard has to act.
        """
        cluster = self.cluster
        datum, at = cluster.held_by("flip1"), now()
        host = cluster.hosts["flip1"]
        cluster.lan.split([host])
        if stopped:
            cluster.nodes["flip1"].send(signal.SIGSTOP)
        cluster.await_served(without="flip1")
        released = cluster.seconds_until(at, node="flip1", event="down", datum=datum, phase="end")
        taken = cluster.seconds_until(at, node=None, event="alive", datum=datum, phase="begin")
        cluster.lan.split([host], False)
        if stopped:
            cluster.nodes["flip1"].send(signal.SIGCONT)
        cluster.await_default_placement()
        values = {
            "released": released,
            "taken": taken,
            "gap": taken - released,
            "lease": cluster.lease,
        }
        print(self.id().rsplit(".", 1)[-1], format_measurements(**values), file=sys.__stdout__)
        assert_that(released, less_than(taken))
        assert_that(overlaps(cluster.spans()), empty())
        for id in IDS:
            self.assertNotIn(TRACEBACK, cluster.logged(id))

    def test_isolated_owner_releases_before_the_majority_takes_over(self) -> None:
        self.check_partition(stopped=False)

    def test_guard_releases_for_an_isolated_and_stopped_daemon(self) -> None:
        self.check_partition(stopped=True)

    def test_all_nodes_release_without_quorum_and_serve_after_healing(self) -> None:
        cluster = self.cluster
        at = now()
        hosts = list(cluster.hosts.values())
        cluster.lan.isolate(hosts)
        cluster.wait(lambda: not any(cluster.holders().values()), 10, "all nodes release")
        took = (now() - at) / 1e9
        cluster.lan.isolate(hosts, False)
        healed = now()
        cluster.await_default_placement()
        print(
            self.id().rsplit(".", 1)[-1],
            format_measurements(
                released=took, served_again=(now() - healed) / 1e9, lease=cluster.lease
            ),
            file=sys.__stdout__,
        )
        assert_that(overlaps(cluster.spans()), empty())
