"""Tests for `flip.cli.help_text`: the command list and the examples in ``--help``."""

from __future__ import annotations

import argparse
import re
import shlex
from collections.abc import Iterator

from hamcrest import assert_that, empty, equal_to, less_than

import flip
from flip.cli import COMMANDS, GROUPS, command_line
from flip.simulation.faults import read
from tests.support.matchers import has_item, is_not
from tests.unit.cli.case import CommandCase


def commands(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield the parsers of all commands and subcommands."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield command
                yield from commands(command)


def examples(command: argparse.ArgumentParser) -> list[list[str]]:
    """Return the words of each flip invocation in the examples of a command's help."""
    section = command.format_help().partition("\nexamples:\n")[2].replace("\\\n", "")
    return [shlex.split(found) for found in re.findall(r"\bflip [^|>\n]*", section)]


class CommandListTests(CommandCase):
    """``flip --help``."""

    def test_first_sentence_says_what_flip_is(self) -> None:
        self.flip("--help")
        expected = "flip is high-availability failover for virtual IPs and other resources."
        assert_that(self.out.getvalue().split("\n\n")[1], equal_to(expected))

    def test_each_command_is_listed_once_under_its_group_with_a_summary(self) -> None:
        self.flip("--help")
        text = self.out.getvalue()
        for title, names in GROUPS.items():
            section = text.partition(f"\n{title}:\n")[2].partition("\n\n")[0]
            assert_that(re.findall(r"^  (\S+)  +[a-z]", section, re.M), equal_to([*names]))
        assert_that(re.findall(r"^ +([a-z][a-z-]+)  +[a-z]", text, re.M), equal_to([*COMMANDS]))

    def test_groups_contain_every_command_that_the_parser_accepts(self) -> None:
        accepted = {command.prog.split()[1] for command in commands(command_line())}
        assert_that(accepted, equal_to({*COMMANDS}))

    def test_top_level_v_abbreviates_version(self) -> None:
        """``flip --v`` is ``--version``, although ``flip status`` has ``--verbose``."""
        assert_that(self.flip("--v"), equal_to(0))
        assert_that(self.out.getvalue(), equal_to(f"flip {flip.__version__}\n"))


class CommandHelpTests(CommandCase):
    """``flip COMMAND --help``."""

    def test_every_command_has_an_example_of_itself(self) -> None:
        for command in commands(command_line()):
            name = command.prog.split()
            assert_that([words[: len(name)] for words in examples(command)], has_item(name))

    def test_every_example_is_a_valid_command_line(self) -> None:
        """The faults that an example names must be valid too."""
        parser = command_line()
        for command in commands(parser):
            assert_that(examples(command), is_not(empty()))
            for words in examples(command):
                try:
                    args = parser.parse_args(words[1:])
                except SystemExit:
                    self.fail(f"{shlex.join(words)}: {self.err.getvalue()}")
                for fault in getattr(args, "faults", None) or ():
                    read(fault)

    def test_help_of_every_command_fits_80_columns(self) -> None:
        for command in commands(command_line()):
            width = max(map(len, command.format_help().splitlines()))
            assert_that(width, less_than(81), command.prog)
