"""The modules that installed files, and running processes of the last release, find by path.

docs/internals/compatibility.md lists them. Hosts are not updated when one of them moves.
"""

import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

ROOT = Path(__file__).resolve().parents[2]
# What the lease watchdog of 0.4.0 imports only when its daemon has died, before it releases.
WATCHDOG_IMPORTS = {"flip.process.sinks": "SharedStream", "flip.process.spool": "Spool"}
FIXED_PATHS = {
    "flip/cli/__init__.py": "the console script",
    "flip/control/stop_command.py": "flip-handover.service",
    "flip/failed_start.py": "a restart that fails",
    "flip/guard/__main__.py": "a daemon that replaces its lease watchdog",
    "flip/hooks/_units": "the commands in the state database",
    "flip/hooks/guarded_mounts.py": "the drop-ins of mounts, which are unguarded without it",
    "flip/hooks/ip_down": "the commands in the state database",
    "flip/hooks/ip_up": "the commands in the state database",
    "flip/process/early_fallback/sitecustomize.py": "a restart that fails",
    "flip/startup_check.py": "flip restart",
    "flip/tap.py": "twistd's plugin cache, and programs that embed a node",
    "flip/units/mount_guard/evictor.py": "flip-unmount@.service",
    "flip/units/query.py": "a daemon of 0.4.0 that takes units over after pip has run",
}


class FixedPathTests(SynchronousTestCase):
    def test_every_path_exists(self):
        missing = [
            f"{path}, for {user}"
            for path, user in FIXED_PATHS.items()
            if not (ROOT / path).exists()
        ]
        assert_that(missing, empty())

    def test_late_imports_of_the_old_watchdog_need_no_library(self):
        imports = (f"from {module} import {name}" for module, name in WATCHDOG_IMPORTS.items())
        command = [sys.executable, "-ES", "-c", "; ".join(imports)]
        ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
        assert_that((ended.returncode, ended.stderr), equal_to((0, "")))
