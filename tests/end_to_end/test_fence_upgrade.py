"""An upgrade from the release that took a watchdog device's timeout for its delay."""

import signal
import sys

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, not_

from flip.demo.scenario import IDS
from flip.demo.workspace import TRACEBACK
from tests.end_to_end.exclusive import DATA, ExclusiveCluster, now
from tests.end_to_end.release_case import ReleaseTestCase
from tests.required import require
from tests.watchdog.stand_in import ITCO, StandIn

OWNER = IDS[0]
ALARM = "lease-too-short"


class LateDeviceTests(ReleaseTestCase):
    """One node can own the data point. Its two voters keep running the release."""

    release = "f0a11edb"
    if sys.platform != "linux":
        skip = "needs Linux"

    def setUp(self):
        require("cc")
        cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        cluster.system.update(type="failover", fence="watchdog", data=[DATA[0]])
        for id in IDS[1:]:
            cluster.servers[id]["systems"] = []
        self.prepare(cluster)
        self.device = StandIn(cluster.root / "dog", **ITCO)
        self.addCleanup(self.device.close)
        for id in IDS[1:]:
            self.start(id, old=True)

    def serve(self, **environ):
        cluster = self.nodes
        began = now()
        cluster.start(OWNER, path=self.path, environ=self.device.environment | environ)
        cluster.wait(lambda: cluster.records_since(began, OWNER, "alive", "end"), 40, "it serves")

    def apply_lease(self, lease):
        self.nodes.system["lease"] = lease
        file = str(self.nodes.write("changed.json"))
        control = str(self.nodes.workspace.control(IDS[1]))
        return self.nodes.flip("apply", file, "--yes", "--socket", control)

    def test_accepted_lease_stays_eligible_with_an_alarm_until_it_is_raised(self):
        cluster = self.nodes
        self.serve(PYTHONPATH=str(self.old))
        assert_that(cluster.alarms(OWNER), not_(has_item(ALARM)))
        for _ in ("the upgrade", "a later restart"):
            cluster.nodes[OWNER].send(signal.SIGTERM)
            cluster.nodes[OWNER].wait(20)
            self.serve()
            assert_that(cluster.alarms(OWNER), has_item(ALARM))
        health = cluster.flip("health", "--socket", str(cluster.workspace.control(OWNER)))
        assert_that(health.returncode, equal_to(2))
        assert_that(health.stdout, contains_string("at least 19000"))

        refused = self.apply_lease(15_000)
        assert_that(refused.returncode, not_(equal_to(0)))
        assert_that(refused.stdout + refused.stderr, contains_string("at least 19000"))
        raised = self.apply_lease(19_000)
        assert_that(raised.returncode, equal_to(0), raised.stdout + raised.stderr)
        cluster.wait(lambda: ALARM not in cluster.alarms(OWNER), 10, "the alarm ends")
        assert_that(self.device.resets, empty())
        assert_that(cluster.logged(OWNER), not_(contains_string(TRACEBACK)))
