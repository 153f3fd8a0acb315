"""Validation of `virtual_mac`: each MAC address must be on at most one node at a time."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from flip.config.declarations import ONE_OWNER, TYPES
from flip.config.locations import JsonPath, ValidationIssue, place, shown
from flip.config.schema import fits
from flip.config.sections.address_settings import VIRTUAL_MAC
from flip.config.sections.points import id_of, written_points
from flip.config.validation.partial import PartialDocument, Section

SETTING = "virtual_mac"
MULTICAST = 0x01  # the group bit in the first byte of a MAC address
ONE_NODE = "a MAC address can be on only one node"


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each virtual MAC that is unusable, or that two nodes could hold."""
    users: dict[str, str] = {}  # the first system that uses each MAC address
    for name, system in parts.systems.items():
        if "provider" not in system:
            continue
        for mac, uses in _uses(parts, name).items():
            first = users.setdefault(mac, name)
            message = _unusable(mac) or _divided(system, [datum for datum, _ in uses])
            if message is None and first != name:
                message = (
                    f"is used by {place(('cluster', 'system', first))} and"
                    f" {place(('cluster', 'system', name))}, but {ONE_NODE}; give each system its"
                    " own, or merge the systems"
                )
            if message is not None:
                yield ValidationIssue(uses[-1][1], f"{shown(mac)} {message}")


def _uses(parts: PartialDocument, name: str) -> dict[str, list[tuple[str, JsonPath]]]:
    """Return a system's data points by virtual MAC, each with the path of the setting."""
    system, path = parts.systems[name], ("cluster", "system", name)
    inherited = _own(system, path) or _own(parts.cluster, ("cluster",))
    uses: dict[str, list[tuple[str, JsonPath]]] = {}
    for at, written in written_points(system):
        own = _own(written, (*path, "data", at)) if isinstance(written, Mapping) else None
        mac, where = own or inherited or (None, ())
        if mac:
            uses.setdefault(mac, []).append((id_of(written), where))
    return uses


def _own(section: Section, path: JsonPath) -> tuple[str | None, JsonPath] | None:
    """Return the setting in a section's `config` and its path; false and invalid values as None."""
    config = section.get("config", {})
    if SETTING not in config:
        return None
    value = config[SETTING]
    return value.lower() if value and fits(value, VIRTUAL_MAC) else None, (*path, "config", SETTING)


def _unusable(mac: str) -> str | None:
    packed = bytes.fromhex(mac.replace(":", ""))
    if packed[0] & MULTICAST or not any(packed):
        return 'is not a unicast address; use one such as "02:00:00:00:00:01"'
    return None


def _divided(system: Section, data: list[str]) -> str | None:
    """Return why these data points of one system could be on different nodes, or None."""
    type = TYPES.get(system.get("type", ""), "failover")  # an invalid type is reported elsewhere
    if type not in ONE_OWNER:
        return f"would be on every node of a {type} system, but {ONE_NODE}; use type failover"
    if type == "shard" and len(data) > 1:
        return (
            f"is shared by {shown(data[0])} and {shown(data[1])}, which a shard system can place on"
            f" different nodes, but {ONE_NODE}; give each data point its own, group the addresses"
            " in one data point, or use type failover"
        )
    return None
