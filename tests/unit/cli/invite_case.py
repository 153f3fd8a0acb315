"""A base class for tests of `flip invite`."""

from __future__ import annotations

import copy
from typing import Any

from hamcrest import (
    assert_that,
    has_length,
)

import flip.control.client
from flip.cli.installation import invitation
from flip.errors import NoFirstRevision
from tests.unit.cli.case import CommandCase
from tests.unit.config.case import GOOD


class InviteCase(CommandCase):
    """`flip invite`, against a fake node of a three-node cluster."""

    def setUp(self) -> None:
        super().setUp()
        self.file = copy.deepcopy(GOOD)
        self.revision, self.founded = 3, False
        self.witness: Any = None
        self.patch(flip.control.client, "request", self.answer)

    def answer(self, path: object, command: str, **request: Any) -> Any:
        if command == "config":
            return {
                "revision": self.revision,
                "file": self.file,
                "former": None,
                "seen": "that file",
                "key_file": self.description.get("key_file"),
            }
        if command == "first-revision":
            if not self.founded:
                raise NoFirstRevision("flip1: unreachable")
            return 1
        if command == "status":
            return {"id": "flip", "witness": self.witness, "config": {"path": str(self.path)}}
        outcome = "in force" if request["file"] == self.file else "not asked"
        if not request.get("dry"):
            self.file, outcome = request["file"], "decided"
        return {
            "changes": [],
            "moves": [],
            "releases": [],
            "uncertain": [],
            "revision": self.revision,
            "outcome": outcome,
            "seen": "that file",
        }

    def invite(self, *words: str) -> int:
        self.out.truncate(0)
        self.out.seek(0)
        return self.flip("invite", "--socket", "/nowhere", "--yes", *words)

    def invited(self) -> Any:
        """Decode the invitation, which must be the only line of output."""
        assert_that(self.out.getvalue().splitlines(), has_length(1))
        return invitation.read([self.out.getvalue().encode()])
