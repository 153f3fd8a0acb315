"""Tests of `flip apply` that need no node."""

from __future__ import annotations

import json
import os
from pathlib import Path
from unittest.mock import patch

from hamcrest import assert_that, contains_string, equal_to, has_entries

from flip.cli import arguments
from flip.config.parsing import document
from flip.control import client
from flip.errors import RequestRefused
from tests.unit.cli.case import CommandCase


class SizeTests(CommandCase):
    """A file that is too large for a revision."""

    def test_oversized_file_is_refused_before_validation(self) -> None:
        self.description["no such setting"] = "x" * 15 * 1024 * 1024
        assert_that(self.flip("apply", self.write()), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("15.0 MiB as compact JSON"))
        assert_that(self.err.getvalue().count("no such setting"), equal_to(0))

    def test_file_that_does_not_fit_into_memory_is_invalid(self) -> None:
        with patch.object(document, "parse", side_effect=MemoryError):
            assert_that(self.flip("apply", self.write()), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("available memory"))


class PipeTests(CommandCase):
    """A file that can be read only once."""

    def test_piped_file_is_sent_to_the_node_that_it_names(self) -> None:
        file = self.description | {"id": "flip1", "control": "/nowhere/{id}"}
        answer = {
            "outcome": "in force",
            "changes": [],
            "moves": [],
            "releases": [],
            "uncertain": [],
        }
        for line in ("diff -", "apply - --yes", "diff -c -", "diff /dev/fd/{}"):
            reader, writer = os.pipe()
            self.addCleanup(os.close, reader)
            with open(writer, "w") as pipe:
                json.dump(file, pipe)
            self.patch(arguments, "STANDARD_INPUT", reader)
            with patch.object(client, "request", return_value=answer) as request:
                assert_that(self.flip(*line.format(reader).split()), equal_to(0))
            assert_that(request.call_args.args, equal_to((Path("/nowhere/flip1"), "apply")))
            assert_that(request.call_args.kwargs["file"], equal_to(file))


class WaitTests(CommandCase):
    """A wait for a fenced stop that ends without a commit."""

    def apply(self, end: BaseException, *options: str) -> int:
        preview = {
            "outcome": "not asked",
            "changes": ["a change"],
            "moves": [],
            "releases": [],
            "uncertain": [],
            "refusals": [],
            "seen": "that file",
        }
        with patch.object(client, "request", side_effect=[preview, end]):
            return self.flip("apply", self.write(), "--socket", "/nowhere", *options)

    def test_giving_up_prints_json_like_a_refusal(self) -> None:
        assert_that(self.apply(RequestRefused("The stop failed."), "--json"), equal_to(1))
        refusal = has_entries(changes=["a change"], refusals=["The stop failed."])
        assert_that(json.loads(self.out.getvalue()), refusal)
        assert_that(self.err.getvalue(), contains_string("The stop failed."))

    def test_interrupted_change_is_reported_as_abandoned(self) -> None:
        assert_that(self.apply(KeyboardInterrupt(), "--yes"), equal_to(130))
        assert_that(self.err.getvalue(), contains_string("abandoned"))

    def test_interrupted_reload_is_reported_as_abandoned(self) -> None:
        with patch.object(client, "request", side_effect=KeyboardInterrupt):
            assert_that(self.flip("reload", "--socket", "/nowhere"), equal_to(130))
        assert_that(self.err.getvalue(), contains_string("abandoned"))
