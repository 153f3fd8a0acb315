"""The rules between the settings of health checks, which their schemas cannot express.

`faults` runs on a `PartialDocument`, from which invalid values have been removed. It skips a rule
whose input is in `parts.lost`, so that one mistake is reported only once.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import count
from typing import assert_never
from urllib.parse import quote, urlsplit

from flip.config.declarations import (
    TYPES,
)
from flip.config.hosts import is_host_name
from flip.config.locations import JsonPath, ValidationIssue, place, shown
from flip.config.sections import standby
from flip.config.sections.check_settings import KINDS, WELL
from flip.config.sections.checks import PENALTY_ROOM, PORTS, host_and_port, penalty_size
from flip.config.sections.units import has_service
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import CheckKind

TIMING = ("interval", "timeout", "rise", "fall")
DELAYS = ("rise_after", "fall_after")  # the timing of a link check
PENALTIES = ("penalty", "timeout_penalty")
TLS = ("server_name", "ca_file", "verify")
# The settings of a health check that a `verify` check cannot have.
HEALTH_ONLY = ("user", "link", "name", *PENALTIES, "rise", "rise_on_start", "role", "shared")

ROLE_ROOM = 4000  # bytes of a node's gossiped record that its roles may take
ROLE_SIZE = 82  # bytes per system besides its name, with the longest server ID


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors in each system's `check`, `verify` and `check_interval` settings."""
    yield from _role_faults(parts)
    overflowing_system = _first_without_penalty_room(parts)
    for name, system in parts.systems.items():
        path = ("cluster", "system", name)
        given = system.get("check")
        if isinstance(given, list):
            yield from _list_faults(parts, (*path, "check"), given)
        elif given is not None and (*path, "check") not in parts.lost:
            yield from _single_check_faults(parts, (*path, "check"), given)
        if name == overflowing_system:
            message = "too many systems have penalties; shorten their names, or merge systems"
            yield ValidationIssue((*path, "check"), message)
        yield from _verification_faults(parts, path, system)


def _first_without_penalty_room(parts: PartialDocument) -> str | None:
    """Return the first system whose penalty no longer fits in the gossiped record, if any."""
    size = 0
    for name, system in parts.systems.items():
        if _has_penalty(system.get("check")):
            size += penalty_size(name)
            if size > PENALTY_ROOM:
                return name
    return None


def _has_penalty(given: Section | list[Section] | None) -> bool:
    sections = given if isinstance(given, list) else [given or {}]
    return any(section.get(setting) for section in sections for setting in PENALTIES)


def _verification_faults(
    parts: PartialDocument, path: JsonPath, system: Section
) -> Iterator[ValidationIssue]:
    """Yield the errors in a system's `verify` and `check_interval`."""
    if isinstance(system.get("verify"), dict):
        yield from _verify_check_faults(parts, (*path, "verify"), system)
    elif "verify" in system and "provider" in system and not has_service(system):
        message = 'not allowed with "provider", which verifies its own addresses; remove it'
        yield ValidationIssue((*path, "verify"), message)
    is_verified = not system.keys().isdisjoint(("verify", "provider", "units"))
    if "check_interval" in system and not is_verified and (*path, "verify") not in parts.lost:
        message = "has no effect without `verify`; set `verify` or remove this setting"
        yield ValidationIssue((*path, "check_interval"), message)


def _verify_check_faults(
    parts: PartialDocument, path: JsonPath, system: Section
) -> Iterator[ValidationIssue]:
    """Yield the errors in a `verify` that has the form of a check."""
    given = system["verify"]
    yield from _single_check_faults(parts, path, given, (kind for kind in KINDS if kind != "link"))
    for name in filter(given.__contains__, HEALTH_ONLY):
        message = 'allowed only in a health check; remove it, or use "check"'
        yield ValidationIssue((*path, name), message)
    if "interval" in given and "check_interval" in system:
        message = 'means the same as "check_interval"; remove one of them'
        yield ValidationIssue((*path, "interval"), message)


def _role_faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each role check that its system or the gossiped record cannot have."""
    room = ROLE_ROOM
    for name, system in parts.systems.items():
        path = ("cluster", "system", name, "check")
        given = system.get("check", {})
        checks = _with_paths(parts, path, given) if isinstance(given, list) else [(given, path)]
        places = [(*here, "role") for section, here in checks if section.get("role")]
        if not places:
            continue
        if TYPES[system.get("type", "failover")] != "failover":
            message = f'requires "type": "failover", not {shown(system["type"])}; change the type'
            yield ValidationIssue(places[0], message)
        if system.get("disabled"):
            message = (
                "a system with a role check cannot be disabled, because flip would miss a promotion"
                " meanwhile; leave it enabled, and stop the service with its own tools"
            )
            yield ValidationIssue(("cluster", "system", name, "disabled"), message)
        for here in places[1:]:
            message = f"{place(places[0][:-1])} is already the role check; remove one"
            yield ValidationIssue(here, message)
        room_before = room
        room -= len(name.encode(errors="replace")) + ROLE_SIZE
        if room < 0 <= room_before:  # only the first system that does not fit
            message = "too many systems have role checks; shorten their names, or merge systems"
            yield ValidationIssue(places[0], message)


def _with_paths(
    parts: PartialDocument, path: JsonPath, checks: list[Section]
) -> Iterator[tuple[Section, JsonPath]]:
    """Pair the checks of a list with their places, which count those that were invalid."""
    places = ((*path, at) for at in count() if (*path, at) not in parts.lost)
    return zip(checks, places, strict=False)


def _list_faults(
    parts: PartialDocument, path: JsonPath, checks: list[Section]
) -> Iterator[ValidationIssue]:
    """Yield the errors in a list of checks, each of which needs a unique name."""
    first: dict[str, JsonPath] = {}
    for given, here in _with_paths(parts, path, checks):
        yield from _single_check_faults(parts, here, given)
        name = given.get("name")
        if name is None and (*here, "name") not in parts.lost:
            yield ValidationIssue((*here, "name"), "missing; each check in a list needs a name")
        elif name is not None and first.setdefault(name, here) != here:
            message = f"{shown(name)} is already the name of {place(first[name])}; rename one"
            yield ValidationIssue((*here, "name"), message)


def _single_check_faults(
    parts: PartialDocument, path: JsonPath, given: Section, offered: Iterable[str] = KINDS
) -> Iterator[ValidationIssue]:
    """Yield the errors in one check; `offered` are the check types that a message suggests."""
    kinds = [kind for kind in KINDS if kind in given]
    lost = any((*path, kind) in parts.lost for kind in KINDS)
    if len(kinds) != 1 and not lost:
        found = " and ".join(kinds) or "none"
        yield ValidationIssue(path, f"expected exactly one of {', '.join(offered)}; found {found}")
    if len(kinds) == 1:
        yield from _send_and_expect_faults(path, given, kinds[0])
        yield from _inapplicable_faults(path, given, kinds[0])
        if problem := standby.problem(given, kinds[0], WELL):
            yield ValidationIssue((*path, "standby"), problem)
    if "tcp" in given:
        _, port = host_and_port(given["tcp"])
        if not 1 <= port <= PORTS:
            message = f"expected a port from 1 to {PORTS}, not {port}"
            yield ValidationIssue((*path, "tcp"), message)
    if "http" in given:
        reason = _url_problem(given["http"])
        if reason:
            yield ValidationIssue((*path, "http"), reason)


def _inapplicable_faults(
    path: JsonPath, given: Section, kind: CheckKind
) -> Iterator[ValidationIssue]:
    """Yield an error for each setting that would have no effect in this check."""
    match kind:
        case "link":
            reasons = _inapplicable_with_link(given)
        case "run" | "tcp" | "http":
            reasons = _inapplicable_with_probe(given)
        case _:
            assert_never(kind)
    if kind != "run":
        reasons["user"] = "allowed only in a run check"
    if kind != "http":
        reasons |= dict.fromkeys(("host", *TLS), "allowed only in an http check")
    elif not given["http"].lower().startswith("https:"):
        reasons |= dict.fromkeys(TLS, 'allowed only with a URL that begins with "https://"')
    elif given.get("verify") is False:
        reasons["ca_file"] = 'has no effect with "verify": false'
    for name in filter(reasons.__contains__, given):
        yield ValidationIssue((*path, name), f"{reasons[name]}; remove it")


def _inapplicable_with_link(given: Section) -> dict[str, str]:
    """Return why settings would have no effect in this link check, by setting."""
    reason = "not allowed in a link check, which follows kernel events"
    reasons = dict.fromkeys((*TIMING, "expect", "timeout_penalty", "shared"), reason)
    reasons |= {name: f'{reason} and has "{name}_after" instead' for name in ("rise", "fall")}
    if given.get("role"):
        reasons["role"] = "not allowed in a link check, which cannot tell the primary"
    if given.get("rise_on_start") and not given.get("rise_after"):
        reasons["rise_on_start"] = 'has no effect in a link check without "rise_after"'
    return reasons


def _inapplicable_with_probe(given: Section) -> dict[str, str]:
    """Return why settings would have no effect in this run, tcp or http check, by setting."""
    reasons: dict[str, str] = dict.fromkeys(DELAYS, "allowed only in a link check")
    if given.get("role"):
        reasons["penalty"] = 'not allowed with "role", because a standby never serves'
        reasons["timeout_penalty"] = 'not allowed with "role", where a timeout moves nothing'
        if given.get("rise_on_start"):
            reasons["rise_on_start"] = 'not allowed with "role", because a role is never assumed'
        if given.get("shared"):
            reasons["shared"] = 'not allowed with "role", because each system has its own primary'
    elif "penalty" in given:
        reasons["timeout_penalty"] = 'not allowed with "penalty", which also covers timeouts'
    return reasons


def _send_and_expect_faults(
    path: JsonPath, given: Section, kind: CheckKind
) -> Iterator[ValidationIssue]:
    """Yield an error if `send` or `expect` is invalid for the check type."""
    expect = given.get("expect")
    if "send" in given and kind != "tcp":
        yield ValidationIssue((*path, "send"), "allowed only in a tcp check; remove it")
    if expect is not None and (problem := _expect_problem(expect, kind)):
        yield ValidationIssue((*path, "expect"), problem)


def _expect_problem(expect: int | str, kind: CheckKind) -> str | None:
    """Return why a value of `expect` does not suit the check type, or None."""
    match kind:
        case "run":
            return "not allowed in a run check, which always expects exit status 0; remove it"
        case "http":
            message = f"expected an HTTP status, such as {WELL}, not a string"
            return message if isinstance(expect, str) else None
        case "tcp":
            message = f'expected a string to find in the response, such as "{expect}", not {expect}'
            return None if isinstance(expect, str) else message
        case "link":
            return None  # `_inapplicable_with_link` reports it
        case _:
            assert_never(kind)


def _url_problem(url: str) -> str:
    """Return the problem with a URL, if any, without quoting parts that may be secret."""
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        return f"expected a valid host (an IPv6 address in brackets) and a port from 1 to {PORTS}"
    if parts.username is not None:
        return "credentials in a URL are not supported; use a run check instead"
    invalid = next((char for char in url if not "!" <= char <= "~"), None)
    if invalid is not None:
        what = "a space" if invalid == " " else shown(invalid)
        return f"a URL must not contain {what}; {_replacement(invalid, parts.hostname or '')}"
    if not parts.hostname:
        return "the URL has no host"
    if port == 0:
        return f"expected a port from 1 to {PORTS}"
    return ""


def _replacement(character: str, host: str) -> str:
    """Return the remedy for a character that is not allowed in a URL."""
    if character.lower() in host and not character.isascii() and is_host_name(host):
        return f"write the host as {shown(host.encode('idna').decode('ascii'))}"
    if character in host or not character.isprintable():
        return "remove it"
    return f"write {shown(quote(character))} instead"
