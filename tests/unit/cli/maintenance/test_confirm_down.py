"""Tests for `flip.cli.maintenance.confirm_down`."""

from __future__ import annotations

import json
import os
import socket
import sys
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from threading import Thread
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli import main
from flip.cli.maintenance import confirm_down
from tests.support.waiting import LIMIT
from tests.unit.cli.case import skip_version_check


class Terminal(StringIO):
    """Standard input that claims to be a terminal."""

    def isatty(self) -> bool:
        return True


class ConfirmDownTests(SynchronousTestCase):
    """The prompt, the request to the node, and the output."""

    def setUp(self) -> None:
        skip_version_check(self)
        directory = Path(mkdtemp())  # socket paths are limited in length
        self.addCleanup(rmtree, directory)
        self.path = directory / "control"
        self.requests: list[dict[str, Any]] = []
        self.patch(confirm_down, "_operator_name", lambda: "alice")

    def confirm(
        self, *words: str, answer: dict[str, Any] | None = None, typed: StringIO | None = None
    ) -> tuple[int, str, str]:
        """Run the command against a fake node; return the exit status, stdout and stderr."""
        self.patch(sys, "stdin", typed or StringIO())
        response = answer or {"ok": True, "result": None}
        with socket.socket(socket.AF_UNIX) as listening:
            listening.bind(str(self.path))
            listening.listen()
            listening.settimeout(LIMIT)

            def serve() -> None:
                connection, _ = listening.accept()
                with connection, connection.makefile("rwb") as stream:
                    line = stream.readline()
                    if line:
                        self.requests.append(json.loads(line))
                        stream.write(json.dumps(response).encode() + b"\n")

            server = Thread(target=serve, daemon=True)
            server.start()
            with redirect_stdout(StringIO()) as out, redirect_stderr(StringIO()) as errors:
                code = main(["confirm-down", "--socket", str(self.path), *words])
            if not self.requests:
                with socket.socket(socket.AF_UNIX) as end:
                    end.connect(str(self.path))
            server.join(LIMIT)
        return code, out.getvalue(), errors.getvalue()

    def request(self, *ids: str, force: bool = True) -> dict[str, Any]:
        return {"command": "confirm-down", "ids": [*ids], "force": force, "by": "alice"}

    def test_force_confirms_without_a_prompt(self) -> None:
        code, out, _ = self.confirm("--force", "flip1", "flip2")
        assert_that(code, equal_to(0))
        assert_that(out, contains_string("flip1, flip2: confirmed down until they return"))
        assert_that(self.requests, equal_to([self.request("flip1", "flip2")]))

    def test_without_force_or_a_terminal_the_nodes_refusal_is_printed(self) -> None:
        refusal = {"ok": False, "error": "Make sure, then --force."}
        code, _, errors = self.confirm("flip1", answer=refusal)
        assert_that(code, equal_to(1))
        assert_that(errors, contains_string("Make sure, then --force."))
        assert_that(self.requests, equal_to([self.request("flip1", force=False)]))

    def test_retyping_the_ids_confirms(self) -> None:
        for typed in ("flip1 flip2\n", " flip1, flip2 \n"):
            self.requests.clear()
            self.path.unlink(missing_ok=True)
            code, out, _ = self.confirm("flip1", "flip2", typed=Terminal(typed))
            assert_that(code, equal_to(0))
            assert_that(out, contains_string("retype the IDs: "))
            assert_that(self.requests, equal_to([self.request("flip1", "flip2")]))

    def test_typing_anything_else_sends_no_request(self) -> None:
        for typed in ("flip1\n", "yes\n", "flip2 flip1\n", "\n", ""):
            self.path.unlink(missing_ok=True)
            code, _, errors = self.confirm("flip1", "flip2", typed=Terminal(typed))
            assert_that(code, equal_to(1))
            assert_that(errors, contains_string("nothing was changed"))
        assert_that(self.requests, empty())

    def test_duplicate_ids_are_sent_once(self) -> None:
        self.confirm("--force", "flip1", "flip1")
        assert_that(self.requests, equal_to([self.request("flip1")]))


class OperatorNameTests(SynchronousTestCase):
    """The operator's name for the log."""

    def test_name_includes_the_user_who_ran_sudo(self) -> None:
        self.patch(os, "getuid", lambda: 0)
        self.patch(os, "environ", {})
        assert_that(confirm_down._operator_name(), equal_to("root"))
        self.patch(os, "environ", {"SUDO_USER": "alice"})
        assert_that(confirm_down._operator_name(), equal_to("alice (as root)"))

    def test_user_without_a_name_is_identified_by_uid(self) -> None:
        self.patch(os, "getuid", lambda: 123456)
        self.patch(os, "environ", {})
        assert_that(confirm_down._operator_name(), equal_to("user 123456"))
