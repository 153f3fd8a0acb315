"""The wait for a settled cluster, on which the other tests of real nodes rely."""

import copy
import os
import sys
from dataclasses import replace

from hamcrest import assert_that, contains_string, empty, equal_to, has_item
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.config.settings import ping_timeout
from tests.real.end_to_end.case import LONG_TIMEOUT, DaemonTestCase
from tests.real.end_to_end.processes import running_hooks
from tests.real.end_to_end.settling import Snapshot


def settled_pair():
    """Return a snapshot of the nodes a and b, of which a holds the data point x."""
    claims = {"a": {"x": "held"}, "b": {}}
    alive = {"state": "alive", "status": "active", "incarnation": 1, "revision": 2}
    members = {
        id: alive | {"systems": {"ip": {"eligible": True, "claims": claims[id]}}} for id in claims
    }
    statuses = {}
    for id, held in claims.items():
        system = {"wanted": [*held], "held": [*held], "check": None, "ineligible": None}
        statuses[id] = {
            "settled": True,
            "in_touch": True,
            "status": "active",
            "members": copy.deepcopy(members),
            "systems": {"ip": system},
        }
    return Snapshot(statuses, {"a": {"x"}, "b": set()}, [])


class ObstacleTests(SynchronousTestCase):
    def setUp(self):
        self.snapshot = settled_pair()
        self.status = self.snapshot.statuses["b"]

    def assert_obstacle(self, text, placement=None, data=("x",), killed=()):
        found = self.snapshot.obstacles(placement or {}, data, killed)
        assert_that(found, has_item(contains_string(text)))

    def test_settled_cluster_has_none(self):
        assert_that(self.snapshot.obstacles({"a": {"x"}}, ["x"], []), empty())

    def test_silent_starting_or_stopping_node(self):
        for status in (None, self.status | {"settled": False}, self.status | {"status": "leaving"}):
            self.snapshot.statuses["b"] = status
            self.assert_obstacle("b is not ready")

    def test_further_system_needs_no_records(self):
        systems = self.status["systems"]
        systems["other"] = systems["ip"] | {"wanted": ["y"], "held": ["y"]}
        assert_that(self.snapshot.obstacles({}, ["x"], []), empty())

    def test_missing_quorum(self):
        self.status["in_touch"] = False
        self.assert_obstacle("b has no quorum")

    def test_unknown_peer(self):
        del self.status["members"]["a"]
        self.assert_obstacle("b does not see a as alive")

    def test_pending_handover(self):
        self.status["systems"]["ip"]["wanted"] = ["x"]
        self.assert_obstacle("b wants x, but holds nothing")

    def test_pending_first_check(self):
        self.status["systems"]["ip"]["check"] = {"fit": None}
        self.assert_obstacle("b awaits the first check")

    def test_flap_damping(self):
        self.status["active_alarms"] = [{"code": "flapping"}]
        self.assert_obstacle("b is flapping")

    def test_unfinished_claim(self):
        self.status["members"]["b"]["systems"]["ip"]["claims"] = {"x": "unsure"}
        self.assert_obstacle("the claim of b to x is unsure")

    def test_resource_that_a_node_does_not_report(self):
        self.snapshot.served["b"].add("x")
        self.assert_obstacle("b holds nothing, but serves x")
        self.assert_obstacle("x has 2 owners")

    def test_suspected_peer(self):
        self.status["members"]["a"]["state"] = "probably_down"
        self.assert_obstacle("b does not see a as alive")

    def test_undetected_kill(self):
        del self.snapshot.statuses["a"]
        self.assert_obstacle("b does not see a as down", killed=["a"])

    def test_outdated_record_of_a_peer(self):
        current = self.status["members"]["a"]
        for outdated in (
            {"incarnation": 0},
            {"status": "joining"},
            {"systems": {"ip": {"eligible": False, "claims": {"x": "held"}}}},
            {"systems": {"ip": {"eligible": True, "claims": {}}}},
        ):
            self.status["members"]["a"] = current | outdated
            self.assert_obstacle("b sees a as")

    def test_different_revisions(self):
        self.status["members"]["a"]["revision"] = 1
        self.assert_obstacle("b sees a different revision on a")

    def test_unexpected_placement(self):
        self.assert_obstacle("b should serve x", placement={"b": {"x"}})
        self.assert_obstacle("y has 0 owners", data=["y"])


class ClusterTests(DaemonTestCase):
    if sys.platform != "linux":
        skip = "needs /proc"

    def start_with_blocked_cleanup(self, **system):
        """Start a cluster whose `down` waits for the file `free`; wait until a snapshot has it."""
        cluster = self.cluster(ping_timeout=LONG_TIMEOUT)
        blocks = f"while [ -d {cluster.root} -a ! -e {cluster.root}/free ]; do sleep 0.1; done"
        down = cluster.hook("blocked", f'{blocks}; exec {cluster.system["down"]} "$@"')
        cluster.system.update(down=down, hook_timeout=LONG_TIMEOUT, **system)
        cluster.start()
        cleanup = "down 192.168.0.2 on flip"
        cluster.wait(lambda: cleanup in cluster.snapshot(IDS).hooks, 10, cleanup)
        return cluster

    def assert_hook_prevents_settling(self, cluster):
        cluster.await_ready(*IDS)
        error = self.assertRaises(AssertionError, cluster.await_settled, limit=0.1)
        assert_that(str(error), contains_string("a hook runs: down 192.168.0.2 on flip"))

    def test_cluster_settles_only_after_a_cleanup(self):
        cluster = self.start_with_blocked_cleanup()
        self.assert_hook_prevents_settling(cluster)
        (cluster.root / "free").touch()
        cluster.await_settled()

    def test_hooks_of_the_lease_watchdog_count_too(self):
        self.assert_hook_prevents_settling(self.start_with_blocked_cleanup(exclusive=True))

    def test_nodes_get_the_default_ping_timeout(self):
        assert_that(self.cluster().configuration["ping_timeout"], equal_to(ping_timeout({})))

    def test_only_alive_and_down_of_the_given_parents_are_hooks(self):
        cluster = self.cluster()
        for event, datum in (("alive", "x"), ("check", "x"), ("down", "")):
            environ = {"FLIP_EVENT": event, "FLIP_DATUM": datum, "FLIP_NODE": "a"}
            log = cluster.root / event
            cluster.spawn(["sh", "-c", "echo started; kill -STOP $$"], log, environ=environ)
            cluster.wait(log.read_text, 10, f"{event} starts")
        assert_that(running_hooks([os.getpid()]), equal_to(["alive x on a"]))
        assert_that(running_hooks([]), empty())

    def test_timeout_names_every_unmet_expectation(self):
        cluster = self.cluster()
        self.patch(cluster, "snapshot", lambda ids: settled_pair())
        error = self.assertRaises(
            AssertionError, cluster.await_settled, {"b": {"x"}}, data=["y"], killed=["c"], limit=0
        )
        for text in ("b should serve x", "y has 0 owners", "a does not see c as down"):
            assert_that(str(error), contains_string(text))

    def test_one_settled_observation_is_not_enough(self):
        settled = settled_pair()
        unsettled = replace(settled, hooks=["down x on b"])
        snapshots = [settled, unsettled, settled, settled]
        cluster = self.cluster()
        self.patch(cluster, "snapshot", lambda ids: snapshots.pop(0))
        cluster.await_settled(data=["x"])
        assert_that(snapshots, empty())
