"""Tests for `flip invite` and `flip join`."""

from __future__ import annotations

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
    raises,
)
from twisted.trial.unittest import SynchronousTestCase

import flip.control.client
from flip.cli.installation import invitation
from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.revision import encode, first
from tests.unit.cli.case import CommandCase
from tests.unit.cli.invite_case import InviteCase
from tests.unit.config.case import GOOD

CONTENT: dict[str, Any] = {
    "id": "web4",
    "key": "päss",
    "servers": {"web1": {"ip": "192.0.2.1", "port": 2200}},
}


class InvitationTests(SynchronousTestCase):
    """Reading an invitation that was copied between hosts."""

    def setUp(self) -> None:
        self.line = invitation.write(CONTENT)

    def read(self, text: str, encoding: str = "utf-8") -> Any:
        return invitation.read(io.BytesIO(text.encode(encoding)))

    def test_invitation_survives_quoting_wrapping_and_reencoding(self) -> None:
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

    def test_reading_stops_at_the_end_of_the_invitation(self) -> None:
        """In a terminal, the first newline is enough."""
        lines = iter([self.line.encode() + b"\n", b"the shell's"])
        invitation.read(lines)
        assert_that(next(lines), equal_to(b"the shell's"))

    def test_truncated_corrupt_or_missing_invitation_is_reported(self) -> None:
        line, start = self.line, len(invitation.MARK)
        for at in range(start, len(line)):
            assert_that(calling(self.read).with_args(line[:at]), raises(ValueError, "is truncated"))
            other = "b" if line[at] == "a" else "a"
            changed = f"{line[:at]}{other}{line[at + 1 :]}"
            assert_that(calling(self.read).with_args(changed), raises(ValueError, "copy"))
        for text in ("", "web4", line[1:]):
            assert_that(calling(self.read).with_args(text), raises(ValueError, "no invitation"))


class JoinTests(CommandCase):
    """`flip join` on a new host."""

    def join(self, text: str, *words: str) -> int:
        self.patch(sys, "stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
        return self.flip("join", "-c", str(self.path), *words)

    def test_key_file_of_an_earlier_installation_is_left_alone(self) -> None:
        key = self.path.with_suffix(".key")
        key.write_text("revoked\n")
        assert_that(self.join(invitation.write(CONTENT)), equal_to(0))
        assert_that(key.read_text(), equal_to("revoked\n"))

    def test_join_writes_a_private_file_and_is_idempotent(self) -> None:
        """Scripts read the key from this file, and from `flip config` on this node."""
        for _ in range(2):
            assert_that(self.join(invitation.write(CONTENT)), equal_to(0))
            assert_that(json.loads(self.path.read_text()), equal_to(CONTENT))
            assert_that(stat.S_IMODE(self.path.stat().st_mode), equal_to(0o600))
        assert_that(self.out.getvalue(), contains_string(f"twistd -n flip -c {self.path}\n"))

    def test_join_names_the_port_to_open(self) -> None:
        servers = CONTENT["servers"] | {"web4": {"ip": "192.0.2.4", "port": 2300}}
        assert_that(self.join(invitation.write(CONTENT | {"servers": servers})), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("port 2300"))

    def test_join_names_the_permissions_that_units_need(self) -> None:
        assert_that(self.join(invitation.write(CONTENT)), equal_to(0))
        assert_that(self.out.getvalue(), contains_string("'flip allow'"))

    def test_stored_revision_with_an_outdated_key_is_discarded(self) -> None:
        """A node that missed a key rotation could not otherwise reach its peers."""
        state = Path(mkdtemp())  # socket paths are limited in length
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

    def test_blank_line_ends_a_truncated_invitation_in_a_terminal(self) -> None:
        """The operator does not need to press Ctrl-D."""
        typed = io.BytesIO(f"{invitation.write(CONTENT)[:50]}\n\nthe shell's".encode())
        terminal = io.TextIOWrapper(typed)
        self.patch(terminal, "isatty", lambda: True)
        self.patch(sys, "stdin", terminal)
        assert_that(self.flip("join", "-c", str(self.path)), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("is truncated"))
        assert_that(typed.read(), equal_to(b"the shell's"))

    def test_existing_different_file_is_not_overwritten(self) -> None:
        self.write()
        assert_that(self.join(invitation.write(CONTENT)), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("exists with different content"))
        assert_that(json.loads(self.path.read_text()), equal_to(GOOD))

    def test_missing_directory_is_an_error(self) -> None:
        """The path may be misspelled."""
        self.path /= "a/b"
        assert_that(self.join(invitation.write(CONTENT)), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("No such file or directory"))

    def test_invitation_as_an_argument_is_refused_and_not_echoed(self) -> None:
        line = invitation.write(CONTENT)
        assert_that(self.join("", line), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("visible to all users"))
        assert_that(line in self.err.getvalue(), equal_to(False))


class InviteTests(InviteCase):
    def test_existing_server_is_invited_without_a_commit(self):
        """The second node of a pair can be invited again, although nothing can be committed."""

        def answer(path, command, **request):
            assert command != "apply"
            return self.answer(path, command, **request)

        self.patch(flip.control.client, "request", answer)
        assert_that(self.invite("flip1"), equal_to(0))

    def test_new_server_is_committed_and_gets_key_addresses_and_witness(self) -> None:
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

    def test_only_an_existing_server_is_invited_by_id_alone(self) -> None:
        """A different address for an existing ID is refused."""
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

    def test_invite_commits_the_first_revision_if_there_is_none(self) -> None:
        """The replacement of a host can then fetch it."""
        self.revision, self.founded = 0, True
        assert_that(self.invite("flip1"), equal_to(0))

    def test_invite_is_refused_if_the_first_revision_cannot_be_committed(self) -> None:
        self.revision = 0
        assert_that(self.invite("flip1"), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("copy that file"))
        assert_that(self.out.getvalue(), empty())


class EndlessInputTests(CommandCase):
    def test_only_the_start_of_the_input_is_read(self) -> None:
        self.patch(invitation, "MOST_INPUT", 100)
        for byte in (b"\0", b"\n"):
            stream = io.BytesIO(byte * 1000)
            self.patch(sys, "stdin", io.TextIOWrapper(stream))
            assert_that(self.flip("join", "-c", self.mktemp()), equal_to(2))
            assert_that(stream.tell(), equal_to(100))
