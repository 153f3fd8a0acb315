"""The setting `realtime` applies to the daemon and its guard, but not to their children."""

from __future__ import annotations

import contextlib
import os
import sys
from pathlib import Path

from hamcrest import (
    assert_that,
    empty,
    equal_to,
    greater_than,
    string_contains_in_order,
)
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from flip.process import realtime
from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.cluster import Cluster
from tests.real.end_to_end.exclusive import ExclusiveCluster
from tests.support.matchers import has_entries, has_item

PRIORITY = 7
ROUND_ROBIN = os.SCHED_RR | os.SCHED_RESET_ON_FORK
HOOK = """\
exec {python} -ISc 'import os, sys
line = "%s %s\\n" % (os.environ["FLIP_NODE"], os.sched_getscheduler(0))
os.write(os.open("{log}", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), line.encode())'
"""


class RealtimeTests(DaemonTestCase):
    """Real-time scheduling is permitted."""

    def setUp(self) -> None:
        missing = realtime.problem(PRIORITY)
        if missing is not None:
            self.skipTest(missing)

    def test_daemon_is_realtime_but_its_threads_and_hooks_are_not(self) -> None:
        cluster = self.cluster(realtime=PRIORITY)
        log = cluster.root / "policies"
        script = HOOK.format(python=sys.executable, log=str(log))
        for event in ("alive", "down"):
            cluster.system[event] = cluster.hook(f"policy_{event}", script)
        cluster.start()
        self.await_hooks(cluster, log, 2)
        for id in IDS:
            pid = cluster.nodes[id].pid
            assert_that(os.sched_getscheduler(pid), equal_to(ROUND_ROBIN))
            assert_that(os.sched_getparam(pid).sched_priority, equal_to(PRIORITY))
            threads = [int(name) for name in os.listdir(f"/proc/{pid}/task") if int(name) != pid]
            others = [os.sched_getscheduler(thread) for thread in threads]
            assert_that([policy for policy in others if policy != os.SCHED_OTHER], empty())
        policies = [int(line.split()[1]) for line in log.open()]
        assert_that(len(policies), greater_than(1))
        assert_that({*policies}, equal_to({os.SCHED_OTHER}))

    def test_guard_is_realtime_but_its_hooks_are_not(self) -> None:
        cluster = ExclusiveCluster(realtime=PRIORITY)
        self.addCleanup(cluster.close)
        log = cluster.root / "policies"
        script = HOOK.format(python=sys.executable, log=str(log))
        for event in ("alive", "down"):
            cluster.system[event] = cluster.hook(f"policy_{event}", script)
        cluster.start()
        self.await_hooks(cluster, log, 3)
        # A slow guard gets a standby, which may only just have started.
        cluster.wait(lambda: self.policies(cluster) == {(ROUND_ROBIN, PRIORITY)}, 20, "real-time")
        policies = {int(line.split()[1]) for line in log.open()}
        assert_that(policies, equal_to({os.SCHED_OTHER}))

    def policies(self, cluster: Cluster) -> set[tuple[int, int]]:
        """Return the scheduling policies and priorities of all guards."""
        found = set()
        for guard in (guard for id in IDS for guard in cluster.guards(id)):
            with contextlib.suppress(ProcessLookupError):
                param = os.sched_getparam(guard)
                found.add((os.sched_getscheduler(guard), param.sched_priority))
        return found

    def await_hooks(self, cluster: Cluster, log: Path, count: int) -> None:
        """Wait until hooks have run on `count` nodes."""
        cluster.wait(
            lambda: log.exists() and len({line.split()[0] for line in log.open()}) == count,
            20,
            lambda: f"hooks on {count} nodes",
        )

    def test_nodes_are_not_realtime_by_default(self) -> None:
        cluster = self.start_cluster()
        policies = {os.sched_getscheduler(node.pid) for node in cluster.nodes.values()}
        assert_that(policies, equal_to({os.SCHED_OTHER}))


class NotPermittedTests(DaemonTestCase):
    """The node has neither the capability nor a resource limit for real-time scheduling."""

    def setUp(self) -> None:
        if os.geteuid() != 0:
            self.skipTest("needs root to take capabilities away")

    def test_node_runs_and_its_alarm_names_the_missing_permission(self) -> None:
        cluster = self.cluster(realtime=PRIORITY)
        without = ["setpriv", "--bounding-set=-sys_nice", "--inh-caps=-sys_nice"]
        self.patch(cluster, "prefix", lambda id: without)
        cluster.start()
        cluster.await_row(ALL_ACTIVE)
        status = cluster.status("flip1")
        assert status is not None
        named = string_contains_in_order("CAP_SYS_NICE", "RLIMIT_RTPRIO", " 7", " 0")
        alarm = has_entries(code="realtime-denied", message=named)
        assert_that(status["active_alarms"], has_item(alarm))
        assert_that(os.sched_getscheduler(cluster.nodes["flip1"].pid), equal_to(os.SCHED_OTHER))


class CapabilityTests(SynchronousTestCase):
    """The detection of CAP_SYS_NICE."""

    def test_permitted_root_process_detects_its_capability(self) -> None:
        if os.geteuid() == 0 and realtime.problem(PRIORITY) is None:
            assert_that(realtime._capable(), equal_to(True))
