"""Runs the examples of docs/reference/python.md against the node that the last one embeds."""

import json
import signal
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_exactly, equal_to, has_entries, instance_of
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from flip import config, errors
from flip.control.client import request
from flip.errors import ControlUnavailable
from tests.real.end_to_end.python_examples import PAGE, example
from tests.real.end_to_end.releases import LAST_RELEASE
from tests.support.checkout import ROOT
from tests.support.launcher import BIN, FOREGROUND, Process, tail
from tests.support.marks import first_tier
from tests.support.ports import free_ports
from tests.support.required import require
from tests.support.waiting import LIMIT, wait_until

MARKS = [first_tier]


class PythonApiTests(SynchronousTestCase):
    def find_page(self):
        return PAGE

    def setUp(self):
        temporary = TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        self.directory = directory = Path(temporary.name)
        self.control, self.log = directory / "control.sock", directory / "log"
        self.page = self.find_page()
        file = json.loads(example("json", self.page))
        file |= {"state_dir": str(directory / "state"), "control": str(self.control)}
        for server, port in zip(file["servers"].values(), free_ports("127.0.0.1", 3), strict=True):
            server["port"] = port
        (directory / "flip.json").write_text(json.dumps(file))
        (directory / "app.tac").write_text(example("python", self.page))
        self.node = Process([str(BIN / "twistd"), *FOREGROUND, "-y", "app.tac"], self.log)
        self.addCleanup(self.node.close)
        wait_until(self.boot, lambda: tail(self.log))

    def boot(self):
        """Return the node's boot ID, or None while it does not answer."""
        try:
            return request(self.control, "status")["boot"]
        except ControlUnavailable:
            return None

    def test_examples_print_what_the_page_shows(self):
        doctest = [sys.executable, "-m", "doctest", "-v", str(self.page)]
        ran = subprocess.run(doctest, cwd=self.directory, capture_output=True, text=True)
        assert_that(ran.returncode, equal_to(0), ran.stdout + tail(self.log))
        assert_that(ran.stdout.count("\nok\n"), equal_to(self.page.read_text().count(">>> ")))
        answer = request(self.control, "where", what="backup", timeout=LIMIT)
        assert_that(answer["points"], contains_exactly(has_entries(system="jobs", datum="backup")))

    def test_embedded_node_restarts_with_its_id_and_stops_on_sigterm(self):
        before = self.boot()
        request(self.control, "restart", timeout=LIMIT)
        wait_until(lambda: self.boot() not in (None, before), lambda: tail(self.log))
        self.node.send(signal.SIGTERM)
        assert_that(self.node.wait(10), equal_to(-signal.SIGTERM), tail(self.log))


class LastReleasePythonApiTests(PythonApiTests):
    """The examples of the last release's page run unchanged."""

    def find_page(self):
        require("git")
        args = ["git", "-C", ROOT, "show", f"{LAST_RELEASE}:{PAGE.relative_to(ROOT)}"]
        shown = subprocess.run(args, capture_output=True, check=False)
        if shown.returncode:
            raise SkipTest(f"this checkout does not have commit {LAST_RELEASE}")
        page = self.directory / PAGE.name
        page.write_bytes(shown.stdout)
        return page

    def test_names_that_only_its_text_shows(self):
        path = self.directory / "flip.json"
        loaded, value = config.load_cluster(path)
        assert_that(value, equal_to(json.loads(path.read_text())))
        assert_that(loaded, instance_of(config.Config))
        assert_that(loaded.servers["web1"], instance_of(config.Server))
        assert_that(loaded.systems["jobs"], instance_of(config.System))
        with self.assertRaises(errors.FlipError) as caught:
            config.load(path, id="web3")
        assert_that(caught.exception.problems, contains_exactly(instance_of(config.Problem)))
        with self.assertRaises(errors.RequestRefused):
            request(self.control, "unknown", timeout=LIMIT)
