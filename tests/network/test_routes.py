"""Routes and rules that move with their addresses, by whom packets reach."""

from __future__ import annotations

import signal
from functools import partial

from twisted.trial.unittest import SynchronousTestCase

from flip.demo.scenario import IDS
from flip.demo.workspace import TRACEBACK
from tests.network.addresses import DATA, STEADY, AddressLan
from tests.network.namespaces import unavailable
from tests.required import require

FOUR, SIX = "10.77.0.101", "fd77::101"  # both are flip1's, by the plan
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
    """The host of the client is the router, too."""

    def prepare(self) -> None:
        for far in FAR.values():
            self.client.run("ip", "addr", "add", far, "dev", "lo")

    def answers(self, ip: str) -> bool:
        """Whether an address answers who is behind the router."""
        words = ("ping", "-c1", "-W1", "-I", FAR[ip], ip)
        return self.client.run(*words, check=False).returncode == 0

    def companions(self, id: str) -> list[str]:
        """The routes and rules of flip's on a host."""
        run = self.hosts[id].run
        routes = [
            run("ip", kind, "route", "show", "table", "all", "proto", "241") for kind in KINDS
        ]
        rules = run("ip", "rule", "show").stdout.splitlines()
        lines = [line for listed in routes for line in listed.stdout.splitlines()]
        return [*lines, *(line for line in rules if "proto 241" in line)]


class RouteTests(SynchronousTestCase):
    """Clients to which no host has a way, but for the routes of its addresses."""

    skip = unavailable()

    def setUp(self) -> None:
        require("ping")
        self.cluster = RoutesLan(config=CONFIG, **STEADY)
        self.addCleanup(self.cluster.close)
        self.cluster.__enter__()

    def test_moves(self) -> None:
        """They are answered wherever the addresses are, also after somebody removed the way."""
        cluster = self.cluster
        self.await_answers()
        for kind in KINDS:
            words = ("ip", kind, "route", "flush", "table", "all", "proto", "241")
            cluster.hosts["flip1"].run(*words)
        cluster.hosts["flip1"].run("ip", "rule", "del", "table", "101")
        self.await_answers()
        cluster.kill("flip1")
        cluster.await_on("flip", set(DATA))
        self.await_answers()
        cluster.start("flip1")
        cluster.await_all()
        self.await_answers()
        cluster.wait(lambda: not cluster.companions("flip"), 10, "what has moved is gone")
        for id in IDS:
            self.assertNotIn(TRACEBACK, cluster.logged(id))

    def test_configured_no_more(self) -> None:
        """What another configuration lacks is gone: with a reload, and after a crash."""
        cluster, config = self.cluster, self.cluster.system["config"]
        self.await_companions(3)
        del config["routes"]
        cluster.write()
        cluster.nodes["flip1"].send(signal.SIGHUP)
        self.await_companions(1)
        cluster.kill("flip1")
        del config["rules"]
        cluster.write()
        cluster.nodes["flip"].send(signal.SIGHUP)
        cluster.wait(lambda: cluster.status("flip")["config"]["revision"] == 3, 20, "committed")
        self.await_companions(1)
        # Without its revision it starts from the file, so only its journal names the rule.
        (cluster.root / "flip1" / "state" / "agreement.json").unlink()
        cluster.start("flip1")
        self.await_companions(0)

    def await_companions(self, count: int) -> None:
        """Wait until flip1 has so many routes and rules."""
        there = partial(self.cluster.companions, "flip1")
        self.cluster.wait(lambda: len(there()) == count, 20, lambda: f"{count}, not {there()}")

    def await_answers(self) -> None:
        """Wait until all clients are answered."""
        for ip in FAR:
            found = partial(
                "{} answers; {}".format, ip, {id: self.cluster.companions(id) for id in IDS}
            )
            self.cluster.wait(partial(self.cluster.answers, ip), 20, found)
