"""Tests for ``flip explain``."""

import re
from pathlib import Path

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_item,
    has_length,
    is_not,
)

from flip.base.alarms import AlarmCode
from flip.cli.manual import entries, pages
from flip.cli.manual.moved import ENDED, MERGED, MOVED
from flip.cli.manual.tables.settings import SECTIONS
from flip.cli.manual.terminal import show
from flip.cli.page import Page
from flip.config.declarations import structure
from flip.config.sections.address_settings import CONFIG
from flip.config.settings import schema
from tests.support.checkout import ROOT
from tests.support.lazy_imports import patch_source
from tests.unit.cli.case import CommandCase

INTERVAL = "cluster.system.NAME.check.interval"


def paths_in(part, path=""):
    """Yield the path of each setting in a JSON schema, as an error message would give it."""
    if not isinstance(part, dict):
        return
    for name, child in part.get("properties", {}).items():
        yield f"{path}.{name}"
        yield from paths_in(child, f"{path}.{name}")
    yield from paths_in(part.get("additionalProperties"), f"{path}.web")
    yield from paths_in(part.get("items"), f"{path}[0]")
    choices = [choice for key in ("anyOf", "oneOf", "allOf") for choice in part.get(key, ())]
    for choice in (*choices, part.get("then"), part.get("else")):
        yield from paths_in(choice, path)


class ExplainTests(CommandCase):
    """The command, with the real manual."""

    def setUp(self):
        super().setUp()
        parsed = entries.entries()
        self.parse_again = patch_source(self, entries, "entries", lambda: parsed)

    def printed(self):
        text = self.out.getvalue()
        self.out.seek(0)
        self.out.truncate()
        return text

    def explain(self, *words):
        assert_that(self.flip("explain", *words), equal_to(0), self.err.getvalue())
        return self.printed()

    def titles(self, *words):
        return re.findall(r"^(\S+) \((?:alarm|setting)\)$", self.explain(*words), re.M)

    def test_every_alarm_code_is_explained(self):
        for code in AlarmCode:
            text = self.explain(code)
            assert_that(text, contains_string(f"{code} (alarm)"))
            assert_that(text, contains_string(f"Severity: {code.severity.name.lower()}"))

    def test_every_declared_setting_is_explained_with_its_own_text(self):
        for settings in SECTIONS.values():
            for setting in settings:
                texts = [passage.text for passage in entries.look_up(setting.name)]
                assert_that(texts, has_item(contains_string(setting.text)))

    def test_every_path_in_the_schema_has_one_entry_which_mentions_it(self):
        addresses = paths_in(structure("", CONFIG), "cluster.system.web.config")
        paths = {*paths_in(schema()), *addresses}
        assert_that(paths, has_length(greater_than(130)))
        for path in paths:
            found = entries.look_up(path)
            if path.count(".") > 1:
                assert_that(found, has_length(1), path)
            name = path.rpartition(".")[2]
            assert_that(found[0].text, contains_string(name))
            assert_that(entries.look_up(name), has_item(found[0]))

    def test_names_are_accepted_as_they_are_typed_or_pasted(self):
        for title, spellings in {
            "node-down": [
                "NODE_DOWN",
                "[node-down]",
                "node down",
                "ALARM web2 is down. Start flip on web2 [node-down]",
                'code="node-down",severity="warning"',
            ],
            "ping_timeout": ["Ping-Timeout", '"ping_timeout":', "`pingTimeout`"],
            INTERVAL: [
                INTERVAL,
                "check.interval",
                "web.check.interval",
                "cluster.system.web.check[1].interval:",
                'cluster.system."www.example.com".check.interval',
                "cluster.system.www.example.com.check.interval",  # the shell has removed the quotes
                "cluster.system.http.check.interval",
            ],
            "servers.ID.port": ["servers.port", "servers.a.port", "servers.a.example.com.port"],
            "servers.ID.systems": ["servers.a.systems[0]"],
            "servers": ["servers.a"],
            "cluster.system.NAME.data": ['cluster.system.ip.data."192.0.2.10"'],
            "cluster.system.NAME.data.prefer": [
                'cluster.system.ip.data."192.0.2.10".prefer',
                "cluster.system.ip.data.192.0.2.10.prefer",
            ],
            "cluster.system.NAME.config": ["cluster.system.web.config.own_parameter"],
        }.items():
            for spelling in spellings:
                assert_that(self.titles(*spelling.split()), equal_to([title]), spelling)

    def test_name_with_several_meanings_shows_all(self):
        others = ["cluster.system.NAME.cloud.interval", "cluster.system.NAME.config.announce"]
        expected = ["witness.interval", INTERVAL, *others]
        assert_that(self.titles("interval"), equal_to(expected))

    def test_unknown_name_gets_suggestions_and_status_2(self):
        for name, advice in {
            "node-dwon": "mean: node-down",
            "cluster.system.web.check.intervall": "mean: interval",
            "cluster.system.web.check.lease": "mean: lease",
            "http.port": "mean: port",
            "starttls": "mean: smtp_tls",
            "guides/hook": "mean: guides/hooks",
            "drain": "flip drain --help",
            "../README": "lists all names",
            "": "lists all names",
        }.items():
            assert_that(self.flip("explain", name), equal_to(2), name)
            assert_that(self.err.getvalue(), contains_string(advice))
        assert_that(self.printed(), equal_to(""))

    def test_no_name_lists_all(self):
        names = {setting.name for settings in SECTIONS.values() for setting in settings}
        assert_that({*AlarmCode, *names} - {*re.split(r"[,\s]+", self.explain())}, empty())

    def test_entries_fit_the_terminal_and_have_no_markup(self):
        show([entry.passage for entry in entries.entries()], Page())
        assert_that(re.findall(r"`|\*\*|\]\(|^(?!  \[\d).{81}", self.printed(), re.M), empty())

    def test_pages_keep_every_word_and_their_links_become_topics(self):
        topics = pages.topics()
        for page in pages.page_names():
            show([topics[page]], Page())
            text = self.printed()
            source = re.sub(r"\]\(\S+?\)|```.*|<!--(?s:.*?)-->", " ", topics[page].text)
            assert_that({*re.findall(r"\w+", source)} - {*re.findall(r"\w+", text)}, empty(), page)
            assert_that({*re.findall(r"\d\] flip explain (.*)", text)} - {*topics}, empty())

    def test_footnote_prints_only_the_linked_section(self):
        (topic,) = re.findall(r"\[1\] flip explain (.*)", self.explain("not-eligible"))
        assert_that(self.explain(topic), contains_string("handing over before it stops"))
        text = self.explain("docs/reference/alarms.md#log-messages")
        assert_that(text, contains_string("\nNetwork\n"))
        assert_that(text, is_not(contains_string("address-conflict")))

    def test_released_topics_lead_to_the_sections_that_have_moved(self):
        for fragment in ("alarms", "log-messages"):
            text = self.explain(f"operations/troubleshooting/{fragment}")
            assert_that(text, contains_string(f"flip explain reference/alarms/{fragment}"))

    def test_released_topics_name_the_file_outside_the_manual_that_has_their_text(self):
        for topic, file in {
            "internals/releasing": "packaging/README.md",
            "internals/testing/samples": "tests/README.md",
            "docs/internals/testing.md#mutation-testing": "tests/simulated/README.md",
        }.items():
            assert_that(self.explain(topic), contains_string(f"'{file}'"))
        assert_that([file for file in MOVED.values() if not (ROOT / file).is_file()], empty())

    def test_topics_of_a_merged_page_lead_to_their_present_text(self):
        present = self.explain("guides/virtual-ips/peer-probes")
        assert_that(self.explain("docs/reference/addresses.md#peer-probes"), equal_to(present))
        assert_that({*MERGED.values()} - {*pages.topics()}, empty())

    def test_released_topics_about_an_unsupported_version_lead_to_its_section(self):
        (topic,) = re.findall(r"\[1\] flip explain (.*)", self.explain(ENDED[0]))
        assert_that(self.explain(topic), contains_string("0.5.0"))

    def test_missing_manual_is_reported(self):
        self.parse_again()
        self.patch(pages, "DIRECTORY", Path(self.mktemp()))
        assert_that(self.flip("explain", "lease"), equal_to(1))
        assert_that(self.err.getvalue(), contains_string("Reinstall flip"))
