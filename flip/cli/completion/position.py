"""The argument at the cursor of an incomplete command line, which argparse would reject."""

from __future__ import annotations

import argparse
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from flip.cli import COMMANDS, command_line


class CursorArgument(NamedTuple):
    """The argument that is being completed.

    :ivar parser: that of the command.
    :ivar value: what has been typed of it, without a leading ``--option=``.
    :ivar others: the other arguments, also those after the cursor, by their ``dest``.
    """

    parser: argparse.ArgumentParser
    action: argparse.Action
    value: str
    others: dict[str, str]


def argument_at(words: Sequence[str], cursor: int) -> CursorArgument | None:
    """Return the argument whose value is ``words[cursor]``, if any; `words` omits the program."""
    if not words or words[0] not in COMMANDS:
        return None
    parser = command_line(words[0])
    start = 0
    while commands := _commands(parser):
        if start == cursor or words[start] not in commands:
            return None
        parser = commands[words[start]]
        start += 1
    values = {
        start + index: (action, text) for index, action, text in _values(parser, words[start:])
    }
    if cursor not in values:
        return None
    action, value = values.pop(cursor)
    others = {other.dest: text for other, text in values.values()}
    return CursorArgument(parser, action, value, others)


def _commands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            return action.choices
    return {}


def _values(
    parser: argparse.ArgumentParser, words: Sequence[str]
) -> Iterator[tuple[int, argparse.Action, str]]:
    """Yield the index, the argument and the value of each word that has a value."""
    positionals = [action for action in parser._actions if not action.option_strings]
    pending = None  # the option whose value is the next word
    for index, word in enumerate(words):
        if pending is not None:
            yield index, pending, word
            pending = None
        elif word.startswith("-") and "--" not in words[:index]:
            option, attached = _option(parser, word)
            if attached is None:
                pending = option
            elif option is not None:
                yield index, option, attached
        elif positionals:
            yield index, positionals[0], word
            if positionals[0].nargs not in ("*", "+"):
                del positionals[0]


def _option(
    parser: argparse.ArgumentParser, word: str
) -> tuple[argparse.Action | None, str | None]:
    """Return the option in a word if it takes a value, and the value if the word has it too."""
    flag, equals, value = word.partition("=")
    if not flag.startswith("--") and len(flag) > 2:
        flag, value = word[:2], word[2:]
    options = parser._option_string_actions
    meant = [flag] if flag in options else [name for name in options if name.startswith(flag)]
    if len(meant) != 1 or options[meant[0]].nargs == 0:
        return None, None
    return options[meant[0]], value if equals or value else None
