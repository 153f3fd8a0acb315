"""The modules that installed files, and running processes of the last release, find by path.

docs/internals/compatibility.md lists them. Hosts are not updated when one of them moves.
"""

from hamcrest import assert_that, empty
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT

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
}


class FixedPathTests(SynchronousTestCase):
    def test_every_path_exists(self):
        missing = [
            f"{path}, for {user}"
            for path, user in FIXED_PATHS.items()
            if not (ROOT / path).exists()
        ]
        assert_that(missing, empty())
