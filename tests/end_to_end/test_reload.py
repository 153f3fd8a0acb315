"""Real nodes that take another file while they run."""

from __future__ import annotations

import signal
import time

from hamcrest import assert_that, contains_string, empty, equal_to

from flip.demo.scenario import ALL_ACTIVE, IDS
from tests.end_to_end.case import UNNOTICED, DaemonTestCase
from tests.end_to_end.exclusive import CLOCK, ExclusiveCluster, overlaps
from tests.end_to_end.processes import Cluster

THREE = "192.168.0.3"


class ReloadTests(DaemonTestCase):
    """What `flip reload` and SIGHUP do to three nodes."""

    def reload(self, cluster: Cluster) -> None:
        """Write the file, and have all nodes take it."""
        path = cluster.write()
        for id in IDS:
            done = cluster.flip("reload", "-c", str(path), "--id", id)
            assert_that((done.returncode, done.stderr), equal_to((0, "")))

    def test_data(self) -> None:
        """A data point more: it is served, and no other one is let go of."""
        cluster = self.story(ping_timeout=UNNOTICED)
        pids = {id: cluster.nodes[id].pid for id in IDS}
        before = len(cluster.runs())
        cluster.system["data"].append(THREE)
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
        """For what `down` ran. (A node that stood still runs `alive` again for what it has.)"""
        return {run.datum for run in cluster.runs()[since:] if run.event == "down"}

    def test_hangup(self) -> None:
        """SIGHUP does the same; what is wrong with the file is in the log, and changes nothing."""
        cluster = self.story()
        cluster.write(ping_timeout="soon")
        cluster.nodes["flip1"].send(signal.SIGHUP)
        cluster.await_log("flip1", "reload failed; keeping the old configuration")
        cluster.await_log("flip1", "ping_timeout: expected a number of milliseconds")
        cluster.write(ping_timeout=350)
        cluster.nodes["flip1"].send(signal.SIGHUP)
        cluster.await_log("flip1", "configuration changed: ping_timeout: changed")
        cluster.await_row(ALL_ACTIVE)

    def test_exclusive(self) -> None:
        """A system becomes exclusive, and ordinary again: it never has two owners in between.

        Before and afterwards a busy machine is reason enough for that.
        """
        cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        cluster.system.update(exclusive=False)
        cluster.start()
        cluster.await_home()
        times = []  # when each had let go of what it had before, and until when all went by a file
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
            cluster.await_home()
            times.append(time.clock_gettime_ns(CLOCK))
        began, ended = times[:2]
        spans = [
            span._replace(began=max(span.began, began), ended=min(span.ended, ended))
            for span in cluster.spans()
        ]
        assert_that(overlaps(spans), empty())

    def guarded(self, cluster: Cluster) -> bool:
        """Whether the guard of each node watches over something."""
        statuses = [cluster.status(id) for id in IDS]
        guards = [status["guard"] for status in statuses if status is not None]
        return all(guard is not None and guard["armed"] for guard in guards)

    def test_address(self) -> None:
        """A node can listen elsewhere; what cannot be bound is refused, and changes nothing."""
        cluster = self.story()
        path = cluster.write(bind="192.0.2.1")
        refused = cluster.flip("reload", "-c", str(path), "--id", "flip2")
        assert_that(refused.returncode, equal_to(1))
        assert_that(refused.stderr, contains_string("192.0.2.1"))
        cluster.write(bind="0.0.0.0")
        done = cluster.flip("reload", "-c", str(path), "--id", "flip2")
        assert_that(done.returncode, equal_to(0))
        cluster.await_row(ALL_ACTIVE)
