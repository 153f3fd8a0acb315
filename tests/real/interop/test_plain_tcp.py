"""Real nodes with a plain `tcp` check of real servers.

FLIP_TEST_TCP_SECONDS sets for how long each lasting state is watched.
"""

import os
import random
import time
from dataclasses import replace

from hamcrest import assert_that, empty, equal_to
from twisted.internet import reactor
from twisted.internet.defer import gatherResults
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from flip.errors import NoReaction
from flip.reconciler.checks.tcp import TcpProbe
from tests.real.end_to_end.release_case import ReleaseTestCase
from tests.real.interop.listeners import PROGRAMS, Listeners
from tests.support.marks import first_tier
from tests.support.waiting import SELDOM
from tests.unit.reconciler.checks.case import check

MARKS = [first_tier]

SECONDS = float(os.environ.get("FLIP_TEST_TCP_SECONDS", "5"))
SERVERS = ("flip", "flip1")


class PlainTcpTests(ReleaseTestCase):
    def setUp(self):
        self.listeners = Listeners(self)

    def begin(self, *names, old=()):
        self.nodes = self.cluster(ping_timeout=10_000)  # a slow node must not count as down
        checks = [{"name": name, "tcp": self.listeners.address(name)} for name in names]
        self.nodes.system.update(check=checks, all_unfit="release")
        if old:
            self.prepare(self.nodes)
            for id in IDS:
                self.start(id, old=id in old)
        else:
            self.nodes.start()
        self.nodes.await_row(ALL_ACTIVE)
        self.runs = self.nodes.runs()

    def failing(self, id):
        status = self.nodes.status(id)
        checks = status["systems"]["ip"]["checks"] if status else ()
        return {check["name"] for check in checks if not check["fit"]}

    def await_failing(self, *names):
        def reached():
            return all(self.failing(id) == {*names} for id in SERVERS)

        self.nodes.wait(reached, 20, f"exactly {names} fail", SELDOM)

    def assert_nothing_moved(self):
        assert_that(self.nodes.runs(), equal_to(self.runs))

    def test_each_server_passes_until_it_is_frozen(self):
        for program in PROGRAMS:
            self.listeners.start(program)
        self.begin(*PROGRAMS)
        time.sleep(SECONDS)
        lines = (line for id in IDS for line in self.nodes.logged(id).splitlines())
        assert_that([line for line in lines if "times in a row" in line], empty())
        for program in PROGRAMS:
            self.listeners.freeze(program)
        self.await_failing(*PROGRAMS)
        for program in PROGRAMS:
            self.listeners.thaw(program)
        self.await_failing()

    def test_node_of_the_last_release_reports_a_silent_service_too(self):
        self.listeners.start("redis")
        self.begin("redis", old=["flip1"])
        self.listeners.freeze("redis")
        self.await_failing("redis")
        time.sleep(SECONDS)
        self.assert_nothing_moved()

    def test_full_queue_of_a_backend_moves_nothing(self):
        """The proxy then cannot connect, and hangs up on each probe."""
        self.listeners.start("redis", backlog=16)
        self.listeners.start("haproxy", mode="tcp", backend="redis")
        self.begin("haproxy")
        self.listeners.freeze("redis")
        self.await_failing("haproxy")
        self.await_failing()
        time.sleep(SECONDS)
        self.assert_nothing_moved()

    def test_frozen_backend_of_a_tcp_proxy_moves_and_drops_nothing(self):
        """The probes soon exhaust the proxy's connections and its queue."""
        self.listeners.start("redis")
        self.listeners.start("haproxy", mode="tcp", backend="redis", maxconn=4)
        self.begin("haproxy")
        self.listeners.freeze("redis")
        self.await_failing("haproxy")
        time.sleep(SECONDS)
        self.listeners.thaw("redis")
        self.await_failing()
        self.nodes.await_row(ALL_ACTIVE)
        self.assert_nothing_moved()


class ProbeTests(TestCase):
    async def test_no_probe_takes_a_proxy_that_is_connecting_for_a_reaction(self):
        listeners = Listeners(self)
        listeners.start("redis")
        listeners.start("haproxy", mode="tcp", backend="redis", maxconn=200)
        listeners.freeze("redis")
        settings = replace(check("tcp", listeners.address("haproxy")), timeout=1.0)
        pauses = random.Random(1)
        probes = []
        for _ in range(100):
            probes.append(TcpProbe(reactor, settings).look().addErrback(lambda error: error.type))
            await deferLater(reactor, pauses.uniform(0.005, 0.04))
        assert_that({*await gatherResults(probes)}, equal_to({NoReaction}))
