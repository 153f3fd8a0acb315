"""A real node omits the lines that a failing hook repeats."""

import os

from tests.real.end_to_end.case import DaemonTestCase

# Runs in the node's interpreter, so that the test need not last for minutes.
NO_GRACE = """\
from flip.monitoring.history import log_limit
log_limit.GRACE = log_limit.LIFTED = 0
"""


class LogLimitTests(DaemonTestCase):
    def test_output_of_a_failing_hook_is_limited(self):
        cluster = self.cluster()
        cluster.system["alive"] = cluster.hook("broken", "yes broken | head -n 20 >&2; exit 1")
        (cluster.root / "sitecustomize.py").write_text(NO_GRACE)
        path = os.pathsep.join(filter(None, (str(cluster.root), os.environ.get("PYTHONPATH"))))
        cluster.start("flip", "flip2", environ={"PYTHONPATH": path})
        cluster.await_log("flip", "repeated line", 30)
