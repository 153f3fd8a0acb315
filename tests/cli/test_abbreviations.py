"""Every abbreviated option that a release accepted still means the same."""

import argparse
from collections import defaultdict
from pathlib import Path

from hamcrest import assert_that, empty, equal_to, greater_than
from twisted.trial.unittest import SynchronousTestCase

from flip import version
from flip.cli import command_line
from flip.cli.abbreviations import RELEASED_PREFIXES, expanded

RELEASED = Path(__file__).with_name("released_options.txt")


def parsers(parser):
    """Yield a parser, and those of its commands and subcommands."""
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield from parsers(command)


def present_options():
    return {
        parser.prog: {flag for flag in parser._option_string_actions if flag.startswith("--")}
        for parser in parsers(command_line())
    }


def released_options():
    """Yield a command and all of its options, for each release that has added some."""
    known = defaultdict(set)
    for line in RELEASED.read_text().splitlines()[1:]:
        _release, command, added = line.split(": ")
        known[command] |= {*added.split()}
        yield command, {*known[command]}


def meaning(word, options):
    """Return the option that argparse takes a word for, or None."""
    matches = [word] if word in options else [flag for flag in options if flag.startswith(word)]
    return matches[0] if len(matches) == 1 else None


def released_abbreviations():
    return {
        (command, option[:length], option)
        for command, options in released_options()
        for option in options
        for length in range(3, len(option) + 1)
        if meaning(option[:length], options) == option
    }


class AbbreviationTests(SynchronousTestCase):
    def test_every_released_abbreviation_keeps_its_meaning(self):
        present = present_options()
        abbreviations = released_abbreviations()
        broken = [
            (command, prefix, option)
            for command, prefix, option in sorted(abbreviations)
            if meaning(expanded(command, [prefix])[0], present[command]) != option
        ]
        assert_that(broken, empty(), "add these to RELEASED_PREFIXES")
        assert_that(len(abbreviations), greater_than(1000))

    def test_table_has_only_released_abbreviations(self):
        listed = {
            (command, prefix, option)
            for command, prefixes in RELEASED_PREFIXES.items()
            for prefix, option in prefixes.items()
        }
        assert_that(listed - released_abbreviations(), empty())

    def test_release_has_recorded_its_options(self):
        recorded = dict(released_options())
        missing = [
            f"{version.NEXT}: {command}: {' '.join(sorted(added))}"
            for command, options in present_options().items()
            if (added := options - recorded.get(command, set()))
        ]
        if version.RELEASED:
            assert_that(missing, empty(), f"append these lines to {RELEASED}")
        assert_that(recorded.keys() - present_options().keys(), empty())

    def test_commands_parse_them_with_separate_and_attached_values(self):
        args = command_line().parse_args(["init", "--v", "192.0.2.10", "--vi=192.0.2.11"])
        assert_that((args.vip, args.vip_first), equal_to((["192.0.2.10", "192.0.2.11"], None)))
        args = command_line("config").parse_args(["config", "--s", "a=b.sock"])
        assert_that(args.socket, equal_to(Path("a=b.sock")))

    def test_values_and_words_after_two_dashes_are_left_alone(self):
        words = ["--check=--v", "--", "--v"]
        assert_that(expanded("flip init", words), equal_to(words))
