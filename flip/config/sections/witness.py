"""Computed defaults and validation of the `witness` settings.

`faults` runs on a `PartialDocument`, from which invalid values have been removed. It skips a rule
whose input is in `parts.lost`, so that one mistake is reported only once.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv6Address, ip_address

from flip.config.locations import JsonPath, ValidationIssue, place, shown
from flip.config.sections.addresses import normal
from flip.config.settings import ping_timeout
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Witness

SHORTEST = 50.0  # lower bound of the default ping interval, in milliseconds
LEAST_INTERVALS = 2  # per timeout, so that one lost packet does not make the witness unreachable


def witness(top: Section) -> Witness | None:
    """Return the witness of a validated file, or None if it has none."""
    given = top.get("witness")
    if given is None:
        return None
    return Witness(
        addresses=tuple(map(normal, given["ping"])),
        interval=_interval(top, given) / 1000,
        timeout=_timeout(top, given) / 1000,
    )


def _interval(top: Section, given: Section) -> float:
    return float(given.get("interval", max(SHORTEST, ping_timeout(top) / 3)))


def _timeout(top: Section, given: Section) -> float:
    default = max(2 * ping_timeout(top), LEAST_INTERVALS * _interval(top, given))
    return float(given.get("timeout", default))


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors in the witness settings."""
    given = parts.top.get("witness")
    if given is None:
        return
    exclusive = [name for name, system in parts.systems.items() if system.get("exclusive")]
    if exclusive:
        message = (
            f"not allowed with exclusive systems ({', '.join(exclusive)}), because both sides of a"
            " partition can reach it; add an arbiter (a third server without systems) instead"
        )
        yield ValidationIssue(("witness",), message)
    for at, address in enumerate(given.get("ping", ())):
        yield from _address(parts, ("witness", "ping", at), address)
    timings = (("witness", "interval"), ("witness", "timeout"), ("ping_timeout",))
    if not any(path in parts.lost for path in timings):
        interval = _interval(parts.top, given)
        timeout = _timeout(parts.top, given)
        if timeout < LEAST_INTERVALS * interval:
            message = f"expected at least {LEAST_INTERVALS} times the interval ({interval:g})"
            yield ValidationIssue(("witness", "timeout"), f"{message}, not {timeout:g}")


def _address(parts: PartialDocument, path: JsonPath, address: str) -> Iterator[ValidationIssue]:
    parsed = ip_address(address)
    if parsed.is_multicast or parsed.is_unspecified or address == "255.255.255.255":
        yield ValidationIssue(path, f"{shown(address)} is not a unicast address")
    elif parsed.is_loopback:
        yield ValidationIssue(path, f"{shown(address)} is a loopback address, which always answers")
    elif isinstance(parsed, IPv6Address) and parsed.is_link_local and not parsed.scope_id:
        message = f'{shown(address)} is link-local and needs an interface; write "{address}%eth0"'
        yield ValidationIssue(path, message)
    elif isinstance(parsed, IPv6Address) and parsed.ipv4_mapped is not None:
        yield ValidationIssue(
            path, f'{shown(address)} is an IPv4-mapped IPv6 address; write "{parsed.ipv4_mapped}"'
        )
    for id, server in parts.servers.items():
        if "ip" in server and normal(server["ip"]) == normal(address):
            where = place(("servers", id, "ip"))
            message = f"{address} is also {where}; a witness must be outside the cluster"
            yield ValidationIssue(path, message)
