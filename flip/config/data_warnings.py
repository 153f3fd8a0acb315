"""Data points that are probably not meant so: the warnings about them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from unicodedata import normalize
from urllib.parse import urlsplit

from flip.config.checks import host_and_port
from flip.config.hosts import HostAddress, host, is_loopback, never_of_one, of_network
from flip.config.insecure_keys import placeholder
from flip.config.locations import JsonPath, ValidationIssue, place, shown
from flip.config.values import Check, Config, System

_NEARLY = re.compile(r"\d+(\.\d+){3}([/-].*)?")  # an address, or a range of them


def faults(config: Config) -> Iterator[ValidationIssue]:
    """Everything that an operator should look at once more."""
    addresses = _Addresses(config)
    for name, system in config.systems.items():
        path = ("cluster", "system", name, "data")
        foreign = []
        for at, member in _members(system):
            found = host(member)
            if found is not None:
                yield from addresses.add(system, at, member, found)
            elif not member.strip() or member != member.strip():
                message = f"{shown(member)} is empty, or begins or ends with a blank"
                yield ValidationIssue((*path, at), message)
            elif _NEARLY.fullmatch(member):
                yield ValidationIssue(
                    (*path, at), f"{shown(member)} looks like an address, and is none"
                )
            elif not member.isascii():
                foreign.append(((*path, at), member))
            elif (left := placeholder(member)) is not None:
                yield ValidationIssue((*path, at), f"nothing has filled in {shown(left)}")
        yield from alike(foreign)
    yield from addresses.elsewhere(config)


def names(config: Config) -> Iterator[ValidationIssue]:
    """Servers, and systems, that nobody can tell apart."""
    yield from alike((("servers", id), id) for id in config.servers)
    yield from alike((("cluster", "system", name), name) for name in config.systems)


def alike(texts: Iterable[tuple[JsonPath, str]]) -> Iterator[ValidationIssue]:
    """Texts that differ only in how their accents are written."""
    first: dict[str, tuple[JsonPath, str]] = {}
    for path, text in texts:
        before, other = first.setdefault(normalize("NFC", text), (path, text))
        if other != text:
            message = f"looks the same as {place(before)}, and is another one"
            yield ValidationIssue(path, f"{message}: {json.dumps(text)}, not {json.dumps(other)}")


def _members(system: System) -> Iterator[tuple[int, str]]:
    """What hooks are run for, and the place of the data point that it belongs to."""
    for at, id in enumerate(system.data):
        point = system.special.get(id)
        for member in (id,) if point is None else point.members:
            yield at, member


class _Addresses:
    """The addresses of all systems, each of which one host at a time can have."""

    def __init__(self, config: Config) -> None:
        self._servers: dict[bytes, JsonPath] = {}
        for id, server in config.servers.items():
            self._servers[_packed(server.ip)] = ("servers", id, "ip")
        self._on_one_host = all(map(is_loopback, self._servers))
        if config.bind is not None:
            self._servers.setdefault(_packed(config.bind), ("bind",))
        self._first: dict[tuple[bytes, str], tuple[str, int, str]] = {}

    def add(
        self, system: System, at: int, text: str, found: HostAddress
    ) -> Iterator[ValidationIssue]:
        """One more; what is doubtful about it."""
        packed, prefix = found
        path = ("cluster", "system", system.name, "data", at)
        point = system.special.get(system.data[at])
        config = system.config if point is None else point.config
        if prefix is None and system.provider is not None:
            prefix = config.get("prefix")
        odd = never_of_one(packed)
        if odd is None and is_loopback(packed) and not self._on_one_host:
            odd = "is a loopback address, which no other host reaches"
        if odd is None and prefix is not None:
            odd = of_network(packed, prefix)
        if odd is not None:
            yield ValidationIssue(path, f"{text} {odd}")
        if packed in self._servers:
            server = place(self._servers[packed])
            message = f"{text} is {server} too: another server that gets it no longer reaches that"
            yield ValidationIssue(
                path, f"{message} one, and the cluster falls apart; take another address"
            )
        link = str(config.get("interface")) if found.is_link_local else ""
        here = (system.name, at, text)
        name, before, other = self._first.setdefault((packed, link), here)
        if name != system.name:
            message = f"{text} is in {place(('cluster', 'system', name))} too: two servers could"
            yield ValidationIssue(path, f"{message} have the same address")
        elif (before, other) != (at, text):
            message = f"{text} is the same address as {other} in {place((*path[:-1], before))}"
            yield ValidationIssue(path, f"{message}: two servers could have it; keep one")

    def elsewhere(self, config: Config) -> Iterator[ValidationIssue]:
        """What asks such an address, and gets an answer from whoever has it."""
        for name, system in config.systems.items():
            target = _target(system.check)
            found = self._first.get((_packed(target), "")) if target else None
            if system.check is not None and found is not None:
                message = f"{target} is in the data of {found[0]}: whoever has it answers, not this"
                path = ("cluster", "system", name, "check", system.check.kind)
                yield ValidationIssue(
                    path, f"{message} server; check an address that it always has"
                )
        for address in () if config.witness is None else config.witness.addresses:
            found = self._first.get((_packed(address), ""))
            if found is not None:
                message = f"{address} is in the data of {found[0]}"
                yield ValidationIssue(
                    ("witness", "ping"), f"{message}: whoever has it always reaches it"
                )


def _packed(address: str) -> bytes:
    found = host(address)
    return b"" if found is None else found.packed


def _target(check: Check | None) -> str:
    """The host that a check asks, if it asks one."""
    if check is None or check.kind == "run":
        return ""
    if check.kind == "tcp":
        return host_and_port(check.target)[0]
    return urlsplit(check.target).hostname or ""
