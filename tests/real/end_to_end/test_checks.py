"""Health checks, drain and verify with real processes and hooks."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, equal_to

from flip.cli.demo.scenario import ALL_ACTIVE
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import Cluster
from tests.support.quiet import quiet_nodes

ONE, TWO = "192.168.0.1", "192.168.0.2"
DEFAULT = {"flip": {ONE}, "flip1": {TWO}}
MOVED = {"flip": {ONE, TWO}, "flip1": set[str]()}


class CheckTests(DaemonTestCase):
    """Resources move because of hook results and operator commands."""

    def start_checked(self, **settings: Any) -> Cluster:
        """Start a cluster whose check tests a file per node, and whose verify tests the hook's
        file.
        """
        cluster = self.cluster(ping_timeout=3000)  # a slow node must not count as down
        root = cluster.root
        healthy = cluster.hook("healthy", f'test -e "{root}/$FLIP_NODE.healthy"')
        exists = f'test -e "{root}/$FLIP_NODE/holds/$1"'
        verify = cluster.hook("verify", f"{exists} || {{ echo $1 is gone; exit 1; }}")
        check = {"run": healthy, "interval": 200, "timeout": 2000, "rise": 2, "fall": 2}
        cluster.system.update(check=check, verify=verify, check_interval=300, **settings)
        for id in DEFAULT:
            self.service(cluster, id).touch()
        cluster.start()
        cluster.await_row(ALL_ACTIVE)
        return cluster

    def service(self, cluster: Cluster, id: str) -> Path:
        return cluster.root / f"{id}.healthy"

    def test_failed_check_moves_resources_until_it_recovers(self) -> None:
        cluster = self.start_checked()
        self.service(cluster, "flip1").unlink()
        cluster.await_settled(MOVED)
        status = cluster.status("flip1")
        assert status is not None
        assert_that(status["systems"]["ip"]["standing"], equal_to("unfit"))
        assert_that(status["systems"]["ip"]["check"]["reason"], contains_string("exit status 1"))
        shown = cluster.flip("status", "--socket", str(cluster.root / "flip1" / "control")).stdout
        assert_that(shown, contains_string("UNHEALTHY, NOT ELIGIBLE"))
        self.service(cluster, "flip1").touch()
        cluster.await_settled(DEFAULT)
        self.assert_one_owner(cluster)

    def test_drain_lasts_across_a_restart_until_undrain(self) -> None:
        cluster = self.start_checked()
        socket = str(cluster.root / "flip1" / "control")
        with quiet_nodes(cluster):
            assert_that(cluster.flip("drain", "--socket", socket).returncode, equal_to(0))
            cluster.await_settled(MOVED)
        cluster.kill("flip1")
        cluster.start("flip1")
        cluster.await_settled(MOVED)
        printed = cluster.flip("status", "--socket", socket, "--json").stdout
        assert_that(json.loads(printed)["systems"]["ip"]["standing"], equal_to("drained"))
        with quiet_nodes(cluster):
            assert_that(cluster.flip("undrain", "--socket", socket, "ip").returncode, equal_to(0))
            cluster.await_settled(DEFAULT)
        self.assert_one_owner(cluster)

    def test_verify_restores_a_missing_resource_and_logs_its_output(self) -> None:
        cluster = self.start_checked()
        (cluster.root / "flip1" / "holds" / TWO).unlink()
        cluster.await_settled(DEFAULT)
        cluster.await_log("flip1", f"ip: {TWO} is missing on this node; running the alive hook")
        assert_that(cluster.logged("flip1"), contains_string(f"last output: {TWO} is gone"))
        cluster.wait(lambda: self.alive_runs(cluster) >= 2, 10, "alive has run twice")

    def test_move_fails_back_and_waits_until_the_start_is_confirmed(self) -> None:
        cluster = self.cluster(ping_timeout=3000)
        broken = cluster.root / "broken"
        verify = cluster.hook("verify", f'test $FLIP_NODE != flip1 -o ! -e "{broken}"')
        cluster.system.update(verify=verify, check_interval=3_600_000)
        cluster.start()
        cluster.await_row(ALL_ACTIVE)
        socket = str(cluster.root / "flip" / "control")
        cluster.system.update(failback="manual")  # only now, so that no node waits after the start
        applied = cluster.flip("apply", str(cluster.write()), "--yes", "--socket", socket)
        assert_that(applied.returncode, equal_to(0), applied.stderr)
        cluster.kill("flip1")
        cluster.await_settled({"flip": {ONE, TWO}}, killed=["flip1"])
        broken.touch()
        cluster.start("flip1")
        move = ("move", ONE, "flip1", "--socket", socket)
        cluster.wait(lambda: "failback" in cluster.flip(*move, "--dry-run").stdout, 30, "a return")
        with ThreadPoolExecutor() as pool:
            moved = pool.submit(cluster.flip, *move)
            cluster.wait(lambda: "start-unconfirmed" in str(cluster.status("flip")), 30, "an alarm")
            self.assertFalse(moved.done())
            broken.unlink()
        assert_that(moved.result().returncode, equal_to(0))
        cluster.await_settled({"flip": {TWO}, "flip1": {ONE}})

    def alive_runs(self, cluster: Cluster) -> int:
        """Return how often flip1's `alive` has ended."""
        runs = [run for run in cluster.runs() if run.node == "flip1" and run.datum == TWO]
        return sum(run.event == "alive" for run in runs)
