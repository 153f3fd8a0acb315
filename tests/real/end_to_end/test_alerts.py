"""The alerts of etc/prometheus during real failovers and handovers, with a real Prometheus."""

from __future__ import annotations

from signal import SIGTERM

from hamcrest import assert_that, empty, equal_to

from flip.cli.demo.scenario import ALL_ACTIVE, DATA, IDS
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import LOOPBACK
from tests.real.end_to_end.prometheus import PROGRAM, Prometheus
from tests.support.ports import free_ports
from tests.support.required import require


class AlertTests(DaemonTestCase):
    """Three nodes, and an operator who sees only alerts."""

    def setUp(self) -> None:
        require(PROGRAM)
        self.nodes = self.cluster()
        self.ports = dict(zip(IDS, free_ports(LOOPBACK, len(IDS)), strict=True))

    def start_monitored(self, pending: str | None = None) -> Prometheus:
        """Start Prometheus and all nodes, and wait until no alert is pending."""
        prometheus = Prometheus(self.nodes, self.ports.values(), pending)
        for id in IDS:
            self.start(id)
        prometheus.await_start()
        self.nodes.await_row(ALL_ACTIVE)
        self.await_only(prometheus)
        return prometheus

    def start(self, id: str) -> None:
        """Start a node with an HTTP listener."""
        http = {"listen": f"{LOOPBACK}:{self.ports[id]}"}
        self.nodes.start(id, path=self.nodes.write(f"{id}.json", http=http))

    def await_alerts(self, prometheus: Prometheus, *names: str) -> None:
        """Wait until at least these alerts fire."""
        self.nodes.wait(
            lambda: prometheus.firing() >= {*names}, 20, lambda: f"{names}: {prometheus.firing()}"
        )

    def await_only(self, prometheus: Prometheus, *names: str) -> None:
        """Wait until exactly these alerts are pending or firing."""
        found: set[str] = set()

        def matches() -> bool:
            found.clear()
            found.update(prometheus.pending_or_firing() - {"FlipSlow"})  # a busy machine causes it
            return found == {*names}

        self.nodes.wait(matches, 10, lambda: f"only {names}: {found}")

    def revisions(self) -> list[int]:
        """Return the active revision of each node."""
        statuses = [self.nodes.status(id) for id in IDS]
        return [status["config"]["revision"] if status else -1 for status in statuses]

    def command(self, *args: str, file: str = "flip1.json") -> None:
        """Run a command on flip1; it must succeed."""
        path = str(self.nodes.root / file)
        done = self.nodes.flip(*args, "-c", path, "--id", "flip1")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))

    def test_node_failures_and_a_failing_hook_fire_alerts(self) -> None:
        """Here an alert fires after one second instead of minutes."""
        prometheus = self.start_monitored(pending="1s")
        self.nodes.hook("ip_up", "exit 1")
        self.nodes.kill("flip1")
        seen = ("FlipDataUnserved", "FlipGone", "FlipMemberDown")
        self.await_alerts(prometheus, *seen)
        self.nodes.kill("flip2")
        self.await_alerts(prometheus, *seen, "FlipNoQuorum")
        self.nodes.kill("flip")
        self.await_alerts(prometheus, "FlipClusterGone")

    def test_service_that_fails_everywhere_fires_an_alert(self) -> None:
        broken = self.nodes.root / "broken"
        self.nodes.system["check"] = {"run": ["test", "!", "-e", str(broken)], "timeout": 5000}
        prometheus = self.start_monitored(pending="1s")
        broken.touch()
        self.await_alerts(prometheus, "FlipServiceDown")
        self.nodes.wait(lambda: not prometheus.query("flip_owner == 1"), 20, "no owner serves")

    def test_planned_operations_fire_no_alert(self) -> None:
        """The rules are unmodified. No step leaves an alert pending, except a stopped node."""
        prometheus = self.start_monitored()
        self.command("drain")
        self.nodes.wait(lambda: self.nodes.workspace.files("flip") == {*DATA}, 10, "flip has all")
        self.await_only(prometheus)
        self.nodes.nodes["flip1"].send(SIGTERM)
        self.nodes.nodes["flip1"].wait(10)
        self.await_only(prometheus, "FlipGone", "FlipAtRisk")
        self.start("flip1")
        self.nodes.wait(lambda: self.nodes.status("flip1"), 10, "flip1 answers")
        self.command("undrain")
        self.nodes.await_row(ALL_ACTIVE)
        self.nodes.system["data"].append("192.168.0.3")
        self.nodes.write("changed.json")
        self.command("apply", "--yes", file="changed.json")
        self.nodes.wait(lambda: self.revisions() == [2, 2, 2], 10, "all run revision 2")
        self.await_only(prometheus)
        assert_that(prometheus.fired(), empty())
