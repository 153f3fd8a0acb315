"""Routes and rules move with their VIPs, judged by the replies that remote clients get."""

from __future__ import annotations

import signal
from functools import partial

from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from tests.real.end_to_end.cluster import QUICK_GOSSIP
from tests.real.network.addresses import DATA, AddressLan
from tests.real.network.namespaces import unavailable
from tests.support.marks import needs_quiet_cpu
from tests.support.required import require

MARKS = [needs_quiet_cpu]  # the shortest leases

FOUR, SIX = "10.77.0.101", "fd77::101"  # flip1 is the default owner of both
FAR = {FOUR: "10.88.0.1", SIX: "fd88::1"}  # clients behind a router
KINDS = ("-4", "-6")
CONFIG = {
    "kernel_lease": 2000,
    "routes": [
        f"10.88.0.0/24 via 10.77.0.4 src {FOUR} table 101",
        f"default via fd77::4 src {SIX}",
    ],
    "rules": [f"from {FOUR} table 101"],
}


class RoutesLan(AddressLan):
    """The client's host is also the router."""

    def prepare(self) -> None:
        for far in FAR.values():
            self.client.run("ip", "addr", "add", far, "dev", "lo")

    def answers(self, ip: str) -> bool:
        """Return whether a VIP answers a client behind the router."""
        args = ("ping", "-c1", "-W1", "-I", FAR[ip], ip)
        return self.client.run(*args, check=False).returncode == 0

    def routes_and_rules(self, id: str) -> list[str]:
        """Return flip's routes and rules on a host."""
        run = self.hosts[id].run
        routes = [
            run("ip", kind, "route", "show", "table", "all", "proto", "241") for kind in KINDS
        ]
        rules = run("ip", "rule", "show").stdout.splitlines()
        lines = [line for listed in routes for line in listed.stdout.splitlines()]
        return [*lines, *(line for line in rules if "proto 241" in line)]


class RouteTests(SynchronousTestCase):
    """Clients that the hosts reach only through the VIPs' routes."""

    skip = unavailable()

    def setUp(self) -> None:
        require("ping")
        self.cluster = RoutesLan(config=CONFIG, **QUICK_GOSSIP)
        self.addCleanup(self.cluster.close)
        self.cluster.__enter__()

    def test_routes_follow_their_vips_and_are_restored_after_deletion(self) -> None:
        cluster = self.cluster
        self.await_answers()
        for kind in KINDS:
            args = ("ip", kind, "route", "flush", "table", "all", "proto", "241")
            cluster.hosts["flip1"].run(*args)
        cluster.hosts["flip1"].run("ip", "rule", "del", "table", "101")
        self.await_answers()
        cluster.kill("flip1")
        cluster.await_on("flip", set(DATA))
        self.await_answers()
        cluster.start("flip1")
        cluster.await_settled()
        self.await_answers()
        cluster.wait(
            lambda: not cluster.routes_and_rules("flip"), 10, "the old owner has no routes"
        )
        for id in IDS:
            self.assertNotIn(TRACEBACK, cluster.logged(id))

    def test_unconfigured_routes_are_removed_on_reload_and_after_a_crash(self) -> None:
        cluster, config = self.cluster, self.cluster.system["config"]
        self.await_count(3)
        del config["routes"]
        cluster.write()
        cluster.nodes["flip1"].send(signal.SIGHUP)
        self.await_count(1)
        cluster.kill("flip1")
        del config["rules"]
        cluster.write()
        cluster.nodes["flip"].send(signal.SIGHUP)
        cluster.wait(lambda: cluster.status("flip")["config"]["revision"] == 3, 20, "committed")
        self.await_count(1)
        # Without its revision it starts from the file, so only its state database names the rule.
        (cluster.root / "flip1" / "state" / "agreement.json").unlink()
        cluster.start("flip1")
        self.await_count(0)

    def await_count(self, count: int) -> None:
        """Wait until flip1 has `count` routes and rules."""
        listed = partial(self.cluster.routes_and_rules, "flip1")
        self.cluster.wait(lambda: len(listed()) == count, 20, lambda: f"{count}, not {listed()}")

    def await_answers(self) -> None:
        """Wait until all clients are answered."""
        for ip in FAR:
            found = partial(
                "{} answers; {}".format, ip, {id: self.cluster.routes_and_rules(id) for id in IDS}
            )
            self.cluster.wait(partial(self.cluster.answers, ip), 20, found)
