"""Beside a real node of a build before 0.5.0, no data point has two owners, and an alarm is raised.

The hooks record when each ownership begins and ends, so the check covers every moment of a test.
"""

import math
import signal

from hamcrest import assert_that, contains_string, empty, is_not

from flip.cli.demo.scenario import IDS, SYSTEM
from tests.real.end_to_end.exclusive import DATA, ExclusiveCluster, Record, now, overlaps, spans
from tests.real.end_to_end.release_case import ReleaseTestCase
from tests.support.marks import first_tier

MARKS = [first_tier]

ORDINARY = "ordinary"
ORDINARY_DATA = ("x", "y", "z")
FIRST, SECOND, THIRD = IDS


class OlderNodeCase(ReleaseTestCase):
    """Three servers of an exclusive and an ordinary system, which holds through an isolation."""

    def setUp(self):
        self.nodes = cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        self.addCleanup(self._look_for_tracebacks, cluster)
        cluster.configuration["cluster"]["system"][ORDINARY] = cluster.system | {
            "exclusive": False,
            "data": [*ORDINARY_DATA],
        }
        for server in cluster.servers.values():
            server["systems"] = [SYSTEM, ORDINARY]
        self.prepare(cluster)
        self.is_old = {}  # by running node
        self.kills = []

    def start_nodes(self, *ids, old):
        for id in ids:
            self.start(id, old=old)
            self.is_old[id] = old

    def stop(self, id):
        self.nodes.nodes[id].send(signal.SIGTERM)
        self.nodes.wait(lambda: not self.nodes.nodes[id].running, 30, f"{id} exits")
        del self.is_old[id]

    def kill(self, id):
        self.nodes.kill(id)
        self.kills.append((id, now()))
        del self.is_old[id]

    def spans(self):
        """Return the periods of ownership. A killed node's ordinary data points end with it."""
        cluster = self.nodes
        lines = cluster.lines()
        for id, at in self.kills:
            lines += [Record(at, id, "down", datum, "end") for datum in ORDINARY_DATA]
        return spans(lines)

    def owners(self, data):
        current = [span for span in self.spans() if span.ended == math.inf and span.datum in data]
        return sorted(span.node for span in current)

    def reported(self, id):
        """Return the peers that a node reports as too old."""
        alarms = (self.nodes.status(id) or {}).get("active_alarms", ())
        return {alarm["subject"] for alarm in alarms if alarm["code"] == "node-outdated"}

    def await_shared(self):
        """Wait until every running node serves, and each new one reports exactly the old ones."""
        old = {id for id, is_old in self.is_old.items() if is_old}

        def is_shared():
            assert_that(overlaps(self.spans()), empty())
            owners = self.owners(ORDINARY_DATA)
            return (
                len(owners) == len(ORDINARY_DATA)
                and {*owners} == self.is_old.keys()
                and len([id for id in self.owners(DATA) if id in self.is_old]) == len(DATA)
                and all(self.reported(id) == old for id in self.is_old.keys() - old)
            )

        self.nodes.wait(is_shared, 60, lambda: f"{self.is_old} share all: {self.spans()}", 0.1)


class Scenarios:
    """The tests for each release."""

    def test_old_minority(self):
        self.start_nodes(FIRST, SECOND, old=False)
        self.await_shared()
        self.start_nodes(THIRD, old=True)
        self.await_shared()
        self.assert_operator_is_told()
        self.kill(THIRD)
        self.await_shared()
        self.start_nodes(THIRD, old=True)
        self.await_shared()
        # Nothing pings a node that has left, and this one returns in protocol 1.
        self.stop(THIRD)
        self.await_shared()
        self.start_nodes(THIRD, old=True)
        self.await_shared()
        # The old node pings neither of these after they have left, so they have to find it.
        self.stop(FIRST)
        self.await_shared()
        self.stop(SECOND)
        self.start_nodes(FIRST, SECOND, old=False)
        self.await_shared()

    def test_old_majority(self):
        self.start_nodes(FIRST, SECOND, old=True)
        self.await_shared()
        for end in (self.stop, self.kill):
            self.start_nodes(THIRD, old=False)
            self.await_shared()
            end(THIRD)
            self.await_shared()
        self.start_nodes(THIRD, old=False)
        self.await_shared()
        assert_that(self.flip(THIRD, "restart"), contains_string("too old"))
        self.await_shared()

    def assert_operator_is_told(self):
        control = ("--socket", str(self.nodes.workspace.control(FIRST)))
        health = self.nodes.flip("health", *control)
        changed = self.nodes.write("changed.json", ping_timeout=2000)
        refusal = self.nodes.flip("apply", str(changed), "--yes", "--force", *control)
        assert_that(refusal.returncode, is_not(0))
        self.nodes.wait(lambda: "node-outdated" in self.nodes.logged(FIRST), 10, "the alarm's line")
        for text in (health.stdout, refusal.stdout + refusal.stderr, self.nodes.logged(FIRST)):
            assert_that(text, contains_string(f"{THIRD} runs a flip version before 0.5.0"))
            assert_that(text, contains_string("to 0.5.0 first"))


class DatedBuildTests(Scenarios, OlderNodeCase):
    """An early build with protocol 2, which relays records without their feature bits."""

    release = "7c2254b"


class ThirdReleaseTests(Scenarios, OlderNodeCase):
    """0.3.0."""

    release = "e2217122"


class FourthReleaseTests(Scenarios, OlderNodeCase):
    """0.4.0."""

    release = "278fbab9"
