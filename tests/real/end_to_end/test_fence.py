"""Fencing with real processes, and a stand-in for the watchdog device."""

from __future__ import annotations

import contextlib
import os
import signal
import sys
from functools import partial

from hamcrest import assert_that, contains_string, empty, equal_to, has_item, has_length, less_than
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import IDS
from flip.cli.demo.workspace import TRACEBACK
from tests.labs.watchdog.stand_in import StandIn
from tests.real.end_to_end.exclusive import DATA, SYSTEM, ExclusiveCluster, now
from tests.support.marks import first_tier, needs_quiet_cpu
from tests.support.required import require

MARKS = [needs_quiet_cpu, first_tier]  # the shortest watchdog timeout; guarantees

OWNER, HEIR, UNEQUIPPED = IDS
DATUM = DATA[0]


class FenceTests(SynchronousTestCase):
    """A failover system with the default lease; the third node's device is nowayout."""

    if not sys.platform.startswith("linux"):
        skip = "needs /proc"

    def setUp(self) -> None:
        require("cc")
        self.cluster = cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        cluster.system.update(
            type="failover", fence="watchdog", data=[DATUM], order=list(IDS), hook_timeout=60_000
        )
        self.devices, self.reset_at = {}, {}
        for id in IDS:
            reset, nowayout = partial(self.reset, id), id == UNEQUIPPED
            self.devices[id] = StandIn(cluster.root / f"dog-{id}", reset, nowayout=nowayout)
            self.addCleanup(self.devices[id].close)
            cluster.start(id, environ=self.devices[id].environment)
        self.await_owner(OWNER)

    def reset(self, id: str) -> None:
        for pid in (self.cluster.nodes[id].pid, *self.cluster.guards(id)):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        self.reset_at[id] = now()

    def await_owner(self, id: str, since: int = 0) -> None:
        acquired = partial(self.cluster.records_since, since, id, "alive", "end")
        self.cluster.wait(acquired, 30, f"{id} acquires")

    def test_second_change_waits_for_the_stop_and_then_proceeds(self) -> None:
        cluster = self.cluster
        options = "--yes", "-c", str(cluster.root / "flip.json"), "--id", HEIR
        cluster.flip("data", "add", SYSTEM, DATA[1], *options).check_returncode()
        cluster.delay("down", OWNER, 5)
        at = now()
        cluster.flip("data", "remove", SYSTEM, DATUM, *options).check_returncode()
        second = cluster.flip("data", "add", SYSTEM, DATUM, *options)
        second.check_returncode()
        stopped = [run.datum for run in cluster.records_since(at, OWNER, "down", "end")]
        assert_that(stopped, has_item(DATUM))
        assert_that(self.reset_at, empty())

    def test_only_the_failure_of_both_daemon_and_guard_resets_the_host(self) -> None:
        cluster, devices = self.cluster, self.devices
        assert_that((devices[OWNER].armed, devices[OWNER].timeout), equal_to((True, 3)))
        assert_that(cluster.alarms(UNEQUIPPED), has_item("no-watchdog"))

        os.kill(cluster.guard(OWNER), signal.SIGSTOP)
        cluster.await_log(OWNER, "lease watchdog recovered")
        cluster.delay("down", OWNER, 4)  # longer than the device's timeout
        at = now()
        cluster.nodes[OWNER].send(signal.SIGTERM)
        self.await_owner(HEIR, at)
        assert_that((devices[OWNER].armed, self.reset_at), equal_to((False, {})))

        cluster.delay("down", OWNER, 0)
        cluster.nodes[OWNER].wait(10)
        guard, at = cluster.guard(HEIR), now()
        cluster.nodes[HEIR].send(signal.SIGSTOP)
        os.kill(guard, signal.SIGSTOP)
        cluster.start(OWNER, environ=devices[OWNER].environment)
        self.await_owner(OWNER, at)
        (taken, *_) = cluster.records_since(at, OWNER, "alive", "begin")
        assert_that(devices[HEIR].resets, has_length(1))
        assert_that(self.reset_at[HEIR], less_than(taken.at))

        cluster.kill(OWNER)
        cluster.wait(lambda: not cluster.guards(OWNER), 10, "the guard releases and exits")
        assert_that((devices[OWNER].armed, devices[OWNER].resets), equal_to((False, [])))
        assert_that(cluster.records_since(0, UNEQUIPPED, "alive", "begin"), empty())
        assert_that(devices[UNEQUIPPED].opens, equal_to(0))
        assert_that(cluster.logged(UNEQUIPPED), contains_string("is nowayout"))
        for id in IDS:
            self.assertNotIn(TRACEBACK, cluster.logged(id))
