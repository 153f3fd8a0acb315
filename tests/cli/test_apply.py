"""Tests for the checks that `flip apply` makes before it contacts a node."""

from __future__ import annotations

from hamcrest import assert_that, contains_string, equal_to

from tests.cli.case import CommandCase


class SizeTests(CommandCase):
    """A file that is too large for a revision."""

    def test_oversized_file_is_refused_before_validation(self) -> None:
        self.description["no such setting"] = "x" * 16 * 1024 * 1024
        assert_that(self.flip("apply", self.write()), equal_to(2))
        assert_that(self.err.getvalue(), contains_string("16.0 MiB"))
        assert_that(self.err.getvalue().count("no such setting"), equal_to(0))
