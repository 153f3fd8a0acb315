"""Reads `virtual_routes` and `virtual_rules`, for `reading`.

Each entry is rewritten so that flip installs what keepalived did, including the priorities and
metrics that the file leaves implicit. `setting` is always "routes" or "rules".
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_network
from itertools import count, pairwise

from flip.config.sections.route_syntax import READERS, ROUTE_WORDS, RULE_WORDS, unsupported
from flip.migration.importer.keepalived import route_corrections
from flip.migration.importer.keepalived.ledger import Ledger
from flip.migration.importer.keepalived.resources import InstanceLink
from flip.migration.importer.syntax import Directive

FIRST_PRIORITY = 16384  # keepalived numbers the rules without one downwards, in each IP version
IPV6_METRIC = 1024  # Linux gives it to keepalived's IPv6 routes; flip's default is 1

# The words that are dropped, because flip's syntax lacks them.
_ONLY_FOR_KEEPALIVED = {
    "routes": ("no_track", "protocol", "prepend"),
    "rules": ("no_track", "protocol"),
}
# With these, keepalived's route does not override an equal one of the host.
_YIELDING = ("add", "append")
_DEVICES = ("dev", "iif", "oif")


@dataclass(frozen=True, slots=True)
class VirtualRoute:
    """A route or rule, in flip's syntax.

    :ivar words: the values in `text` by their keyword, such as "to", "via" and "dev".
    """

    directive: Directive
    text: str
    words: Mapping[str, object]


class RouteReader:
    """Reads the routes and rules of one node, which must be given in the order of its file."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        # The next implicit priority of a rule, by whether the rule is for IPv6.
        self._priorities = {ipv6: count(FIRST_PRIORITY, -1) for ipv6 in (False, True)}

    def read(
        self, items: Iterable[Directive], setting: str, link: InstanceLink
    ) -> tuple[VirtualRoute, ...]:
        """Read the entries of one block, and report those that flip cannot use.

        :param setting: "routes" or "rules".
        """
        return tuple(filter(None, (self._entry(entry, setting, link) for entry in items)))

    def _entry(self, entry: Directive, setting: str, link: InstanceLink) -> VirtualRoute | None:
        """Convert one route or rule; return None if flip leaves it out."""
        devices = [word for keyword, word in pairwise(entry.words) if keyword in _DEVICES]
        if setting == "rules" and link.macvlan in devices:
            self._ledger.unsupported(
                entry,
                f"flip's macvlan is not named {link.macvlan}. Select the packets with from or to"
                " instead, or add the rule with the name that 'ip link' shows once flip runs.",
            )
            return None
        # Each word as keepalived reads it, if it does, and how that differs from the line.
        corrected = [*route_corrections.as_read(setting, entry.words)]
        words = [*self._words(entry, [word for word, _ in corrected if word], setting, link)]
        misread = " and ".join(dict.fromkeys(change for _, change in corrected if change))
        if advice := _why_left_out(setting, words, misread):
            self._ledger.unsupported(entry, advice)
            return None
        text = " ".join(words)
        if misread:
            advice = f"keepalived {misread}, so flip has: {text}. Correct that if it is wrong."
            self._ledger.unsupported(entry, advice)
        text += self._implicit_order(setting, words)
        # If the entry was marked unsupported above, that outcome prevails in the report.
        self._ledger.converted(entry, f'"{setting}"')
        return VirtualRoute(entry, text, READERS[setting](text))

    def _implicit_order(self, setting: str, words: Sequence[str]) -> str:
        """Return the priority or metric to append to an entry that has none, or "".

        Each such rule uses up the next priority. `RULE_WORDS` and `ROUTE_WORDS` resolve synonyms,
        and `READERS` parse an entry into its values by keyword.
        """
        text = " ".join(words)
        if setting == "rules" and "priority" not in (RULE_WORDS.get(word, word) for word in words):
            # Among rules of equal priority the first would win, but in keepalived the last does.
            rule = READERS[setting](text)
            ipv6 = ":" in rule["from" if "from" in rule else "to"]
            return f" priority {next(self._priorities[ipv6])}"
        if setting == "routes" and "metric" not in (ROUTE_WORDS.get(word, word) for word in words):
            ipv6 = ":" in READERS[setting](text)["to"]
            return f" metric {IPV6_METRIC}" if ipv6 else ""
        return ""

    def _words(
        self, entry: Directive, words: Sequence[str], setting: str, link: InstanceLink
    ) -> Iterator[str]:
        """Yield the words in flip's syntax, and report the omitted ones that had an effect."""
        for before, word in pairwise(("", *words)):
            if before in _DEVICES:
                yield link.real(self._ledger.interface(entry, word))
            elif before == "protocol":  # this drops the value; the keyword is dropped below
                self._ledger.difference(
                    "protocol of routes and rules",
                    "flip marks all of its routes and rules with protocol 241. Adapt the filters"
                    " of any routing daemon that imports them.",
                    entry,
                )
            elif word in _YIELDING and setting == "routes":
                self._ledger.difference(
                    "add and append in routes",
                    "With these, a route of the host with the same destination and metric wins."
                    " flip's route overrides it; to prevent that, give flip's a higher metric.",
                    entry,
                )
            elif word not in _ONLY_FOR_KEEPALIVED[setting]:
                # Linux ignores the host bits, except in an IPv4 route, which it refuses.
                keeps_host_bits = setting == "routes" and ":" not in word
                yield word if keeps_host_bits else _without_host_bits(word)


def _why_left_out(setting: str, words: Sequence[str], misread: str) -> str | None:
    """Return the advice for an entry that flip or keepalived does not install.

    :param misread: how keepalived's reading differs from the line, if it does.
    """
    text = " ".join(words)
    if reason := unsupported(setting, text):
        cause = f"keepalived {misread}, and " if misread else ""
        return (
            f"{cause}flip leaves this out ({reason}). Correct it, or add and remove it in"
            ' "on_acquire" and "on_release" hooks.'
        )
    if reason := route_corrections.why_absent(setting, words, READERS[setting](text)):
        return (
            f"keepalived never installs this, because {reason}, so flip leaves it out. To use it,"
            " correct it and import again."
        )
    return None


def _without_host_bits(word: str) -> str:
    if "/" in word:
        with suppress(ValueError):
            return str(ip_network(word, strict=False))
    return word
