"""Tests for `flip.config.locations`."""

from __future__ import annotations

import json

from hamcrest import assert_that, contains_string, equal_to, less_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config.locations import place, shown, suggestion
from tests.support.matchers import is_not


class PlaceTests(SynchronousTestCase):
    """`place` formats the location of a setting."""

    def test_names_are_joined_by_dots_and_indexes_are_bracketed(self) -> None:
        assert_that(
            place(("servers", "flip-1", "systems", 0)), equal_to("servers.flip-1.systems[0]")
        )
        assert_that(place(()), equal_to(""))
        assert_that(place((0, "a")), equal_to("[0].a"))

    def test_ambiguous_names_are_quoted(self) -> None:
        assert_that(place(("servers", "a.b", "")), equal_to('servers."a.b".""'))


class ShownTests(SynchronousTestCase):
    """`shown` formats values as JSON."""

    def test_scalars_are_shown_as_json_and_containers_by_type(self) -> None:
        values = {"true": True, "null": None, "1.5": 1.5, '"é"': "é", '"a\\"b"': 'a"b'}
        for text, value in values.items():
            assert_that(shown(value), equal_to(text))
        assert_that((shown([1, 2]), shown({"a": 1})), equal_to(("a list", "an object")))

    @given(st.text(max_size=300) | st.integers() | st.integers(10**300, 10**320))
    def test_any_value_is_shown_as_one_short_printable_line(self, value: object) -> None:
        assert_that(shown(value).isprintable(), equal_to(True))
        assert_that(len(shown(value)), less_than(800))


class SuggestionTests(SynchronousTestCase):
    """`suggestion` suggests a known name."""

    def test_closest_name_is_suggested_regardless_of_case(self) -> None:
        assert_that(suggestion("PROT", ["ip", "port"]), equal_to('; did you mean "port"?'))

    def test_up_to_20_names_are_listed_if_none_is_close(self) -> None:
        assert_that(suggestion("zzz", ["ip", "port"]), equal_to("; available: ip, port"))
        assert_that(suggestion("zzz", []), equal_to("; available: none"))
        many = [f"node{number}" for number in range(100)]
        expected = f"; available: {', '.join(many[:20])} and 80 more"
        assert_that(suggestion("zzz", many), equal_to(expected))

    def test_look_alike_names_are_shown_with_unicode_escapes(self) -> None:
        for name, close in (
            ("gro\u0308\u00dfe", "gr\u00f6\u00dfe"),
            ("web\u20131", "web-1"),
            ("w\u0435b", "web"),
            ("\uff49\uff50", "ip"),
        ):
            here, there = json.dumps(name), json.dumps(close)
            expected = f'; did you mean "{close}"? It looks the same but uses different Unicode'
            expected += f" characters: {there}, not {here}"
            assert_that(suggestion(name, [close]), equal_to(expected))
        longer = suggestion("gr\u00f6\u00dfen", ["gr\u00f6\u00dfe"])
        assert_that(longer, is_not(contains_string("the same")))
