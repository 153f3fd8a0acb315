"""Real nodes reload their configuration."""

from __future__ import annotations

import signal
import time

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from tests.real.end_to_end.case import LONG_TIMEOUT, DaemonTestCase
from tests.real.end_to_end.cluster import Cluster
from tests.real.end_to_end.exclusive import CLOCK, ExclusiveCluster, overlaps
from tests.support.quiet import quiet_nodes

THREE = "192.168.0.3"


class ReloadTests(DaemonTestCase):
    """`flip reload` and SIGHUP on three nodes."""

    def reload(self, cluster: Cluster) -> None:
        """Write the file, and reload all nodes."""
        path = cluster.write()
        for id in IDS:
            done = cluster.flip("reload", "-c", str(path), "--id", id)
            assert_that((done.returncode, done.stderr), equal_to((0, "")))

    def test_adding_and_removing_a_data_point_releases_no_other(self) -> None:
        cluster = self.start_cluster(ping_timeout=LONG_TIMEOUT)
        pids = {id: cluster.nodes[id].pid for id in IDS}
        before = len(cluster.runs())
        cluster.system["data"].append(THREE)
        with quiet_nodes(cluster):
            self.reload(cluster)
            cluster.wait(
                lambda: any(run.datum == THREE and run.event == "alive" for run in cluster.runs()),
                5,
                "the new one is served",
            )
            assert_that(self.released(cluster, before) - {THREE}, empty())
            cluster.system["data"].remove(THREE)
            self.reload(cluster)
            cluster.await_row(ALL_ACTIVE)
        assert_that(self.released(cluster, before) - {THREE}, empty())
        assert_that({id: cluster.nodes[id].pid for id in IDS}, equal_to(pids))
        self.assert_one_owner(cluster)

    def released(self, cluster: Cluster, since: int) -> set[str]:
        """Return the data points for which `down` ran; `alive` may repeat after a stall."""
        return {run.datum for run in cluster.runs()[since:] if run.event == "down"}

    def test_sighup_logs_an_invalid_file_and_applies_a_valid_one(self) -> None:
        cluster = self.start_cluster()
        cluster.write(ping_timeout="soon")
        cluster.nodes["flip1"].send(signal.SIGHUP)
        cluster.await_log("flip1", "reload failed")
        cluster.await_log("flip1", "ping_timeout: expected")
        cluster.write(ping_timeout=1600)
        cluster.nodes["flip1"].send(signal.SIGHUP)
        cluster.await_log("flip1", "configuration changed: ping_timeout: 1500 -> 1600")
        cluster.await_row(ALL_ACTIVE)

    def test_system_has_one_owner_while_it_is_exclusive(self) -> None:
        """Before and after that period, a busy machine may cause two owners."""
        cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        cluster.system.update(exclusive=False)
        cluster.start()
        cluster.await_default_placement()
        times = []  # for each change: when the guards had switched, and when all was served again
        for version, exclusive in ((1, True), (2, False)):
            cluster.configuration["config_version"] = version
            cluster.system.update(exclusive=exclusive)
            self.reload(cluster)
            cluster.wait(
                lambda wanted=exclusive: self.guarded(cluster) == wanted,
                20,
                f"guarded: {exclusive}",
            )
            times.append(time.clock_gettime_ns(CLOCK))
            cluster.await_default_placement()
            times.append(time.clock_gettime_ns(CLOCK))
        began, ended = times[:2]
        spans = [
            span._replace(began=max(span.began, began), ended=min(span.ended, ended))
            for span in cluster.spans()
        ]
        assert_that(overlaps(spans), empty())

    def guarded(self, cluster: Cluster) -> bool:
        """Return whether every node's guard is armed."""
        statuses = [cluster.status(id) for id in IDS]
        guards = [status["guard"] for status in statuses if status is not None]
        return all(guard is not None and guard["armed"] for guard in guards)

    def test_bind_can_change_but_not_to_a_foreign_address(self) -> None:
        cluster = self.start_cluster()
        path = cluster.write(bind="192.0.2.1")
        refused = cluster.flip("reload", "-c", str(path), "--id", "flip2")
        assert_that(refused.returncode, equal_to(1))
        assert_that(refused.stderr, contains_string("192.0.2.1"))
        cluster.write(bind="0.0.0.0")
        done = cluster.flip("reload", "-c", str(path), "--id", "flip2")
        assert_that(done.returncode, equal_to(0))
        cluster.await_row(ALL_ACTIVE)
