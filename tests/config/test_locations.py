"""Tests for `flip.config.locations`."""

from __future__ import annotations

import json

from hamcrest import assert_that, contains_string, equal_to, less_than
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.config import locations
from flip.config.locations import MOST_GUESSES, Suggestions, meant, place, shown
from tests.matchers import is_not


class PlaceTests(SynchronousTestCase):
    """`place` writes paths."""

    def test_path(self) -> None:
        """Names with dots between them, and numbers in brackets."""
        assert_that(
            place(("servers", "flip-1", "systems", 0)), equal_to("servers.flip-1.systems[0]")
        )
        assert_that(place(()), equal_to(""))
        assert_that(place((0, "a")), equal_to("[0].a"))

    def test_quotes(self) -> None:
        """Names that could be taken for something else."""
        assert_that(place(("servers", "a.b", "")), equal_to('servers."a.b".""'))


class ShownTests(SynchronousTestCase):
    """`shown` writes values as JSON does."""

    def test_values(self) -> None:
        """Of lists and objects only what they are."""
        values = {"true": True, "null": None, "1.5": 1.5, '"é"': "é", '"a\\"b"': 'a"b'}
        for text, value in values.items():
            assert_that(shown(value), equal_to(text))
        assert_that((shown([1, 2]), shown({"a": 1})), equal_to(("a list", "an object")))

    @given(st.text(max_size=300) | st.integers() | st.integers(10**300, 10**320))
    def test_one_short_line(self, value: object) -> None:
        """Whatever it is, it fits a report and cannot disturb it."""
        assert_that(shown(value).isprintable(), equal_to(True))
        assert_that(len(shown(value)), less_than(800))


class MeantTests(SynchronousTestCase):
    """`meant` guesses."""

    def test_close(self) -> None:
        """The closest name, whatever the case of the letters."""
        assert_that(meant("PROT", ["ip", "port"]), equal_to('; did you mean "port"?'))

    def test_not_close(self) -> None:
        """All names, or the first of many."""
        assert_that(meant("zzz", ["ip", "port"]), equal_to("; available: ip, port"))
        assert_that(meant("zzz", []), equal_to("; available: none"))
        many = [f"node{number}" for number in range(100)]
        expected = f"; available: {', '.join(many[:20])} and 80 more"
        assert_that(meant("zzz", many), equal_to(expected))

    def test_look_alike(self) -> None:
        """Names that look the same are told apart as JSON can write them."""
        for name, close in (
            ("gro\u0308\u00dfe", "gr\u00f6\u00dfe"),
            ("web\u20131", "web-1"),
            ("w\u0435b", "web"),
            ("\uff49\uff50", "ip"),
        ):
            here, there = json.dumps(name), json.dumps(close)
            expected = f'; did you mean "{close}"? It looks the same but uses different Unicode'
            expected += f" characters: {there}, not {here}"
            assert_that(meant(name, [close]), equal_to(expected))
        longer = meant("gr\u00f6\u00dfen", ["gr\u00f6\u00dfe"])
        assert_that(longer, is_not(contains_string("the same")))

    def test_guesses(self) -> None:
        """However many names are wrong, only the first are compared with all that there are."""
        compared: list[str] = []
        self.patch(locations, "meant", lambda name, known: compared.append(name) or "; ?")
        guesses = Suggestions(["a"])
        told = [guesses[f"node{number}"] for _ in range(3) for number in range(1000)]
        assert_that(compared, equal_to([f"node{number}" for number in range(MOST_GUESSES)]))
        assert_that(told.count("; ?"), equal_to(3 * MOST_GUESSES))
