"""Tests for `flip.migration.importer.vippy` and the modules below it."""

import json

from hamcrest import (
    assert_that,
    contains_exactly,
    contains_string,
    equal_to,
    has_entries,
    has_item,
    is_not,
    starts_with,
)

from flip.migration.importer.model import Disposition, ImportOptions
from flip.migration.importer.vippy import convert
from tests.unit.migration.importer.case import OPTIONS, assert_no_unsafe_settings
from tests.unit.migration.importer.files import FileTestCase

EVERYTHING = """\
// The edge cluster.
{ chat: '239.0.0.7:4000',
  chat_interface: "all",
  'secret': "hidden",
  version: 3,
  nodes: ['red', "blu\\u0065",],
  vips: [ /* three groups */
    [{interface: "net0", ip: "10.0.0.10/24"}],
    ['blue',
     {interface: "net0", ip: "10.0.0.11", state: "preplumbed"}],
    [{interface: "net0", ip: "10.0.0.12/24"},
     {interface: "net0", ip: "10.0.0.13/24"}],
  ],
  interval: .25,
  stale: "2",
  mature: 8,
  "arp-cache": 60,
  notify: ["arp-cache"],
  management: "/run/edge.socket",
  plugins: ["ping.js"],
  colour: "green",
  logging: {
    driver: "syslog",
    facility: "local3",
    mask: {err: true, warning: true, info: false}}
}
"""


def vip(number, interface="net0"):
    return {"interface": interface, "ip": f"10.0.0.{number}"}


class VippyTestCase(FileTestCase):
    def file(self, vips, name="vippy.conf", **keys):
        return self.write(json.dumps({"nodes": ["red", "blue"], "vips": vips} | keys), name)


class ConversionTests(VippyTestCase):
    def test_settings_and_vips_are_converted_without_the_secret(self):
        result = convert([self.write(EVERYTHING)], OPTIONS)
        assert_no_unsafe_settings(result, OPTIONS)
        expected = {"gossip_interval": 250, "ping_timeout": 2000, "log_level": "warning"}
        assert_that(result.settings, equal_to(expected))
        data = [
            "10.0.0.10/24",
            {"id": "10.0.0.11", "prefer": "blue"},
            ["10.0.0.12/24", "10.0.0.13/24"],
        ]
        assert_that(
            result.systems["vips"].settings,
            has_entries(
                type="shard",
                config={"interface": "net0"},
                data=data,
                failback={"after": 8000},
            ),
        )
        assert_that(repr(result), is_not(contains_string("hidden")))

    def test_omitted_timers_get_the_defaults_of_vippy(self):
        for keys in ({}, {"interval": 0, "stale": 0, "mature": 0}):
            result = convert([self.file([[vip(8)]], **keys)], OPTIONS)
            assert_that(result.settings, equal_to({"gossip_interval": 1000, "ping_timeout": 3000}))
            assert_that(result.systems["vips"].settings, has_entries(failback={"after": 5000}))

    def test_ipv6_addresses_keep_their_prefix_length(self):
        written = ("2001:DB8::1/64", "2001:db8::2/32", "2001:db8::3", "10.0.0.8/32")
        result = convert([self.file([[{"ip": ip}] for ip in written])], OPTIONS)
        expected = ["2001:db8::1/64", "2001:db8::2/32", "2001:db8::3", "10.0.0.8"]
        assert_that(result.systems["vips"].settings["data"], equal_to(expected))

    def test_every_key_is_accounted_for(self):
        lines = {outcome: [] for outcome in Disposition}
        for entry in convert([self.write(EVERYTHING)], OPTIONS).entries:
            lines[entry.outcome].append(entry.location.line)
        expected = {
            Disposition.CONVERTED: [6, 7, 8, 9, 10, 11, 12, 14, 15, 16, 25],
            Disposition.NOT_NEEDED: [2, 3, 4, 5, 10, 17, 18, 19, 21, 23, 24],
            Disposition.UNSUPPORTED: [20],
        }
        assert_that(lines, equal_to(expected))

    def test_group_on_a_different_interface_gets_an_override(self):
        system = convert([self.file([[vip(8)], [vip(9, "net1")]])], OPTIONS).systems["vips"]
        expected = {"id": "10.0.0.9", "config": {"interface": "net1"}}
        assert_that(system.settings["data"], has_item(expected))

    def test_group_on_several_interfaces_moves_together(self):
        systems = convert([self.file([["blue", vip(8), vip(9, "net1")]])], OPTIONS).systems
        assert_that(list(systems), equal_to(["group1"]))
        assert_that(systems["group1"].settings, has_entries(type="failover", order=["blue"]))

    def test_unlisted_preferred_node_is_reported_as_unsupported(self):
        result = convert([self.file([["green", vip(8)]])], OPTIONS)
        assert_that(result.systems["vips"].settings["data"], equal_to(["10.0.0.8"]))
        assert_that([entry.outcome for entry in result.entries], has_item(Disposition.UNSUPPORTED))

    def test_missing_address_names_the_flag(self):
        path = self.file([[vip(8)]], nodes=["red", "green", "10.0.0.3"])
        (obstacle,) = self.refusal(convert, [path], ImportOptions(OPTIONS.nodes))
        assert_that(obstacle.endswith("add --node green=ADDRESS"), obstacle)

    def test_further_node_is_an_arbiter(self):
        result = convert([self.file([[vip(8)]], nodes=["red"])], OPTIONS)
        assert_that(result.nodes, equal_to(OPTIONS.nodes))
        assert_that(result.systems["vips"].servers, equal_to(("red",)))


class SeveralFilesTests(VippyTestCase):
    def test_highest_version_wins(self):
        paths = [self.file([[vip(8)]], "a", version=1), self.file([[vip(9)]], "b", version=2)]
        assert_that(
            convert(paths, OPTIONS).systems["vips"].settings, has_entries(data=["10.0.0.9"])
        )

    def test_same_version_must_agree(self):
        paths = [self.file([[vip(8)]], "a"), self.file([[vip(9)]], "b")]
        found = self.refusal(convert, paths, OPTIONS)
        assert_that(found, contains_exactly(starts_with("b:1: vips differs from a:1")))

    def test_report_names_the_port_the_links_and_a_node_that_only_votes(self):
        options = ImportOptions({**OPTIONS.nodes, "green": "10.0.0.3"})
        result = convert([self.write(EVERYTHING)], options)
        topics = {note.topic for note in (*result.actions, *result.differences)}
        expected = {"firewall", "after a failed link", "addresses", "confirm the servers"}
        assert_that(topics & expected, equal_to(expected))

    def test_differing_interfaces_are_omitted_and_reported(self):
        result = convert([self.file([[vip(8)]], "a"), self.file([[vip(8, "em0")]], "b")], OPTIONS)
        assert_that(result.systems["vips"].settings["config"], is_not(has_item("interface")))
        assert_that([note.topic for note in result.actions], has_item("interface"))


class RefusalTests(VippyTestCase):
    def assert_refused(self, path, start):
        found = self.refusal(convert, [path], OPTIONS)
        assert_that(found, contains_exactly(starts_with(start)))

    def test_syntax_errors_are_refused_with_their_line(self):
        for text, start in {
            "{a: 1\nb: 2}": "2: syntax error; expected a comma or }",
            "{a: [\n": "1: the file ends",
            "{a:\nrun('x')}": "2: syntax error; expected a quoted string",
            "{a: 'b\n}": "1: a ' is not closed",
            "{a: 1,\n/* b /* c": "2: a comment is never closed",
            "{a: 1,\na: 2}": "2: a is already set on line 1",
            "{a:\n{{ b }}}": "2: {{ b }} is an unfilled template",
            "{a:\n'<%= b %>'}": "2: <%= b %> is an unfilled template",
            "{\n<<<<<<< ours\n": "2: <<<<<<< marks",
            "[" * 10_000: "1: exceeds the limit of 16 levels",
            "[]": "1: expected an object",
        }.items():
            self.assert_refused(self.write(text, "v"), f"v:{start}")

    def test_invalid_values_are_refused(self):
        for vips, keys, start in (
            ([], {}, "vips is missing or empty"),
            ([vip(8)], {}, "expected a group"),
            ([["red"]], {}, "expected a group"),
            ([[vip(8), "red"]], {}, "expected an address"),
            ([[vip("x")]], {}, "ip must be an IP address"),
            ([[vip(8, "10.0.0.1")]], {}, "10.0.0.1 is an IP address"),
            ([[vip(8, 0)]], {}, "interface must be"),
            ([[vip(8, "net0:1")]], {}, '"net0:1" is a label'),
            ([[vip(8)], [vip(8)]], {}, "10.0.0.8 is already listed"),
            ([[vip(8)]], {"nodes": [1]}, "expected a host name"),
            ([[vip(8)]], {"stale": "soon"}, "stale must be a number"),
            ([[vip(8)]], {"stale": "inf"}, "stale must be a number"),
        ):
            self.assert_refused(self.file(vips, **keys), f"vippy.conf:1: {start}")
