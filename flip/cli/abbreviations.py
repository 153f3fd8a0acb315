"""Keeps the abbreviated options of earlier releases working.

argparse accepts every prefix of an option that fits no other option. A new option can therefore
break a command line that a release has accepted.
"""

from __future__ import annotations

from collections.abc import Sequence

# By command, each prefix that has become ambiguous, with the option that it has always meant.
RELEASED_PREFIXES = {
    "flip allow": dict.fromkeys(("--n", "--no", "--no-"), "--no-script-users"),
    "flip config": {"--s": "--socket"},
    "flip init": {
        "--d": "--directory",
        "--f": "--from",
        "--s": "--script-users",
        "--v": "--vip",
        "--vi": "--vip",
    },
    "flip key": {"--s": "--socket"},
    "flip simulate": {
        "--no-": "--no-witness",
        "--no-w": "--no-witness",
        "--p": "--picture",
        "--st": "--step",
        "--u": "--unplug",
    },
}


def expanded(command: str, words: Sequence[str]) -> list[str]:
    """Return the arguments of a command, with whole options in place of its `RELEASED_PREFIXES`."""
    options = RELEASED_PREFIXES.get(command, {})
    end = words.index("--") if "--" in words else len(words)  # what follows is never an option
    parts = (word.partition("=") for word in words[:end])
    whole = [options.get(flag, flag) + equals + value for flag, equals, value in parts]
    return [*whole, *words[end:]]
