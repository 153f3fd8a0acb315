"""The alerts of etc/prometheus in real failovers and moves, judged by a real Prometheus."""

from __future__ import annotations

from signal import SIGTERM

from hamcrest import assert_that, empty, equal_to

from flip.demo.scenario import ALL_ACTIVE, DATA, IDS
from tests.end_to_end.case import DaemonTestCase
from tests.end_to_end.processes import LOOPBACK
from tests.end_to_end.prometheus import PROGRAM, Prometheus
from tests.ports import free_ports
from tests.required import require

PATIENT = {"gossip_interval": 300, "ping_timeout": 1500}  # milliseconds; also on a busy machine


class AlertTests(DaemonTestCase):
    """Three nodes, and what somebody is told who looks at nothing but alerts."""

    def setUp(self) -> None:
        require(PROGRAM)
        self.nodes = self.cluster(**PATIENT)
        self.ports = dict(zip(IDS, free_ports(LOOPBACK, len(IDS)), strict=True))

    def watched(self, lasting: str | None = None) -> Prometheus:
        """All nodes serve, and Prometheus finds nothing wrong; `lasting` as it wants it."""
        prometheus = Prometheus(self.nodes, self.ports.values(), lasting)
        for id in IDS:
            self.start(id)
        prometheus.await_start()
        self.nodes.await_row(ALL_ACTIVE)
        self.await_calm(prometheus)
        return prometheus

    def start(self, id: str) -> None:
        """Start a node that Prometheus can ask."""
        http = {"listen": f"{LOOPBACK}:{self.ports[id]}"}
        self.nodes.start(id, path=self.nodes.write(f"{id}.json", http=http))

    def await_alerts(self, prometheus: Prometheus, *names: str) -> None:
        """Wait until there are these, and perhaps others."""
        self.nodes.wait(
            lambda: prometheus.firing() >= {*names}, 20, lambda: f"{names}: {prometheus.firing()}"
        )

    def await_calm(self, prometheus: Prometheus, *names: str) -> None:
        """Wait until nothing but these would become alerts if all stayed as it is."""
        found: set[str] = set()

        def fits() -> bool:
            found.clear()
            found.update(prometheus.holding() - {"FlipSlow"})  # a busy machine is that
            return found == {*names}

        self.nodes.wait(fits, 10, lambda: f"only {names}: {found}")

    def revisions(self) -> list[int]:
        """By which configuration each node goes."""
        statuses = [self.nodes.status(id) for id in IDS]
        return [status["config"]["revision"] if status else -1 for status in statuses]

    def command(self, *words: str, file: str = "flip1.json") -> None:
        """Have flip1 do something."""
        path = str(self.nodes.root / file)
        done = self.nodes.flip(*words, "-c", path, "--id", "flip1")
        assert_that((done.returncode, done.stderr), equal_to((0, "")))

    def test_failover(self) -> None:
        """The servers die, one after the other, and a hook fails: somebody has to come.

        Here an alert comes when something has lasted for a second, not for minutes.
        """
        prometheus = self.watched(lasting="1s")
        self.nodes.hook("ip_up", "exit 1")
        self.nodes.kill("flip1")
        seen = ("FlipDataUnserved", "FlipGone", "FlipMemberDown")
        self.await_alerts(prometheus, *seen)
        self.nodes.kill("flip2")
        self.await_alerts(prometheus, *seen, "FlipNoQuorum")
        self.nodes.kill("flip")
        self.await_alerts(prometheus, "FlipClusterGone")

    def test_planned(self) -> None:
        """Nobody is called for what somebody does on purpose, with the rules as they are.

        Nor would anybody be if each step were the last one; but for a server that stays away.
        """
        prometheus = self.watched()
        self.command("drain")
        self.nodes.wait(lambda: self.nodes.workplace.files("flip") == {*DATA}, 10, "flip has all")
        self.await_calm(prometheus)
        self.nodes.nodes["flip1"].send(SIGTERM)
        self.nodes.nodes["flip1"].wait(10)
        self.await_calm(prometheus, "FlipGone", "FlipAtRisk")
        self.start("flip1")
        self.nodes.wait(lambda: self.nodes.status("flip1"), 10, "flip1 answers")
        self.command("undrain")
        self.nodes.await_row(ALL_ACTIVE)
        self.nodes.system["data"].append("192.168.0.3")
        self.nodes.write("changed.json")
        self.command("apply", "--yes", file="changed.json")
        self.nodes.wait(lambda: self.revisions() == [2, 2, 2], 10, "all go by the new file")
        self.await_calm(prometheus)
        assert_that(prometheus.fired(), empty())
