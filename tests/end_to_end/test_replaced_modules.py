"""A daemon of the last release imports some modules after pip has replaced its files."""

import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.end_to_end.releases import LAST_RELEASE, ROOT, install, installed_release

# It has loaded all else that concerns units, and asks a bus that does not exist.
OLD_DAEMON = """
import importlib
from twisted.internet import task
import flip.daemon, flip.units.crashes, flip.units.survey, flip.units.systemd

input("loaded\\n")
importlib.invalidate_caches()
task.react(lambda reactor: flip.daemon._unit_query(reactor)(["db.service"]).addCallback(print))
"""


class ReplacedModuleTests(SynchronousTestCase):
    def test_old_daemon_queries_units_with_the_new_module(self):
        directory = install(installed_release(LAST_RELEASE), Path(self.mktemp()).resolve())
        with subprocess.Popen(
            [sys.executable, "-c", OLD_DAEMON],
            cwd=directory,
            env={"DBUS_SYSTEM_BUS_ADDRESS": "unix:path=missing"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as daemon:
            assert_that(daemon.stdout.readline(), equal_to("loaded\n"))
            install(ROOT, directory)
            output, _ = daemon.communicate("\n")
        assert_that(output, equal_to("frozenset()\n"))
