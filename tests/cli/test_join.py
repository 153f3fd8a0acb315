"""Tests for `flip invite` and `flip join`: from one server's cluster to a new server's file."""

from __future__ import annotations

import copy
import io
import json
import os
import stat
import sys
from pathlib import Path
from shutil import rmtree
from tempfile import mkdtemp
from typing import Any

import msgspec
from hamcrest import (
    assert_that,
    calling,
    contains_string,
    empty,
    equal_to,
    has_entries,
    has_length,
    raises,
)
from twisted.trial.unittest import SynchronousTestCase

import flip.control.client
from flip.cli.installation import invitation
from flip.consensus.acceptor_store import AcceptorState
from flip.consensus.revision import encode, first
from flip.errors import NoFirstRevision
from tests.cli.case import CommandCase
from tests.config.case import GOOD

CONTENT: dict[str, Any] = {
    "id": "web4",
    "key": "päss",
    "servers": {"web1": {"ip": "192.0.2.1", "port": 2200}},
}


class InvitationTests(SynchronousTestCase):
    """The line, and what becomes of it on its way."""

    def setUp(self) -> None:
        self.line = invitation.write(CONTENT)

    def read(self, text: str, encoding: str = "utf-8") -> Any:
        return invitation.read(io.BytesIO(text.encode(encoding)))

    def test_ways(self) -> None:
        """Mail programs, shells, editors and terminals leave it readable."""
        line = self.line
        wrapped = [line[at : at + 60] for at in range(0, len(line), 60)]
        for text in (
            line,
            f"\ufeff'{line}'\r\n",
            f"web1:~# flip invite web4 | tee flipjoin\nFor 'flip join' on web4:\n{line}\nweb1:~#",
            "".join(f"> {part}=\r\n" for part in wrapped),
            "\u00a0\n\n".join(wrapped).upper(),
            f"echo '{line}' | ssh web4 flip join",
        ):
            assert_that(self.read(text), equal_to(CONTENT), text)
        assert_that(self.read(f"“{line}”\r\n", "utf-16"), equal_to(CONTENT))

    def test_no_further(self) -> None:
        """In a terminal the first newline is enough."""
        lines = iter([self.line.encode() + b"\n", b"the shell's"])
        invitation.read(lines)
        assert_that(next(lines), equal_to(b"the shell's"))

    def test_not_whole(self) -> None:
        """What is missing or wrong is said, wherever it is."""
        line, start = self.line, len(invitation.MARK)
        for at in range(start, len(line)):
            assert_that(calling(self.read).with_args(line[:at]), raises(ValueError, "is truncated"))
            other = "b" if line[at] == "a" else "a"
            changed = f"{line[:at]}{other}{line[at + 1 :]}"
            assert_that(calling(self.read).with_args(changed), raises(ValueError, "copy"))
        for text in ("", "web4", line[1:]):
            assert_that(calling(self.read).with_args(text), raises(ValueError, "no invitation"))


class JoinTests(CommandCase):
    """A new server."""

    def join(self, text: str, *words: str) -> int:
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
        return self.flip("join", "-c", str(self.path), *words)

    def test_written(self) -> None:
        """The file is its owner's alone; the same line again is no mistake."""
        for _ in range(2):
            assert_that(self.join(invitation.write(CONTENT)), equal_to(0))
            assert_that(json.loads(self.path.read_text()), equal_to(CONTENT))
            assert_that(stat.S_IMODE(self.path.stat().st_mode), equal_to(0o600))
        assert_that(self.out.getvalue(), contains_string(f"twistd -n flip -c {self.path}\n"))

    def test_former_key(self) -> None:
        """Who was away while the key changed starts anew, or nobody would hear it."""
        state = Path(mkdtemp())  # short enough for a socket
        self.addCleanup(rmtree, state)
        os.environ["XDG_STATE_HOME"] = str(state)
        self.patch(os, "geteuid", lambda: 1000)
        known = state / "flip/web4/agreement.json"
        known.parent.mkdir(parents=True)
        servers = CONTENT["servers"] | {"web4": {"ip": "192.0.2.4", "port": 2200}}
        line = invitation.write(CONTENT | {"servers": servers})
        for key, kept in (("päss", True), ("leaked", False)):
            page = AcceptorState("disk", 2, encode(first({"key": key, "cluster": {}}, {})))
            known.write_bytes(msgspec.json.encode(page))
            assert_that(self.join(line), equal_to(0))
            assert_that(known.exists(), equal_to(kept), self.err.getvalue())

    def test_typed(self) -> None:
        """In a terminal nobody has to know of Ctrl-D when something is missing."""
        typed = io.BytesIO(f"{invitation.write(CONTENT)[:50]}\n\nthe shell's".encode())
        terminal = io.TextIOWrapper(typed)
        self.patch(terminal, "isatty", lambda: True)
        self.patch(sys, "stdin", terminal)
        assert_that(self.flip("join", "-c", str(self.path)), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("is truncated"))
        assert_that(typed.read(), equal_to(b"the shell's"))

    def test_another_file(self) -> None:
        """Nothing is overwritten."""
        self.write()
        assert_that(self.join(invitation.write(CONTENT)), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("exists with different content"))
        assert_that(json.loads(self.path.read_text()), equal_to(GOOD))

    def test_no_place(self) -> None:
        """A directory that is not there is perhaps misspelt."""
        self.path /= "a/b"
        assert_that(self.join(invitation.write(CONTENT)), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("No such file or directory"))

    def test_argument(self) -> None:
        """The line is no argument, and is not repeated."""
        line = invitation.write(CONTENT)
        assert_that(self.join("", line), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("visible to all users"))
        assert_that(line in self.err.getvalue(), equal_to(False))


class InviteTests(CommandCase):
    """A node that agrees to everything, and answers as one of three."""

    def setUp(self) -> None:
        super().setUp()
        self.file = copy.deepcopy(GOOD)
        self.revision, self.founded = 3, False
        self.witness: Any = None
        self.patch(flip.control.client, "request", self.answer)

    def answer(self, path: object, command: str, **request: Any) -> Any:
        if command == "config":
            return {"revision": self.revision, "file": self.file, "former": None}
        if command == "first-revision":
            if not self.founded:
                raise NoFirstRevision("flip1: unreachable")
            return 1
        if command == "status":
            return {"witness": self.witness}
        outcome = "in force" if request["file"] == self.file else "not asked"
        if not request.get("dry"):
            self.file, outcome = request["file"], "decided"
        return {"changes": [], "moves": [], "revision": self.revision, "outcome": outcome}

    def invite(self, *words: str) -> int:
        self.out.truncate(0)
        self.out.seek(0)
        return self.flip("invite", "--socket", "/nowhere", "--yes", *words)

    def invited(self) -> Any:
        """What the one line says."""
        assert_that(self.out.getvalue().splitlines(), has_length(1))
        return invitation.read([self.out.getvalue().encode()])

    def test_member_without_quorum(self):
        """The second node of a pair can be invited again, although nothing can be committed."""

        def answer(path, command, **request):
            assert command != "apply"
            return self.answer(path, command, **request)

        self.patch(flip.control.client, "request", answer)
        assert_that(self.invite("flip1"), equal_to(0))

    def test_new(self) -> None:
        """All want it, and it learns where they are, and nothing of their data."""
        self.witness = {"answered": {"192.0.2.254": 0.1}}
        words = ("web4", "192.0.2.4", "--port", "2204", "--systems", "ip")
        for _ in range(2):
            assert_that(self.invite(*words), equal_to(0))
            found = self.invited()
            assert_that(found, has_entries(id="web4", key=GOOD["key"]))
            assert_that(found["witness"], equal_to({"ping": ["192.0.2.254"]}))
            assert_that(found["servers"]["web4"], equal_to({"ip": "192.0.2.4", "port": 2204}))
            assert_that(found["servers"], has_entries(flip1={"ip": "127.0.0.1", "port": 2201}))
        assert_that(self.file["servers"]["web4"]["systems"], equal_to(["ip"]))
        assert_that(self.file["quorum"], equal_to(3))  # a majority of four

    def test_known(self) -> None:
        """The id of one that is known is enough; another one of its name is refused."""
        assert_that(self.invite("flip1"), equal_to(0))
        assert_that(self.invited()["id"], equal_to("flip1"))
        assert_that(self.invite("flip1", "192.0.2.4"), equal_to(2))
        expected = (
            'server "flip1" already exists as 127.0.0.1 port 2201 with ip, not 192.0.2.4 port 2200'
        )
        assert_that(self.err.getvalue(), contains_string(expected))
        assert_that(self.invite("web4"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("specify its IP address too"))
        assert_that(self.out.getvalue(), empty())

    def test_first_revision(self) -> None:
        """It is committed, so that the replacement of a host can fetch it."""
        self.revision, self.founded = 0, True
        assert_that(self.invite("flip1"), equal_to(0))

    def test_by_files(self) -> None:
        """Who go by their own files have nothing that they could tell it."""
        self.revision = 0
        assert_that(self.invite("flip1"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("copy that file"))
        assert_that(self.out.getvalue(), empty())
