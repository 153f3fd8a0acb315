"""`flip status` and `flip health` import only what they need, because monitoring runs them often.

benchmarks/bench_commands.py measures the effect.
"""

from __future__ import annotations

import copy
import json
import os
import socketserver
import subprocess
import sys
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from threading import Thread

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import COMMANDS
from tests.support.checkout import ROOT
from tests.support.heavy_imports import HEAVY
from tests.support.marks import first_tier, slow
from tests.unit.cli.statuses import STATUS
from tests.unit.config.case import GOOD

MARKS = [slow, first_tier]

READING = {"inspect", "msgspec"}  # what it takes to validate a status
PROGRAM = """
import argparse, sys
argparse.ArgumentParser()  # which imports dataclasses since Python 3.14
before = set(sys.modules)
sys.stdout.isatty = lambda: True
from flip.cli import main
main()
print(*sys.modules.keys() - before, file=sys.stderr)
"""


class Node(socketserver.StreamRequestHandler):
    """Answers every request with a status."""

    def handle(self) -> None:
        if self.rfile.readline():
            self.wfile.write(json.dumps({"ok": True, "result": STATUS}).encode() + b"\n")


class ImportTests(SynchronousTestCase):
    """Each command runs on a terminal, with every way to select a node."""

    def setUp(self) -> None:
        self.directory = Path(mkdtemp())  # socket paths are limited in length
        self.addCleanup(rmtree, self.directory)
        self.control = str(self.directory / f"{STATUS['id']}.sock")
        server = socketserver.UnixStreamServer(self.control, Node)
        self.addCleanup(server.server_close)
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.shutdown)
        file = copy.deepcopy(GOOD) | {"control": "{id}.sock"}
        del file["id"]
        file["servers"] = {STATUS["id"]: {"ip": "127.0.0.1"}}
        (self.directory / "flip.json").write_text(f"// a comment\n{json.dumps(file)}")

    def check(self, *words: str, prints: str, unwanted: set[str]) -> None:
        others = {f"flip.cli.{module}" for name, module in COMMANDS.items() if name != words[0]}
        environ = {"PYTHONPATH": str(ROOT), "FLIP_RUNTIME_DIR": str(self.directory), "FLIP_ID": ""}
        for selection in ([], ["-c", "flip.json"], ["--socket", self.control]):
            done = subprocess.run(
                [sys.executable, "-c", PROGRAM, *words, *selection],
                cwd=self.directory,
                env={**os.environ, **environ, "TERM": "xterm"},
                capture_output=True,
                text=True,
                check=False,
            )
            assert_that(done.returncode, equal_to(0), done.stderr)
            assert_that(done.stdout, contains_string(prints))
            assert_that((unwanted | others) & {*done.stderr.split()}, empty(), str(selection))

    def test_health_imports_only_msgspec_and_does_not_determine_the_version(self) -> None:
        unwanted = (HEAVY - READING) | {"flip.base.version"}
        self.check("health", prints="| servers=", unwanted=unwanted)

    def test_json_status_imports_nothing_heavy_and_does_not_determine_the_version(self) -> None:
        self.check("status", "--json", prints='"members"', unwanted=HEAVY | {"flip.base.version"})

    def test_status_imports_only_msgspec(self) -> None:
        """It needs the version, to report that the node runs a different one."""
        self.check("status", prints="\x1b[1mNODE", unwanted=HEAVY - READING)


class PackageTests(SynchronousTestCase):
    """`flip.config` imports its contents on first use."""

    def test_every_public_name_can_be_imported(self) -> None:
        program = "from flip.config import *; import flip; assert not hasattr(flip.config, 'x')"
        subprocess.run([sys.executable, "-c", program], cwd=ROOT, check=True)
