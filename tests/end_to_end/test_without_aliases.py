"""flip does not depend on the import hook that provides the names of earlier releases."""

import subprocess
import sys

from hamcrest import assert_that, equal_to

from flip.demo.scenario import ALL_ACTIVE, FLIP1_KILLED, IDS
from tests.end_to_end.case import DaemonTestCase
from tests.launcher import node_command

REMOVE_HOOK = """
import importlib.util, sys
from flip.moved import Moved
assert importlib.util.find_spec("flip.agreement") is not None
sys.meta_path[:] = [finder for finder in sys.meta_path if not isinstance(finder, Moved)]
assert importlib.util.find_spec("flip.agreement") is None
"""
TWISTD = """
from twisted.scripts.twistd import run
run()
"""
# One schedule of each kind: together they have VIPs, leases, units, roles, changes and restarts.
SCHEDULES = """
from flip.simulation.schedules.generator import generate
from flip.simulation.schedules.play import play
for seed in range(0, 9_000_000, 1_000_000):
    play(generate(seed))
print([name for name in sys.modules if name.startswith("flip.adapters")])
"""


class WithoutAliasesTests(DaemonTestCase):
    def test_real_nodes_fail_over(self):
        cluster = self.cluster()
        path = cluster.write()
        runner = (sys.executable, "-c", REMOVE_HOOK + TWISTD)
        for id in IDS:
            command = node_command(path, id, runner=runner)
            cluster.nodes[id] = cluster.spawn(command, cluster.workspace.log(id))
        cluster.await_row(ALL_ACTIVE)
        cluster.kill("flip1")
        cluster.await_row(FLIP1_KILLED)

    def test_simulated_nodes_keep_their_invariants(self):
        command = [sys.executable, "-c", REMOVE_HOOK + SCHEDULES]
        result = subprocess.run(command, capture_output=True, text=True)
        assert_that((result.returncode, result.stdout), equal_to((0, "[]\n")), result.stderr)
