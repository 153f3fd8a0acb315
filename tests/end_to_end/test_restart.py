"""``flip restart`` on real processes."""

import json
import os
import signal

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, is_not

from flip.control.client import request
from flip.demo.scenario import ALL_ACTIVE, IDS
from tests.end_to_end.case import DaemonTestCase

# Replaces the installed version: it runs in every new Python process, when the trigger exists.
SABOTAGE = """
import os, sys
if os.path.exists({trigger!r}) and {condition}:
    {action}
"""


class RestartTests(DaemonTestCase):
    def begin(self, condition="False", action="pass"):
        self.nodes = nodes = self.cluster(gossip_interval=300, ping_timeout=1500)
        self.trigger = nodes.root / "trigger"
        site = nodes.root / "site"
        site.mkdir()
        code = SABOTAGE.format(trigger=str(self.trigger), condition=condition, action=action)
        (site / "sitecustomize.py").write_text(code)
        self.path = nodes.write()
        nodes.start(*(id for id in IDS if id != "flip1"), path=self.path)
        path = os.pathsep.join(filter(None, (str(site), os.environ.get("PYTHONPATH"))))
        nodes.nodes["flip1"] = nodes.spawn(
            nodes.command("flip1", self.path),
            nodes.workplace.log("flip1"),
            environ={"PYTHONPATH": path},
        )
        nodes.await_row(ALL_ACTIVE)
        self.before = nodes.status("flip1")
        self.trigger.touch()
        return nodes

    def restart(self):
        return self.nodes.flip("restart", "-c", str(self.path), "--id", "flip1", limit=60)

    def test_in_place(self):
        """The process keeps its ID and its resources, runs no hook, and still stops cleanly."""
        nodes = self.begin()
        runs = len(nodes.runs())
        ended = self.restart()
        assert_that((ended.returncode, ended.stderr), equal_to((0, "")), nodes.logged("flip1"))
        status = nodes.status("flip1")
        assert_that(status["boot"], is_not(self.before["boot"]))
        assert_that(status, has_entries(adopted=True, settled=True))
        assert_that(status["systems"]["ip"]["held"], equal_to(self.before["systems"]["ip"]["held"]))
        assert_that(nodes.runs()[runs:], empty())
        nodes.nodes["flip1"].send(signal.SIGTERM)
        nodes.nodes["flip1"].wait(15)
        nodes.await_log("flip", "flip1 left")

    def test_new_version_crashes(self):
        """The check fails, and the old process continues, whatever the check has printed."""
        action = "print(repr('restart'), file=sys.stderr); sys.modules['flip.node'] = None"
        nodes = self.begin("True", action)
        ended = self.restart()
        assert_that(ended.returncode, equal_to(1))
        assert_that(ended.stderr, contains_string("The installed version cannot start"))
        assert_that(ended.stderr, contains_string("flip.node"))
        assert_that(nodes.status("flip1"), has_entries(boot=self.before["boot"], status="active"))

    def test_invalid_file(self):
        nodes = self.begin()
        self.path.write_text(json.dumps(json.loads(self.path.read_text()) | {"log_level": "loud"}))
        ended = self.restart()
        assert_that(ended.returncode, equal_to(1))
        assert_that(ended.stderr, contains_string("log_level"))
        assert_that(nodes.nodes["flip1"].running)

    def test_stopped_while_loading(self):
        """SIGTERM between the two runs is not lost, and does not leave resources behind."""
        nodes = self.begin("'FLIP_RESTART' in os.environ", "os.kill(os.getpid(), 15)")
        request(nodes.workplace.control("flip1"), "restart", timeout=120)
        nodes.nodes["flip1"].wait(30)
        nodes.await_log("flip", "flip1 left")
