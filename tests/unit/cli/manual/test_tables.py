"""Tests for `flip.cli.manual.tables`, and for the placeholders of its tables in the manual."""

import re
import subprocess
import sys
from typing import get_args, get_type_hints, is_typeddict

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, has_length
from twisted.trial.unittest import SynchronousTestCase

from flip.base.alarms import AlarmCode
from flip.cli.manual import pages
from flip.cli.manual.tables.comments import SourceFile
from flip.cli.manual.tables.markdown import TABLES, markdown_table
from flip.cluster.journal.store import Event, EventDetails
from flip.control.web.metric_catalog import Metric
from flip.monitoring.assessment import status_types
from flip.monitoring.history.events import plain
from tests.support.checkout import ROOT
from tests.support.links import LINK
from tests.support.matchers import has_entries, has_items
from tests.support.tables import rows_by_name


def paths(declared):
    """Yield the path of each field of a type, without the steps for lists and keys."""
    if is_typeddict(declared):
        for name, inner in get_type_hints(declared).items():
            yield name
            yield from (f"{name}.{path}" for path in paths(inner))
    for inner in get_args(declared):
        yield from paths(inner)


def documented_paths(table, prefix=""):
    return [prefix + re.sub(r"\[\]|\.NAME", "", path) for path in rows_by_name(table)]


class MeaningTests(SynchronousTestCase):
    """Everything that the code declares has a row with a meaning."""

    def test_every_row_has_a_meaning(self):
        for table in TABLES:
            rows = rows_by_name(table)
            meanings = {
                name: row.get("meaning", row.get("description")) for name, row in rows.items()
            }
            assert_that([name for name, text in meanings.items() if not text], empty(), table)

    def test_every_field_of_the_status_has_a_row(self):
        documented = [
            *documented_paths("node fields"),
            *documented_paths("service fields", "data."),
            *documented_paths("member fields", "members."),
            *documented_paths("system fields", "systems."),
        ]
        assert_that(sorted(documented), equal_to(sorted(paths(status_types.NodeStatus))))
        assert_that(documented, has_length(greater_than(150)))

    def test_every_field_of_the_answer_about_owners_has_a_row(self):
        assert_that(documented_paths("where fields"), equal_to([*paths(status_types.WhereAnswer)]))

    def test_every_field_of_an_event_has_a_row(self):
        details = EventDetails(
            **dict.fromkeys(EventDetails.__struct_fields__, "set") | {"unserved": 1}
        )
        fields = plain(Event(0.0, "taken", "", about=details))
        assert_that(rows_by_name("event fields").keys(), equal_to(fields.keys()))

    def test_every_metric_has_a_row_with_its_labels(self):
        names = rows_by_name("metrics")
        families = [name.partition("{")[0] for name in names]
        assert_that(families, equal_to([metric.family_name for metric in Metric]))
        assert_that(names, has_items("flip_verdict", "flip_moves_total{system,reason}"))

    def test_path_shows_the_lists_and_keys_on_the_way_to_a_field(self):
        expected = ("guard.device.path", "troubles[].code", "voting.granted.NAME.NAME.to")
        assert_that(rows_by_name("node fields"), has_items(*expected))

    def test_action_of_an_alarm_is_its_remedy_unless_the_comment_has_one(self):
        actions = {code: row["action"] for code, row in rows_by_name("alarms").items()}
        expected = {
            AlarmCode.HOOK_FAILED: "fix the hook, then run `flip retry`",
            AlarmCode.STARTING: "none",
            AlarmCode.STOPPING: "none, unless `down` fails",
        }
        assert_that(actions, has_entries(expected))

    def test_tables_need_only_the_standard_library(self):
        """setup.py generates them in an environment without flip's libraries."""
        program = "import flip.cli.manual.pages as pages; pages.topics()"
        subprocess.run([sys.executable, "-S", "-c", program], cwd=ROOT, check=True)


class PlaceholderTests(SynchronousTestCase):
    """The pages as they are committed, and as a reader of the repository sees them."""

    def placeholders(self):
        """Yield each placeholder with its page."""
        for page in pages.page_names():
            text = (pages.DIRECTORY / f"{page}.md").read_text()
            for placeholder in pages.PLACEHOLDER.finditer(text):
                yield page, placeholder

    def test_every_table_is_on_one_page(self):
        names = [placeholder[1] for _, placeholder in self.placeholders()]
        assert_that(sorted(names), equal_to(sorted(TABLES)))

    def test_note_gives_the_command_that_prints_the_table(self):
        topics = pages.topics()
        for _, placeholder in self.placeholders():
            (topic,) = re.findall(r"`flip explain (\S+)`", placeholder[0])
            assert_that(topics[topic].text, contains_string(markdown_table(placeholder[1])), topic)

    def test_note_links_to_the_file_that_declares_the_rows(self):
        for page, placeholder in self.placeholders():
            (link,) = LINK.findall(placeholder[0])
            source = (pages.DIRECTORY / page).parent.joinpath(link).read_text()
            first_name = next(iter(rows_by_name(placeholder[1]))).partition("{")[0]
            self.assertRegex(source, rf'"{first_name}"|    {first_name}: ', placeholder[1])

    def test_page_with_its_tables_has_no_trace_of_the_placeholders(self):
        for page, _ in self.placeholders():
            assert_that(re.findall(r"(?m)^(?:<!--|>).*", pages.read_page(page)), empty(), page)

    def test_text_around_a_placeholder_is_kept(self):
        text = pages.with_tables("Before.\n\n<!-- table: metrics -->\n> A\n> note.\n\nAfter.\n")
        assert_that(text, equal_to(f"Before.\n\n{markdown_table('metrics')}\nAfter.\n"))


SOURCE = """
class Base(TypedDict):
    # A heading
    #: a meaning
    #: on two lines
    #: Shown as: A
    #: LABEL
    first: int

class Derived(Base):
    #: too far above

    second: str  # a remark

Keyword = TypedDict("Keyword", {
    #: a key
    "for": float,
})
Kind = Literal[
    #: a value
    "up",
    "down",
]
"""


class CommentTests(SynchronousTestCase):
    """Reading the comments of declarations."""

    def members(self, name):
        members = SourceFile(SOURCE).members(name)
        return [(member.name, member.text, member.labelled) for member in members]

    def test_lines_directly_above_are_joined_and_split_at_labels(self):
        first = ("first", "a meaning on two lines", {"Shown as": "A LABEL"})
        assert_that(self.members("Derived"), equal_to([first, ("second", "", {})]))

    def test_keys_and_values_of_literals_have_comments_too(self):
        assert_that(self.members("Keyword"), equal_to([("for", "a key", {})]))
        assert_that(self.members("Kind"), equal_to([("up", "a value", {}), ("down", "", {})]))
