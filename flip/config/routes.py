"""Parsing and validation of the `routes` and `rules` settings, in `ip route`/`ip rule` syntax.

An entry that names a VIP of the system follows that VIP. Any other entry is installed wherever at
least one of the system's VIPs is.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import chain
from typing import Any

from flip.config.address_settings import LONGEST_LABEL, PRIORITY, UNDETECTED
from flip.config.locations import JsonPath, ValidationIssue, meant, place, shown
from flip.config.partial import Section
from flip.config.points import members_at, written_points
from flip.config.values import RouteOrRule

MAIN, HIGHEST = 254, 0xFFFFFFFF  # RT_TABLE_MAIN; the maximum table, metric or priority
FIRST_METRIC = {4: 0, 6: 1}  # the most preferred metric by IP version; in IPv6, 0 means 1024
ON_LINK = "onlink"  # the only keyword without a value
ROUTE = ("to", "via", "dev", "src", "table", "metric", ON_LINK)
RULE = ("from", "to", "table", "priority")
OTHER_WORDS = {"gw": "via", "lookup": "table", "pref": "priority", "preference": "priority"}

Words = dict[str, Any]
Network = IPv4Network | IPv6Network


def companions(system: Section, config: Mapping[str, Any]) -> tuple[RouteOrRule, ...]:
    """Return the routes and rules of a validated system.

    :param config: the system's `config`, merged with `cluster.config`.
    """
    if not any(config.get(setting) for setting in READERS):
        return ()
    spots = _spots(system, config)
    return tuple(
        _companion(setting, text, config, spots)
        for setting in READERS
        for text in config.get(setting, ())
    )


def former(config: str) -> Iterator[RouteOrRule]:
    """Yield the parsable routes and rules of an earlier configuration, attached to no address.

    :param config: a data point's `config`, as JSON text.
    """
    read = json.loads(config) if any(f'"{setting}"' in config for setting in READERS) else {}
    for setting in READERS:
        for text in read.get(setting, ()):
            with suppress(ValueError):  # a newer version may have stored unknown keywords
                yield _companion(setting, text, read, {})._replace(spots=frozenset())


def outliving(entries: Sequence[RouteOrRule]) -> Iterator[int]:
    """Yield the index of each IPv4 route that is still used after its `src` has expired."""
    tables = {
        one.words["table"]
        for one in entries
        if one.setting == "rules"
        and _single(one.words.get("from", "")) not in {ip for _, ip in one.spots}
    } - {MAIN}
    for at, (_, words, _) in enumerate(entries):
        if "src" in words and ":" not in words["src"] and words["table"] in tables:
            yield at


def faults(
    system: Section, config: Mapping[str, Any], places: Mapping[str, JsonPath]
) -> Iterator[ValidationIssue]:
    """Yield the errors in a system's routes and rules.

    :param config: the system's merged `config`, already validated against the schema.
    :param places: the JSON path of each setting.
    """
    if not any(config.get(setting) for setting in READERS):
        return
    spots, first = _spots(system, config), dict[tuple[Any, ...], JsonPath]()
    for setting in READERS:
        for at, text in enumerate(config.get(setting, ())):
            path = (*places[setting], at)
            try:
                words = _companion(setting, text, config, spots).words
            except ValueError as error:
                yield ValidationIssue(path, f"{shown(text)}: {error}")
                continue
            source = words.get("src")
            if source is not None and source not in spots:
                message = "is not an address of this system; use one that is, or omit src"
                yield ValidationIssue(path, f"{shown(text)}: {source} {message}")
            if setting == "routes" and ":" in words["to"]:
                before = first.setdefault((words["to"], words["table"], words["metric"]), path)
                if before is not path:
                    message = f"{place(before)} has the same IPv6 destination, table and metric"
                    yield ValidationIssue(path, f"{shown(text)}: {message}; set a different metric")


def _spots(system: Section, config: Mapping[str, Any]) -> dict[str, str]:
    """Return the interface of each valid address in a system, by address."""
    spots = {}
    for _, written in written_points(system):
        own = written.get("config", {}) if isinstance(written, Mapping) else {}
        interface = own.get("interface", config.get("interface", UNDETECTED))
        for _, member in members_at(written):
            ip = _normal(member.partition("/")[0])
            if ip is not None and isinstance(interface, str):
                spots[ip] = interface
    return spots


def _companion(
    setting: str, text: str, config: Mapping[str, Any], spots: Mapping[str, str]
) -> RouteOrRule:
    words = READERS[setting](text)
    named = (words.get("src"),) if setting == "routes" else map(_single, _ends(words))
    owner = next((ip for ip in named if ip in spots), None)
    belongs = [(owner, spots[owner])] if owner is not None else spots.items()
    if setting == "routes" and "dev" not in words:
        detected = UNDETECTED if UNDETECTED in spots.values() else None
        interface = config.get("interface", detected) if owner is None else spots[owner]
        if not isinstance(interface, str):
            raise ValueError("the interface is missing; add dev NAME")
        words["dev"] = interface
    return RouteOrRule(setting, words, frozenset((interface, ip) for ip, interface in belongs))


def _route(text: str) -> Words:
    words = _pairs(text, ROUTE)
    if "to" not in words:
        raise ValueError("the destination is missing; begin with a network or default")
    hosts: Words = {word: _host(word, words[word]) for word in ("via", "src") if word in words}
    if words["to"] == "default":
        words["to"] = "::/0" if any(":" in ip for ip in hosts.values()) else "0.0.0.0/0"
    network = _network("to", words["to"])
    _require_one_family(network.version, *(ip_address(ip).version for ip in hosts.values()))
    if len(words.get("dev", "").encode()) > LONGEST_LABEL:
        raise ValueError(f"the interface name {words['dev']} is longer than {LONGEST_LABEL} bytes")
    first = FIRST_METRIC[network.version]
    return {
        **words,
        **hosts,
        "to": str(network),
        "table": _table(words),
        "metric": _number(words, "metric", first),
        ON_LINK: ON_LINK in words,
    }


def _rule(text: str) -> Words:
    words = _pairs(text, RULE)
    if "table" not in words:
        raise ValueError("the table is missing; add table NUMBER")
    networks = {
        word: _network(word, words[word])
        for word in ("from", "to")
        if words.get(word, "all") != "all"
    }
    if not networks:
        raise ValueError("the rule matches every packet; add from or to with an address or network")
    _require_one_family(*(network.version for network in networks.values()))
    return {
        **{word: str(network) for word, network in networks.items()},
        "table": _table(words),
        "priority": _number(words, "priority", PRIORITY),
    }


READERS: dict[str, Callable[[str], Words]] = {"routes": _route, "rules": _rule}


def _pairs(text: str, known: Sequence[str]) -> dict[str, str]:
    """Split a route or rule into a mapping from keyword to value."""
    found: dict[str, str] = {}
    rest = iter(text.split())
    for one in rest:
        word = OTHER_WORDS.get(one, one)
        if known is ROUTE and (one == "default" or one[0].isdigit() or ":" in one):
            word, rest = "to", chain([one], rest)  # the keyword "to" is optional in any position
        if word not in known:
            raise ValueError(f"unknown keyword {shown(word)}{meant(word, known)}")
        if word in found:
            raise ValueError(f"{word} is specified twice")
        value = "" if word == ON_LINK else next(rest, None)
        if value is None:
            raise ValueError(f"{word} requires a value")
        found[word] = value
    return found


def _host(word: str, text: str) -> str:
    ip = _normal(text)
    if ip is None:
        raise ValueError(f"expected an address after {word}, not {shown(text)}")
    return ip


def _network(word: str, text: str) -> Network:
    try:
        network = ip_network(text, strict=False)
    except ValueError:
        raise ValueError(
            f"expected an address or a network after {word}, not {shown(text)}"
        ) from None
    if _normal(text.partition("/")[0]) != str(network.network_address):
        raise ValueError(f"{text} has host bits set; write {network}, or omit the prefix length")
    return network


def _table(words: Mapping[str, str]) -> int:
    """Return the routing table number. Names except "main" are rejected: they vary by host."""
    return MAIN if words.get("table", "main") == "main" else _number(words, "table", MAIN)


def _number(words: Mapping[str, str], word: str, default: int) -> int:
    text, least = words.get(word, str(default)), min(default, 1)
    if not (text.isascii() and text.isdigit() and least <= int(text[:11]) <= HIGHEST):
        raise ValueError(
            f"expected a number from {least} to {HIGHEST} after {word}, not {shown(text)}"
        )
    return int(text)


def _require_one_family(*versions: int) -> None:
    if len({*versions}) > 1:
        raise ValueError("IPv4 and IPv6 addresses cannot be mixed")


def _ends(rule: Words) -> Iterator[str]:
    """Return the `from` and `to` networks of a rule, as far as it has them."""
    return (rule[word] for word in ("from", "to") if word in rule)


def _single(network: str) -> str | None:
    """Return the address of a /32 or /128 network, or None for a larger network."""
    ip, _, length = network.partition("/")
    return ip if length == ("128" if ":" in ip else "32") else None


def _normal(text: str) -> str | None:
    try:
        return str(ip_address(text))
    except ValueError:
        return None
