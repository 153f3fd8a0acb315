"""``flip __complete SHELL BEFORE AFTER [BREAKS]``: print the names that fit at the cursor.

BEFORE and AFTER are the command line on either side of the cursor, and BREAKS is bash's
COMP_WORDBREAKS. The first line of the output is "whole", or "partial" if no space must follow a
name. Each further line is a completion. The exit status is 0 only if there is at least one, and the
output is complete. The scripts discard standard error.
"""

from __future__ import annotations

import faulthandler

# Lazy, so that the time counts towards the limit.
lazy from flip.cli.completion.names import offers
lazy from flip.cli.completion.position import argument_at
lazy from flip.cli.completion.shell_words import for_readline, last_word, split, unquoted

LIMIT = 2.0  # seconds


def main(shell: str = "", before: str = "", after: str = "", breaks: str = "", *_: str) -> int:
    """Print the reply and return the exit status, or exit after `LIMIT`."""
    # Unlike a timer in Python, this also ends a parser in C, or a read from a hung file system.
    faulthandler.dump_traceback_later(LIMIT, exit=True)
    lines = reply(shell, before, after, breaks)
    print(*lines, sep="\n", flush=True)
    faulthandler.cancel_dump_traceback_later()
    return 0 if lines[1:] else 1


def reply(shell: str, before: str, after: str, breaks: str) -> list[str]:
    """Return the lines of the output."""
    typed = last_word(before)
    if typed is None:
        return []
    word = unquoted(typed)
    earlier = split(before.removesuffix(typed))[1:]
    later = split(typed + after)[1:] if typed else split(after)
    argument = argument_at([*earlier, word, *later], len(earlier))
    if argument is None:
        return []
    begun, names = offers(argument)
    words = [word.removesuffix(begun) + name for name in names]
    if shell == "bash":  # zsh selects and quotes the matches itself
        words = [for_readline(typed, whole, breaks) for whole in words if whole.startswith(word)]
    return ["partial" if "@" in str(argument.action.metavar) else "whole", *words]
