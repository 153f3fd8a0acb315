"""Runs the examples of docs/reference/python.md against the node that the last one embeds."""

import json
import re
import signal
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_exactly, equal_to, has_entries
from twisted.trial.unittest import SynchronousTestCase

from flip.control.client import request
from tests.launcher import BIN, FOREGROUND, Process, tail
from tests.ports import free_ports
from tests.waiting import LIMIT, wait_until

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "python.md"


def example(language):
    (text,) = re.findall(rf"^```{language}\n(.*?)^```$", PAGE.read_text(), re.M | re.S)
    return text


class PythonApiTests(SynchronousTestCase):
    def test_examples_print_what_the_page_shows(self):
        temporary = TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        directory = Path(temporary.name)
        control, log = directory / "control.sock", directory / "log"
        file = json.loads(example("json"))
        file |= {"state_dir": str(directory / "state"), "control": str(control)}
        for server, port in zip(file["servers"].values(), free_ports("127.0.0.1", 3), strict=True):
            server["port"] = port
        (directory / "flip.json").write_text(json.dumps(file))
        (directory / "app.tac").write_text(example("python"))
        node = Process([str(BIN / "twistd"), *FOREGROUND, "-y", "app.tac"], log)
        self.addCleanup(node.close)
        wait_until(lambda: control.exists() or not node.running, lambda: tail(log))
        answer = request(control, "where", what="backup", timeout=LIMIT)
        assert_that(answer["points"], contains_exactly(has_entries(system="jobs", datum="backup")))

        doctest = [sys.executable, "-m", "doctest", "-v", str(PAGE)]
        ran = subprocess.run(doctest, cwd=directory, capture_output=True, text=True, check=False)
        assert_that(ran.returncode, equal_to(0), ran.stdout + tail(log))
        assert_that(ran.stdout.count("\nok\n"), equal_to(PAGE.read_text().count(">>> ")))
        node.send(signal.SIGTERM)
        assert_that(node.wait(10), equal_to(-signal.SIGTERM), tail(log))
