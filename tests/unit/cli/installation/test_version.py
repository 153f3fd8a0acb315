"""Tests for `flip.cli.installation.version`."""

from __future__ import annotations

import json

from hamcrest import assert_that, contains_string, equal_to, has_entries, has_key, starts_with

import flip
from flip.cluster.wire.seal import PROTOCOL_VERSION
from tests.unit.cli.case import CommandCase


class VersionTests(CommandCase):
    """The command prints the versions that a bug report needs."""

    def test_one_line_has_flip_protocol_python_and_library_versions(self) -> None:
        assert_that(self.flip("version"), equal_to(0))
        text = self.out.getvalue()
        assert_that(
            text, starts_with(f"flip {flip.__version__} (protocol {PROTOCOL_VERSION}, Python 3.")
        )
        assert_that(text, contains_string("Twisted "))
        assert_that(text.count("\n"), equal_to(1))

    def test_version_flag_prints_only_the_flip_version(self) -> None:
        assert_that(self.flip("--version"), equal_to(0))
        assert_that(self.out.getvalue(), equal_to(f"flip {flip.__version__}\n"))

    def test_json_has_every_version(self) -> None:
        assert_that(self.flip("version", "--json"), equal_to(0))
        answer = json.loads(self.out.getvalue())
        assert_that(answer, has_entries(flip=flip.__version__, protocol=PROTOCOL_VERSION))
        for library in ("Python", "Twisted", "cryptography", "msgspec", "jsonschema"):
            assert_that(answer, has_key(library))
