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
from tests.cli.case import CommandCase
from tests.matchers import has_item, is_not


def commands(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield the parsers of all commands and subcommands."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for command in action.choices.values():
                yield command
                yield from commands(command)


def examples(command: argparse.ArgumentParser) -> list[list[str]]:
    """Return the words of each flip invocation in the examples of a command's help."""
    section = command.format_help().partition("\nexamples:\n")[2]
    return [shlex.split(found) for found in re.findall(r"\bflip [^|>\n]*", section)]


class CommandListTests(CommandCase):
    """``flip --help``."""

    def test_purpose(self) -> None:
        """The first sentence says what flip is."""
        self.flip("--help")
        expected = "flip is high-availability failover for virtual IPs and other resources."
        assert_that(self.out.getvalue().split("\n\n")[1], equal_to(expected))

    def test_groups(self) -> None:
        """Each command is listed exactly once, with a summary, under the heading of its group."""
        self.flip("--help")
        text = self.out.getvalue()
        for title, names in GROUPS.items():
            section = text.partition(f"\n{title}:\n")[2].partition("\n\n")[0]
            assert_that(re.findall(r"^  (\S+)  +[a-z]", section, re.M), equal_to([*names]))
        assert_that(re.findall(r"^ +([a-z][a-z-]+)  +[a-z]", text, re.M), equal_to([*COMMANDS]))

    def test_complete(self) -> None:
        """The groups contain every command that the parser accepts."""
        accepted = {command.prog.split()[1] for command in commands(command_line())}
        assert_that(accepted, equal_to({*COMMANDS}))

    def test_version_abbreviation(self) -> None:
        """``flip --v`` is ``--version``, although ``flip status`` has ``--verbose``."""
        assert_that(self.flip("--v"), equal_to(0))
        assert_that(self.out.getvalue(), equal_to(f"flip {flip.__version__}\n"))


class CommandHelpTests(CommandCase):
    """``flip COMMAND --help``."""

    def test_has_example(self) -> None:
        """Every command and subcommand has an example of itself."""
        for command in commands(command_line()):
            name = command.prog.split()
            assert_that([words[: len(name)] for words in examples(command)], has_item(name))

    def test_examples_parse(self) -> None:
        """Every example is a valid command line, including the faults that it names."""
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

    def test_width(self) -> None:
        """The help of every command fits 80 columns."""
        for command in commands(command_line()):
            width = max(map(len, command.format_help().splitlines()))
            assert_that(width, less_than(81), command.prog)
