"""HAProxy is at `maxconn` on whichever node has the VIP, and so does not answer its check."""

import signal
import sys

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.frozen_service import IDLE
from flip.reconciler.checks.freezes import PERIOD
from tests.real.network import sessions
from tests.real.network.lan import DEFAULT_VIP, LanCluster
from tests.real.network.namespaces import unavailable
from tests.support.required import require
from tests.support.waiting import SELDOM

VIP = DEFAULT_VIP["flip1"]
OWNER, STANDBY = "flip1", "flip"
MAXCONN = 20
HAPROXY = """
global
    maxconn {maxconn}
defaults
    timeout connect 5s
    timeout client 1h
    timeout server 1h
listen application
    bind :{proxy_port}
    server echo {server}:{server_port}
frontend health
    mode http
    bind 127.0.0.1:8404
    monitor-uri /health
"""


class ProxyCluster(LanCluster):
    """One VIP, and a proxy on each of its two servers."""

    def __init__(self):
        super().__init__(ping_timeout=5000)  # a slow node is not down
        del self.system["alive"], self.system["down"]
        check = {"http": "http://127.0.0.1:8404/health"}
        self.system.update(provider="address", type="failover", data=[VIP], check=check)

    def boot(self):
        path = self.root / "haproxy.cfg"
        ports = {"proxy_port": sessions.PROXY_PORT, "server_port": sessions.SERVER_PORT}
        path.write_text(HAPROXY.format(maxconn=MAXCONN, server=self.client.address, **ports))
        for id in (OWNER, STANDBY):
            self.services[id] = self.hosts[id].popen("haproxy", "-db", "-f", str(path))
        self.start()
        self.await_settled({OWNER: {VIP}, STANDBY: set()})

    def problems(self, id):
        status = self.status(id)
        return [trouble["code"] for trouble in status["troubles"]] if status else None

    def seconds_failing(self, id):
        check = self.status(id)["systems"]["ip"]["check"]
        return 0.0 if check["fit"] else check["for"]


class FullProxyTests(SynchronousTestCase):
    skip = unavailable()

    def test_vip_stays_on_a_full_proxy_but_not_on_a_frozen_one(self):
        require("haproxy")
        cluster = ProxyCluster()
        self.addCleanup(cluster.close)
        cluster.__enter__()
        arguments = cluster.client.address, VIP, str(MAXCONN + 5)
        cluster.client.popen(sys.executable, sessions.__file__, *arguments)
        cluster.await_addresses({OWNER: set(), STANDBY: {VIP}})
        cluster.await_addresses({OWNER: {VIP}, STANDBY: set()})

        def has_outlasted_tests_for_a_freeze():
            assert_that(cluster.addresses(OWNER), equal_to({VIP}))
            return cluster.seconds_failing(OWNER) > IDLE + 2 * PERIOD

        cluster.wait(has_outlasted_tests_for_a_freeze, 40, "the check keeps failing", SELDOM)
        for id in cluster.hosts:
            assert_that(cluster.problems(id), equal_to(["service-overloaded"]))
        cluster.services[OWNER].send_signal(signal.SIGSTOP)
        cluster.await_addresses({OWNER: set(), STANDBY: {VIP}})
