"""``flip restart`` on real processes."""

import json
import os
import signal
import socket
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, is_not

from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from flip.control.client import request
from flip.errors import RequestRefused
from tests.real.end_to_end.case import LONG_TIMEOUT, DaemonTestCase
from tests.support import phrases
from tests.support.marks import needs_prompt_restart
from tests.support.quiet import quiet_nodes

MARKS = [needs_prompt_restart]

# Simulates a different installed version: runs in every new Python process once the trigger exists.
SABOTAGE = """
import os, sys
if os.path.exists({trigger!r}) and {condition}:
    {action}
"""


class RestartTests(DaemonTestCase):
    def begin(self, condition="False", action="pass", **settings):
        self.nodes = nodes = self.cluster(**settings)
        self.trigger = nodes.root / "trigger"
        site = nodes.root / "site"
        site.mkdir()
        code = SABOTAGE.format(trigger=str(self.trigger), condition=condition, action=action)
        (site / "sitecustomize.py").write_text(code)
        self.path = nodes.write()
        nodes.start(*(id for id in IDS if id != "flip1"), path=self.path)
        path = os.pathsep.join(filter(None, (str(site), os.environ.get("PYTHONPATH"))))
        nodes.start("flip1", path=self.path, environ={"PYTHONPATH": path})
        nodes.await_row(ALL_ACTIVE)
        self.before = nodes.status("flip1")
        self.trigger.touch()
        return nodes

    def restart(self):
        return self.nodes.flip("restart", "-c", str(self.path), "--id", "flip1", limit=60)

    def test_restart_keeps_the_pid_and_resources_and_runs_no_hook(self):
        nodes = self.begin()
        runs = len(nodes.runs())
        with quiet_nodes(nodes):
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

    def test_slow_check_is_reported(self):
        self.begin("'flip.startup_check' in sys.orig_argv", "import time; time.sleep(3)")
        assert_that(self.restart().stdout, contains_string("waiting for the check that"))

    def test_old_process_continues_if_the_new_version_crashes(self):
        """The output of the failed check does not matter."""
        action = "print(repr('restart'), file=sys.stderr); sys.modules['flip.node.node'] = None"
        nodes = self.begin("True", action)
        ended = self.restart()
        assert_that(ended.returncode, equal_to(1))
        assert_that(ended.stderr, contains_string("The installed version cannot start"))
        assert_that(ended.stderr, contains_string("flip.node.node"))
        assert_that(nodes.status("flip1"), has_entries(boot=self.before["boot"], status="active"))

    def test_restart_needs_a_working_fallback(self):
        nodes = self.begin(
            "True", "import flip.node.assembly; flip.node.assembly.Reconciler.start = None"
        )
        control = nodes.workspace.control("flip1")
        error = self.assertRaises(RequestRefused, request, control, "restart", timeout=60)
        assert_that(str(error), contains_string("TypeError"))
        assert_that(nodes.status("flip1"), has_entries(boot=self.before["boot"], status="active"))

    def test_restart_needs_no_temporary_directory(self):
        self.begin("True", "import tempfile; tempfile.tempdir = '/nonexistent'")
        assert_that(self.restart().returncode, equal_to(0))

    def test_invalid_file_refuses_the_restart(self):
        nodes = self.begin()
        self.path.write_text(json.dumps(json.loads(self.path.read_text()) | {"log_level": "loud"}))
        ended = self.restart()
        assert_that(ended.returncode, equal_to(1))
        assert_that(ended.stderr, contains_string("log_level"))
        assert_that(nodes.nodes["flip1"].running)

    def edit(self, **settings):
        self.path.write_text(json.dumps(json.loads(self.path.read_text()) | settings))

    def state(self, id):
        return Path(self.nodes.status(id)["journal"]["path"]).parent

    def test_restart_is_refused_exactly_if_the_node_could_not_start(self):
        nodes, original = self.begin(), self.path.read_text()
        port = nodes.configuration["servers"]["flip1"]["port"]
        other = socket.create_server(("127.0.0.77", port))
        self.addCleanup(other.close)
        (nodes.root / "file").touch()
        edits = {
            "assign requested address": {"bind": "203.0.113.254"},
            "already in use": {"bind": "127.0.0.77"},
            phrases.BIND_UNREACHABLE: {"bind": "127.0.0.78"},
            "is not a socket": {"control": str(nodes.root / "file")},
            'Set "control"': {"control": str(nodes.root / "file" / "control")},
            "is in use": {"control": str(nodes.workspace.control("flip"))},
            "holds": {"state_dir": str(self.state("flip"))},
        }
        for why, edit in edits.items():
            self.path.write_text(original)
            self.edit(**edit)
            control = nodes.workspace.control("flip1")
            error = self.assertRaises(RequestRefused, request, control, "restart", timeout=60)
            assert_that(str(error), contains_string(why))
        # The node runs without its HTTP API, and raises an alarm.
        self.path.write_text(original)
        self.edit(http={"listen": f"127.0.0.77:{port}"})
        assert_that(self.restart().returncode, equal_to(0))

    def test_restart_follows_new_state_and_control_paths(self):
        nodes = self.begin()
        request(nodes.workspace.control("flip1"), "drain")
        before, after = self.state("flip1"), nodes.root / "new"
        self.edit(state_dir=str(after), control=str(after / "control"))
        ended = nodes.flip("restart", "--socket", str(nodes.workspace.control("flip1")), limit=60)
        assert_that((ended.returncode, ended.stderr), equal_to((0, "")), nodes.logged("flip1"))
        status = request(after / "control", "status")
        assert_that(status["systems"]["ip"], has_entries(standing="drained"))
        assert_that({one.name for one in before.iterdir()}, equal_to({"lock", "guard"}))

    def check_failed_start(self, action, status):
        nodes = self.begin("'FLIP_RESTART' in os.environ", action)
        runs = len(nodes.runs())
        request(nodes.workspace.control("flip1"), "restart", timeout=60)
        nodes.nodes["flip1"].wait(30)
        ran = [(one.event, one.datum) for one in nodes.runs()[runs:] if one.node == "flip1"]
        held = self.before["systems"]["ip"]["held"]
        assert_that(ran, equal_to([("down", one) for one in held]), nodes.logged("flip1"))
        assert_that(nodes.nodes["flip1"].wait(0), equal_to(status))

    def test_resources_are_released_if_the_file_breaks_after_the_check(self):
        self.check_failed_start("open(sys.orig_argv[-3], 'w').close()", 2)

    def test_resources_are_released_if_the_socket_is_taken_after_the_check(self):
        self.check_failed_start("open(os.path.dirname(__file__) + '/../flip1/control', 'w')", 1)

    def test_command_reports_a_new_process_that_exits(self):
        self.begin("'FLIP_RESTART' in os.environ", "os._exit(1)")
        ended = self.restart()
        assert_that(ended.returncode, equal_to(1))
        assert_that(ended.stderr, contains_string("has exited"))

    def test_command_reports_a_removed_node(self):
        """The long timeout keeps the node from noticing that it has lost quorum."""
        nodes = self.begin(ping_timeout=LONG_TIMEOUT)
        nodes.flip("server", "remove", "flip1", "--yes", "-c", str(self.path), "--id", "flip")
        nodes.wait(lambda: "node-removed" in (nodes.alarms("flip1") or ()), 20, "the removal")
        ended = self.restart()
        assert_that(ended.stdout + ended.stderr, contains_string("was removed from the cluster"))

    def test_log_says_that_resources_remain_if_their_release_cannot_start(self):
        break_file = "open(sys.orig_argv[-3], 'w').close()"
        break_code = "sys.modules.update({'flip.node.node': None})"
        action = f"{break_code} if 'flip.failed_start' in sys.orig_argv else {break_file}"
        nodes = self.begin(
            "'FLIP_RESTART' in os.environ or 'flip.failed_start' in sys.orig_argv", action
        )
        request(nodes.workspace.control("flip1"), "restart", timeout=60)
        assert_that(nodes.nodes["flip1"].wait(30), is_not(0))
        assert_that(nodes.logged("flip1"), contains_string("may still be active"))

    def test_sigterm_between_the_two_runs_shuts_down_gracefully(self):
        nodes = self.begin("'FLIP_RESTART' in os.environ", "os.kill(os.getpid(), 15)")
        request(nodes.workspace.control("flip1"), "restart", timeout=120)
        nodes.nodes["flip1"].wait(30)
        nodes.await_log("flip", "flip1 left")
