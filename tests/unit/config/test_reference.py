"""Tests for docs/reference/configuration.md."""

from __future__ import annotations

import json
from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.manual.pages import read_page, sections
from flip.config import load
from flip.config.settings import SERVER, TOP
from flip.config.system_settings import SYSTEM
from flip.config.validation import warnings
from tests.support.matchers import only_contains

PAGE = "reference/configuration"


class ReferenceTests(SynchronousTestCase):
    """The page, with the tables that are generated from the declarations."""

    def setUp(self) -> None:
        self.page = read_page(PAGE)
        self.rules = sections(PAGE)["errors-and-warnings"]

    def test_every_setting_has_a_row(self) -> None:
        for setting in (*TOP, *SERVER, *SYSTEM):
            assert_that(self.page, contains_string(f"\n| `{setting.name}` | "))

    def test_every_table_row_has_the_right_number_of_columns(self) -> None:
        for text, bars in (self.page.replace(self.rules, ""), 5), (self.rules, 3):
            rows = [line for line in text.splitlines() if line.startswith("|")]
            assert_that({row.count("|") for row in rows}, only_contains(bars))

    def test_each_kind_of_warning_has_one_line(self) -> None:
        assert_that(self.rules.count("\n- "), equal_to(len(warnings.RULES + warnings.FILE_RULES)))

    def test_example_warns_only_about_its_interface(self) -> None:
        description = json.loads(self.page.split("```json\n")[1].split("```")[0])
        path = Path(self.mktemp())
        path.write_text(json.dumps(description))
        path.chmod(0o600)
        config = load(path, id="a", environ={"HOME": "/home/op"})
        places = {warning.place for warning in config.warnings}
        assert_that(places - {"cluster.system.ip.config.interface"}, empty())
