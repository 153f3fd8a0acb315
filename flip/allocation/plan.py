"""Cluster-wide placement plans, and the moves between two plans."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from itertools import zip_longest
from typing import NamedTuple

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES, Placement
from flip.config import Config

Plan = dict[str, Placement]


def plan(config: Config, unavailable: Mapping[str, Collection[str]] | Collection[str] = ()) -> Plan:
    """Return the placement of every system's data points on the servers that list it.

    :param unavailable: the IDs of the ineligible servers, either for all systems or as a mapping by
        system.
    :returns: system -> server -> data points. Every server is included, in placement order, with an
        empty list if it holds nothing, as in a disabled system.
    """
    placements: Plan = {}
    for name, system in config.systems.items():
        ineligible = unavailable.get(name, ()) if isinstance(unavailable, Mapping) else unavailable
        servers = config.servers_of(name)
        if system.disabled:
            ineligible = servers
        eligible = set(servers).difference(
            (ineligible,) if isinstance(ineligible, str) else ineligible
        )
        placement = TOPOLOGIES[system.type].place(
            system.data, servers, eligible, preferences_of(config, name)
        )
        placements[name] = {server: placement.get(server, []) for server in config.servers}
    return placements


class Move(NamedTuple):
    """A data point's change of owner; `source` or `target` is None if there is no owner."""

    system: str
    datum: str
    source: str | None
    target: str | None


def moves(before: Plan, after: Plan) -> list[Move]:
    """Return the moves between two plans, ordered by system and then as in `before`.

    A single-owner data point that changes owner yields one move with a source and a target. With
    several owners (``replicate``), each server that loses or gains the data point yields a separate
    move.
    """
    all_moves: list[Move] = []
    for system in before | after:
        old = _owners(before.get(system, {}))
        new = _owners(after.get(system, {}))
        for datum in old | new:
            sources = old.get(datum, [])
            targets = new.get(datum, [])
            if sources != targets:
                all_moves += [
                    Move(system, datum, source, target)
                    for source, target in _exchanges(sources, targets)
                ]
    return all_moves


def _exchanges(old: list[str], new: list[str]) -> list[tuple[str | None, str | None]]:
    """Return the source and target of each move, given a data point's owners."""
    if max(len(old), len(new)) <= 1:
        return [(source, target) for source, target in zip_longest(old, new) if source != target]
    lost = [(server, None) for server in old if server not in new]
    gained = [(None, server) for server in new if server not in old]
    return [*lost, *gained]


def _owners(placement: Placement) -> dict[str, list[str]]:
    owners: dict[str, list[str]] = {}
    for server, data in placement.items():
        for datum in data:
            owners.setdefault(datum, []).append(server)
    return owners
