"""A base class that runs commands and captures their output."""

from __future__ import annotations

import copy
import io
import json
import os
import shlex
import stat
import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout
from pathlib import Path
from typing import Any

from hamcrest import assert_that, equal_to, greater_than
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import arguments, main
from flip.config import paths
from tests.unit.config.case import GOOD


def skip_version_check(case: SynchronousTestCase) -> None:
    """Let a fake node answer only the requests of the command under test."""
    case.patch(arguments, "refuse_old_node", lambda control: None)


class CommandCase(SynchronousTestCase):
    """`flip` runs a command with streams that are not terminals."""

    def setUp(self) -> None:
        # Isolate the tests from nodes that run on this host.
        environ = {"COLUMNS": "80", "HOME": "/home/op", "FLIP_RUNTIME_DIR": ""}
        self.patch(os, "environ", {**os.environ, **environ})
        os.environ.pop("FLIP_ID", None)
        self.patch(paths, "SYSTEM_FILE", Path(self.mktemp(), "flip.json").absolute())
        skip_version_check(self)
        self.out, self.err = io.StringIO(), io.StringIO()
        self.patch(sys, "stdout", self.out)
        self.patch(sys, "stderr", self.err)
        self.description: dict[str, Any] = copy.deepcopy(GOOD)
        self.path = Path(self.mktemp())

    def write(self) -> str:
        """Write the description to a file, and return its path."""
        self.path.write_text(json.dumps(self.description))
        self.path.chmod(0o600)
        return str(self.path)

    def flip(self, *words: str) -> int:
        """Run a command and return its exit status; the output is in `out` and `err`."""
        return main(words)

    @contextmanager
    def expecting_private_output(self) -> Iterator[None]:
        """Redirect the output to a file that every user can read, which must become private."""
        path = Path(self.mktemp())
        with path.open("w") as file, redirect_stdout(file):
            path.chmod(0o644)
            yield
        assert_that(path.stat().st_size, greater_than(0))
        assert_that(stat.S_IMODE(path.stat().st_mode), equal_to(0o600))

    def type(self, line: str) -> int:
        """Run the arguments in a line of the shell, which may give standard input with ``<<<``."""
        words = shlex.split(line)
        for word in words:
            if word.startswith("<<<"):
                self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(word[3:].encode())))
        return self.flip(*(word for word in words if not word.startswith("<<<")))
