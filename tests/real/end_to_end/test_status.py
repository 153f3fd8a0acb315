"""`flip status` and `flip health` with real processes, while nodes die."""

from __future__ import annotations

from signal import SIGSTOP

from hamcrest import assert_that, contains_string, equal_to, starts_with

from flip.base.alarms import Severity
from flip.cli.demo.scenario import ALL_ACTIVE
from flip.control.socket_discovery import VARIABLE
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import Cluster
from tests.unit.cli.statuses import worst_severity


class LostQuorumTests(DaemonTestCase):
    """Two of three nodes are killed, and an operator inspects the third."""

    def test_survivor_reports_lost_quorum_the_remedy_and_unreachable_peers(self) -> None:
        cluster = self.cluster()
        environ = {VARIABLE: str(cluster.root / "run")}
        cluster.start(environ=environ)
        cluster.await_row(ALL_ACTIVE)

        several = cluster.flip("health", environ=environ)
        assert_that(several.returncode, equal_to(3))
        assert_that(several.stdout, contains_string("--id flip2"))
        self.await_severity(cluster, "flip2", Severity.OK)
        healthy = cluster.flip("health", "--id", "flip2", environ=environ)
        assert_that(healthy.stdout, starts_with("FLIP OK - healthy: 3 of 3 nodes online"))
        # Silence both at once: while flip2 still responds, flip would vote against flip1.
        for id in ("flip1", "flip2"):
            cluster.nodes[id].send(SIGSTOP)
        cluster.kill("flip1")
        cluster.kill("flip2")
        self.await_severity(cluster, "flip", Severity.CRITICAL)
        # Only one node is left, so the command finds it without --id.
        health = cluster.flip("health", environ=environ)
        assert_that(health.returncode, equal_to(2))
        assert_that(health.stdout, starts_with("FLIP CRITICAL - no quorum: 1 of 3 nodes"))
        status_result = cluster.flip("status", environ=environ)
        assert_that(status_result.returncode, equal_to(0))
        text = " ".join(status_result.stdout.split())
        assert_that(text, starts_with("ALARM no quorum: 1 of 3 nodes reachable"))
        assert_that(" ".join(text.split()), contains_string("flip confirm-down flip1 flip2"))
        for id in ("flip1", "flip2"):
            (line,) = (
                line for line in status_result.stdout.splitlines() if line.startswith(f"{id} ")
            )
            assert_that(line, contains_string("UNREACHABLE"))
        located = cluster.flip("status", "192.168.0.2", environ=environ).stdout
        assert_that(located, contains_string("is on flip1 (UNREACHABLE)"))

    def await_severity(self, cluster: Cluster, id: str, expected: Severity) -> None:
        """Wait until a node reports this severity."""

        def reached() -> bool:
            status = cluster.status(id)
            return status is not None and worst_severity(status) is expected

        cluster.wait(reached, 20, f"{id} reports {expected.name}")
