"""`flip status` and `flip health` with real processes, while nodes die."""

from __future__ import annotations

from signal import SIGSTOP

from hamcrest import assert_that, contains_string, equal_to, starts_with

from flip.control.socket_discovery import VARIABLE
from flip.demo.scenario import ALL_ACTIVE, IDS
from flip.monitoring.problems import Severity, severity, troubles
from tests.end_to_end.case import DaemonTestCase
from tests.end_to_end.processes import Cluster


class LostQuorumTests(DaemonTestCase):
    """Two of three nodes are killed, and somebody looks at the third."""

    def test_survivor(self) -> None:
        """It says what is wrong and what to do, and shows nobody alive that it does not reach."""
        cluster = self.cluster()
        path = cluster.write()
        here = {VARIABLE: str(cluster.root / "run")}
        for id in IDS:
            words = cluster.command(id, path)
            log = cluster.workplace.log(id)
            cluster.nodes[id] = cluster.spawn(words, log=log, environ=here)
        cluster.await_row(ALL_ACTIVE)

        several = cluster.flip("health", environ=here)
        assert_that(several.returncode, equal_to(3))
        assert_that(several.stdout, contains_string("--id flip2"))
        self.await_severity(cluster, "flip2", Severity.OK)
        well = cluster.flip("health", "--id", "flip2", environ=here)
        assert_that(well.stdout, starts_with("FLIP OK - healthy: 3 of 3 nodes online"))
        # Silence both at once: while flip2 still responds, flip would vote against flip1.
        for id in ("flip1", "flip2"):
            cluster.nodes[id].send(SIGSTOP)
        cluster.kill("flip1")
        cluster.kill("flip2")
        self.await_severity(cluster, "flip", Severity.CRITICAL)
        # Now there is only one, which is found without a name.
        health = cluster.flip("health", environ=here)
        assert_that(health.returncode, equal_to(2))
        assert_that(health.stdout, starts_with("FLIP CRITICAL - no quorum: 1 of 3 nodes"))
        told = cluster.flip("status", environ=here)
        assert_that(told.returncode, equal_to(0))
        text = " ".join(told.stdout.split())
        assert_that(text, starts_with("ALARM no quorum: 1 of 3 nodes reachable"))
        assert_that(" ".join(text.split()), contains_string("flip confirm-down flip1 flip2"))
        for id in ("flip1", "flip2"):
            (line,) = (line for line in told.stdout.splitlines() if line.startswith(f"{id} "))
            assert_that(line, contains_string("UNREACHABLE"))
        whose = cluster.flip("status", "192.168.0.2", environ=here).stdout
        assert_that(whose, contains_string("is on flip1 (UNREACHABLE)"))

    def await_severity(self, cluster: Cluster, id: str, expected: Severity) -> None:
        """Wait until a node finds the cluster so well, or so bad."""

        def reached() -> bool:
            status = cluster.status(id)
            return status is not None and severity(troubles(status)) is expected

        cluster.wait(reached, 20, f"{id} says {expected.name}")
