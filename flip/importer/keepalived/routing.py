"""Reading of `virtual_routes` and `virtual_rules`, into entries that flip installs alike."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_network
from itertools import count, pairwise

from flip.config.sections.route_syntax import READERS, ROUTE_WORDS, RULE_WORDS, unsupported
from flip.importer.keepalived import route_corrections
from flip.importer.keepalived.ledger import Ledger
from flip.importer.keepalived.resources import InstanceLink
from flip.importer.syntax import Directive

FIRST_PRIORITY = 16384  # keepalived numbers the rules without one downwards, in each IP version
IPV6_METRIC = 1024  # Linux gives it to keepalived's IPv6 routes; flip's default is 1

_ONLY_FOR_KEEPALIVED = {
    "routes": ("no_track", "protocol", "prepend"),
    "rules": ("no_track", "protocol"),
}
_YIELDING = ("add", "append")
_DEVICES = ("dev", "iif", "oif")


@dataclass(frozen=True, slots=True)
class VirtualRoute:
    """A route or rule, in flip's syntax.

    :ivar words: its parsed keywords.
    """

    directive: Directive
    text: str
    words: Mapping[str, object]


class RouteReader:
    """Reads the routes and rules of one node, which must be given in the order of its file."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._priorities = {ipv6: count(FIRST_PRIORITY, -1) for ipv6 in (False, True)}

    def read(
        self, items: Iterable[Directive], setting: str, link: InstanceLink
    ) -> tuple[VirtualRoute, ...]:
        """Read the entries of one block, and report those that flip cannot use.

        :param setting: "routes" or "rules".
        """
        return tuple(filter(None, (self._entry(item, setting, link) for item in items)))

    def _entry(self, item: Directive, setting: str, link: InstanceLink) -> VirtualRoute | None:
        terms = [*pairwise(("", *item.words))]
        if setting == "rules" and any(key in _DEVICES and it == link.macvlan for key, it in terms):
            self._ledger.unsupported(
                item,
                f"flip's macvlan is not named {link.macvlan}. Select the packets with from or to"
                " instead, or add the rule with the name that 'ip link' shows once flip runs.",
            )
            return None
        read = [*route_corrections.as_read(setting, item.words)]
        words = [*self._words(item, [word for word, _ in read if word], setting, link)]
        misread = " and ".join(dict.fromkeys(change for _, change in read if change))
        if advice := _why_left_out(setting, words, misread):
            self._ledger.unsupported(item, advice)
            return None
        text = " ".join(words)
        if misread:
            advice = f"keepalived {misread}, so flip has: {text}. Correct that if it is wrong."
            self._ledger.unsupported(item, advice)
        if setting == "rules" and "priority" not in (RULE_WORDS.get(it, it) for it in words):
            # Among rules of equal priority the first would win, but in keepalived the last does.
            rule = READERS[setting](text)
            ipv6 = ":" in rule["from" if "from" in rule else "to"]
            text += f" priority {next(self._priorities[ipv6])}"
        if setting == "routes" and "metric" not in (ROUTE_WORDS.get(it, it) for it in words):
            ipv6 = ":" in READERS[setting](text)["to"]
            text += f" metric {IPV6_METRIC}" if ipv6 else ""
        self._ledger.converted(item, f'"{setting}"')
        return VirtualRoute(item, text, READERS[setting](text))

    def _words(
        self, item: Directive, words: Sequence[str], setting: str, link: InstanceLink
    ) -> Iterator[str]:
        for before, word in pairwise(("", *words)):
            if before in _DEVICES:
                yield link.real(self._ledger.interface(item, word))
            elif before == "protocol":
                self._ledger.difference(
                    "protocol of routes and rules",
                    "flip marks all of its routes and rules with protocol 241. Adapt the filters"
                    " of any routing daemon that imports them.",
                    item,
                )
            elif word in _YIELDING and setting == "routes":
                self._ledger.difference(
                    "add and append in routes",
                    "With these, a route of the host with the same destination and metric wins."
                    " flip's route overrides it; to prevent that, give flip's a higher metric.",
                    item,
                )
            elif word not in _ONLY_FOR_KEEPALIVED[setting]:
                # Linux ignores the host bits, except in an IPv4 route, which it refuses.
                yield _without_host_bits(word) if setting == "rules" or ":" in word else word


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
