"""``flip restart`` with a command line that no longer reaches `flip.tap.makeService`."""

import contextlib
import json
import os
import signal
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, equal_to, is_not
from twisted.trial.unittest import SynchronousTestCase

from flip.control.client import request
from flip.errors import ControlUnavailable, RequestRefused
from tests.real.end_to_end.python_examples import example
from tests.support.checkout import ROOT
from tests.support.launcher import BIN, FOREGROUND, Process, tail
from tests.support.marks import first_tier, needs_prompt_restart
from tests.support.ports import free_ports
from tests.support.waiting import LIMIT, wait_until

MARKS = [needs_prompt_restart]

TWISTD = str(BIN / "twistd")
PLUGIN = ("flip", "--id", "web1")
RUN = "from twisted.scripts.twistd import run\nrun()\n"
NO_PLUGIN = "import sys; sys.modules['twisted.plugins.flip_plugin'] = None"
LOGGER = "import sys, twisted.logger as log\ndef f(): return log.textFileLogObserver(sys.stdout)"
RECORD = """
import os, sys
site = sys.modules.get("sitecustomize")
with open("seen", "a") as file:
    print(sys.orig_argv, sys.path, os.environ["PYTHONPATH"], site, file=file)
"""
TERMINATE_AT_EXEC = """
import os, sys, time
def terminate(event, arguments, daemon=os.getpid()):
    if event == "os.exec" and os.getpid() == daemon:  # not in the child that becomes a hook
        os.kill(os.getpid(), 15)
        time.sleep(0.2)  # lets any thread that accepts the signal take it
sys.addaudithook(terminate)
"""
# Stands for a thread of the reactor's pool that has been joined, but that the kernel has not ended.
LINGERING_THREAD = """
import threading, time
threading.Thread(target=time.sleep, args=(3600,), daemon=True).start()
"""
ZOMBIE_AT_EXEC = """
import os, pathlib, sys
def leave_zombie(event, arguments, daemon=os.getpid()):
    if event == "os.exec" and os.getpid() == daemon:
        pid = os.posix_spawnp("true", ["true"], os.environ)
        os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
        pathlib.Path("zombie").write_text(str(pid))
sys.addaudithook(leave_zombie)
"""
DETACH = """
import os, sys
if "FLIP_RESTART" in os.environ and os.fork():
    sys.exit()
"""


class LaunchTests(SynchronousTestCase):
    def setUp(self):
        # A daemonized node is no child, and may still be writing its state when the test ends.
        self.root = Path(self.enterContext(TemporaryDirectory(ignore_cleanup_errors=True)))
        self.control, self.log = self.root / "control", self.root / "log"
        hooks = {}
        for name in ("alive", "down"):
            hook = self.write(name, f"#!/bin/sh\necho {name} >> {self.root}/runs\n")
            hook.chmod(0o700)
            hooks[name] = str(hook)
        (port,) = free_ports("127.0.0.1", 1)
        file = json.loads(example("json")) | {
            "state_dir": str(self.root / "state"),
            "control": str(self.control),
            "servers": {"web1": {"ip": "127.0.0.1", "port": port, "systems": ["jobs"]}},
            "cluster": {"system": {"jobs": {"type": "shard", "data": ["backup"], **hooks}}},
        }
        self.write("flip.json", json.dumps(file))
        self.write("app.tac", example("python"))
        self.write("runs", "")

    def write(self, name, text):
        (self.root / name).write_text(text)
        return self.root / name

    def runs(self):
        return (self.root / "runs").read_text().split()

    def boot(self):
        """Return the boot ID of a node that holds its resource, or None."""
        with contextlib.suppress(ControlUnavailable):
            status = request(self.control, "status")
            return status["boot"] if status["systems"]["jobs"]["held"] else None

    def start(self, *command):
        path = os.pathsep.join(map(str, (self.root, ROOT)))
        self.node = Process(command, self.log, environ={"PYTHONPATH": path})
        self.addCleanup(self.node.close)
        self.addCleanup(self.kill_detached)
        wait_until(self.boot, lambda: tail(self.log))

    def kill_detached(self):
        with contextlib.suppress(OSError):
            os.kill(int((self.root / "pid").read_text()), signal.SIGKILL)

    def check_released(self):
        request(self.control, "restart", timeout=LIMIT)
        assert_that(self.node.wait(LIMIT), equal_to(1))
        assert_that(self.runs(), equal_to(["alive", "down"]), tail(self.log))

    def check_kept(self):
        before = self.boot()
        request(self.control, "restart", timeout=LIMIT)
        wait_until(lambda: self.boot() not in (None, before), lambda: tail(self.log))
        assert_that(self.runs(), equal_to(["alive"]), tail(self.log))

    def test_broken_application_releases(self):
        self.start(TWISTD, *FOREGROUND, "-y", "app.tac")
        self.write("app.tac", "import myapp_missing")
        self.check_released()

    def test_missing_logger_releases(self):
        logger = self.write("lg.py", LOGGER)
        self.start(TWISTD, *FOREGROUND, "--logger", "lg.f", *PLUGIN)
        logger.unlink()
        self.check_released()

    def test_missing_wrapper_releases(self):
        wrapper = self.write("wrapper.py", RUN)
        self.start(sys.executable, wrapper.name, *FOREGROUND, *PLUGIN)
        wrapper.unlink()
        self.check_released()

    def test_plugin_that_disappears_after_the_check_releases(self):
        self.start(sys.executable, "-m", "twisted", *PLUGIN)
        self.write("sitecustomize.py", f"import os\nif 'FLIP_RESTART' in os.environ: {NO_PLUGIN}")
        self.check_released()

    def test_missing_plugin_refuses(self):
        self.start(TWISTD, *FOREGROUND, *PLUGIN)
        self.write("sitecustomize.py", NO_PLUGIN)
        error = self.assertRaises(RequestRefused, request, self.control, "restart", timeout=LIMIT)
        assert_that(str(error), contains_string("flip_plugin.py"))

    def test_broken_library_that_the_node_does_not_use_is_no_obstacle(self):
        self.start(TWISTD, *FOREGROUND, *PLUGIN)
        self.write("OpenSSL.py", "raise AttributeError")
        self.check_kept()

    def test_daemonized_application_restarts_until_it_breaks(self):
        self.start(TWISTD, "--pidfile=pid", "-y", "app.tac")
        self.check_kept()
        self.write("app.tac", "import myapp_missing")
        request(self.control, "restart", timeout=LIMIT)
        wait_until(lambda: self.runs() == ["alive", "down"], "the resource is released")

    def test_signal_during_a_restart_reaches_the_daemonized_process(self):
        self.start(TWISTD, "--pidfile=pid", *PLUGIN)
        terminate = "os.kill(os.getpid(), 15)"
        self.write("sitecustomize.py", f"import os\nif 'FLIP_RESTART' in os.environ: {terminate}")
        request(self.control, "restart", timeout=LIMIT)
        wait_until(lambda: self.runs()[-1] == "down", "the resource is released")

    def test_signal_just_before_the_process_is_replaced_reaches_the_next_run(self):
        self.write("sitecustomize.py", TERMINATE_AT_EXEC)
        self.start(TWISTD, *FOREGROUND, *PLUGIN)
        request(self.control, "restart", timeout=LIMIT)
        wait_until(lambda: self.runs()[-1] == "down", "the resource is released")

    @first_tier
    def test_signal_that_a_thread_takes_is_not_lost(self):
        self.write("sitecustomize.py", LINGERING_THREAD + TERMINATE_AT_EXEC)
        self.start(TWISTD, *FOREGROUND, *PLUGIN)
        request(self.control, "restart", timeout=LIMIT)
        wait_until(lambda: self.runs()[-1] == "down", "the resource is released")

    def test_child_that_exits_as_the_process_is_replaced_is_reaped(self):
        self.write("sitecustomize.py", ZOMBIE_AT_EXEC)
        self.start(TWISTD, *FOREGROUND, *PLUGIN)
        self.check_kept()
        self.assertRaises(ProcessLookupError, os.kill, int((self.root / "zombie").read_text()), 0)

    def check_unchanged(self, *flags):
        self.write("sitecustomize.py", "")
        self.start(sys.executable, *flags, "-c", RECORD + RUN, *FOREGROUND, *PLUGIN)
        self.check_kept()
        first, second = (self.root / "seen").read_text().splitlines()
        assert_that(second, equal_to(first))

    def test_wrapper_runs_once_per_start_and_sees_no_difference(self):
        self.check_unchanged()

    def test_python_that_ignores_the_environment_sees_no_difference(self):
        self.check_unchanged("-E")

    def test_wrapper_that_leaves_the_start_to_its_child_releases_nothing(self):
        self.start(sys.executable, "-c", DETACH + RUN, "-n", "--pidfile=pid", *PLUGIN)
        self.check_kept()
        assert_that(self.node.wait(LIMIT), equal_to(0))

    def test_command_waits_for_the_child_of_a_wrapper_that_exits(self):
        self.start(sys.executable, "-c", DETACH + RUN, "-n", "--pidfile=pid", *PLUGIN)
        log, before = self.root / "command", self.boot()
        command = Process([str(BIN / "flip"), "restart", "--socket", str(self.control)], log)
        self.addCleanup(command.close)
        command.wait(LIMIT)
        assert_that(tail(log), contains_string("runs flip"))
        assert_that(request(self.control, "status")["boot"], is_not(before))
