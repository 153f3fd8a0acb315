"""The manual still has what the scenarios of `make test-hosts`, which CI does not run, follow."""

import re
from pathlib import Path

from hamcrest import assert_that, calling, empty, has_length, is_not, raises
from twisted.trial.unittest import SynchronousTestCase

from tests import manual

HOSTS = Path(__file__).parent / "hosts"
PROCEDURES = {name: one for name, one in vars(manual).items() if isinstance(one, manual.Procedure)}


def _source(*names):
    return "".join((HOSTS / name).read_text() for name in names)


class ManualTests(SynchronousTestCase):
    def test_every_procedure_has_its_heading_its_commands_and_a_scenario(self):
        scenarios = _source("procedures.py", "migration.py")
        for procedure in PROCEDURES.values():
            assert_that(procedure.commands(), has_length(len(procedure.steps)))
        followed = {*re.findall(r"manual\.([A-Z_]+)", scenarios)}
        assert_that(PROCEDURES.keys() - followed, empty())

    def test_services_guide_has_the_sections_that_its_scenarios_read(self):
        headings = re.findall(r'guide\("(.*?)"\)', _source("database.py", "services.py"))
        assert_that(headings, is_not(empty()))
        for heading in headings:
            assert_that(manual.blocks("guides/services.md", heading), is_not(empty()), heading)

    def test_missing_heading_or_different_commands_are_noticed(self):
        for change in (
            {"heading": "Rotate the tyres"},
            {"steps": manual.ROTATE_KEY.steps[:-1]},
            {"steps": manual.ROTATE_KEY.steps[::-1]},
        ):
            commands = manual.ROTATE_KEY._replace(**change).commands
            assert_that(calling(commands), raises(AssertionError))
