"""Describes where keepalived reads a route or rule differently from `ip`, which flip follows.

`routing` uses this to import what keepalived installed, not what the line seems to say. `setting`
is "routes" or "rules".
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_address
from itertools import pairwise

from flip.config.sections.route_syntax import EVERYWHERE, FAMILIES, TYPES

# The words that `ip` knows and keepalived does not.
_UNKNOWN = {"routes": ("lookup", "universe"), "rules": ("pref", "unicast")}
# The keywords whose numbers keepalived reads as C does. Its other numbers are decimal.
_ANY_BASE = {
    "routes": ("table", "scope"),
    "rules": ("table", "lookup", "fwmark", "priority", "preference", "order"),
}
_DECIMAL = ("metric", "priority", "preference", "mtu", "lock")
_NAMING = ("dev", "iif", "oif", "table", "lookup")  # their values can be any word
# A number with a leading 0, alone or on either side of the / of a mark and its mask.
_OCTAL = re.compile(r"(?<![^/])0[0-7]+(?![^/])")
# 192.0.2.0/255.255.255.0; the group is the address.
_DOTTED_MASK = re.compile(r"([0-9.]+)/[0-9]+\.[0-9.]+")


def as_read(setting: str, words: Sequence[str]) -> Iterator[tuple[str, str | None]]:
    """Yield what keepalived makes of each word ("" for nothing), and why if that is a change."""
    skipping = False
    for before, word in pairwise(("", *words)):
        if skipping:
            yield "", f"skips the word after {before}"
        elif before in _ANY_BASE[setting] and _OCTAL.search(word):
            yield _OCTAL.sub(lambda number: str(int(number[0], 8)), word), f"reads {word} as octal"
        elif masked := _DOTTED_MASK.fullmatch(word):
            yield masked[1], "ignores a dotted netmask"
        else:
            yield word, None
        # keepalived skips the word after an address family, except in a gateway or as a name.
        is_family = word in FAMILIES and before not in ("via", "gw", *_NAMING)
        skipping = is_family and not skipping


def why_absent(setting: str, words: Sequence[str], parsed: Mapping[str, object]) -> str | None:
    """Return why keepalived never installs an entry that flip could, or None if it does.

    :param parsed: the keywords that flip finds in `words`.
    """
    for at, (before, word) in enumerate(pairwise(("", *words))):
        if before in _NAMING:
            continue
        if word in _UNKNOWN[setting]:
            return f"it does not know {word} here"
        if setting == "routes" and before in _DECIMAL and word.lower().startswith("0x"):
            return f"it expects a decimal number after {before}"
        following = words[at + 1 : at + 2]
        directly_before_destination = before != "to" and any(map(_is_destination, following))
        if setting == "routes" and word in TYPES and not directly_before_destination:
            return f"it expects the destination directly after {word}, and no 'to'"
    if setting == "routes" and "dev" not in parsed and not _finds_interface(parsed):
        return "Linux refuses it without dev"
    return None


def _is_destination(word: str) -> bool:
    return word in EVERYWHERE or word[0].isdigit() or ":" in word


def _finds_interface(route: Mapping[str, object]) -> bool:
    """Return whether Linux can derive the interface of a route from its gateway."""
    if "via" not in route or route["onlink"]:
        return False
    gateway = ip_address(str(route["via"]))
    return not (gateway.is_unspecified or (gateway.version == 6 and gateway.is_link_local))
