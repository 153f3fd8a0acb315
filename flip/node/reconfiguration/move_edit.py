"""The edit of the configuration that moves some data points and no others; pure."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping
from dataclasses import replace
from itertools import count
from typing import Any, NamedTuple

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES
from flip.base.abbreviation import few
from flip.cluster.candidates import compute_owners
from flip.cluster.consensus.revision import Revision, Values, encode
from flip.cluster.consensus.successors import with_file
from flip.config import Config, System
from flip.config.build import layout
from flip.config.declarations import ONE_OWNER
from flip.config.locations import not_a_system, shown, suggestion
from flip.config.resources import resource_of, slots
from flip.config.sections.points import Written, id_of
from flip.errors import CannotMove

SINGLY = 6  # rounds that pin only what would move; the next pins all that could


class Selection(NamedTuple):
    """The data points of one system that are to move."""

    system: str
    data: tuple[str, ...]


class MoveEdit(NamedTuple):
    """The settings that make a move.

    :ivar pinned: the other data points that get a `prefer`, because they would move without it.
    """

    file: Values
    pinned: dict[str, str]


def select(
    systems: Mapping[str, System], name: str, within: str | None = None, nodes: Container[str] = ()
) -> Selection:
    """Return what a name stands for: a system, or a data point by its ID or a member.

    :param within: the system that has the data point.
    :param nodes: the node IDs, which are easily given in the wrong place.
    :raises CannotMove: the name is unknown or ambiguous, or cannot move by itself.
    """
    if within is not None:
        _require_system(within, systems, nodes)
        systems = {within: systems[within]}
    matches = [
        Selection(system.name, (id,))
        for system in systems.values()
        for id in _matches(system, name)
    ]
    # With `within`, a data point takes precedence over a system of the same name.
    if name in systems and not (within and matches):
        matches.append(Selection(name, systems[name].data))
    if not matches and name in nodes:
        raise CannotMove(
            f"{not_a_system(name)} or data point. Name what to move first, and then its new owner."
            f" To move everything off {name}, run 'flip drain' there."
        )
    if not matches:
        names = [*systems, *(id for system in systems.values() for id in system.data)]
        raise CannotMove(f"There is no data point or system {shown(name)}{suggestion(name, names)}")
    if len({*matches}) > 1:
        meanings = [f"{match.system}: {few(match.data, 3)}" for match in dict.fromkeys(matches)]
        raise CannotMove(
            f"{shown(name)} is ambiguous ({'; '.join(meanings)}). Give the ID of one data point"
            " and --system, or the name of a failover system and --system."
        )
    _require_movable(systems[matches[0].system], matches[0].data)
    return matches[0]


def _require_system(name: str, systems: Mapping[str, System], nodes: Container[str]) -> None:
    if name not in systems:
        problem = not_a_system(name) if name in nodes else f"There is no system {shown(name)}"
        raise CannotMove(f"{problem}{suggestion(name, systems)}")


def _matches(system: System, name: str) -> Iterator[str]:
    """Return the data point with this ID, or else those that have this resource as a member."""
    if name in system.points:
        return iter((name,))
    resource = resource_of(name)
    return (slot.datum for slot in slots(system) if slot.resource == resource)


def _require_movable(system: System, data: tuple[str, ...]) -> None:
    """Raise `CannotMove` unless exactly these data points of a system can move together."""
    name = system.name
    if system.type not in ONE_OWNER:
        raise CannotMove(f"{name} is replicated, so every eligible node serves it.")
    if not data:
        raise CannotMove(f"{name} has no data points.")
    if system.type == "failover" and data != system.data:
        raise CannotMove(
            f"The data points of the failover system {name} stay together. To move all of them,"
            " give the name of the system."
        )
    if system.type != "failover" and len(data) > 1:
        raise CannotMove(f"{name} is sharded. Name one of its data points: {few(data)}.")


def placement(config: Config, revision: Revision, name: str) -> Config:
    """Return `config` with a revision's servers, and with one of its systems as the only one.

    The system's `homes` are the default owners that the revision has recorded.
    """
    servers, systems = layout(revision.cluster_settings())
    system = replace(systems[name], homes=revision.homes.get(name, {}))
    return replace(config, servers=servers, systems={name: system})


def owners(config: Config, name: str, eligible: frozenset[str] | None = None) -> dict[str, str]:
    """Return the owners in a system if these nodes are eligible; by default, all are."""
    system = config.systems[name]
    servers = config.servers_of(name)
    eligible = frozenset(servers) if eligible is None else eligible
    preferences = preferences_of(config, name)
    return compute_owners(TOPOLOGIES[system.type], system.data, servers, eligible, preferences)


def edit(
    config: Config, now: Revision, what: Selection, target: str, eligible: frozenset[str]
) -> MoveEdit:
    """Return the settings that place `what` on `target`, and all else where it is.

    A failover system only gets `target` at the front of its `order`. In a sharded system, the data
    points get a `prefer`, and so do those that would otherwise shift (see `_pin_until_stable`).

    :param eligible: the present candidates. If `target` is not among them because it waits for
        failback, the move makes it one, and the data points that would return to it are pinned.
    :raises CannotMove: a node that is to own a data point is not a server of the system in this
        revision.
    """
    name = what.system
    before = placement(config, now, name)
    if before.systems[name].type == "failover":
        order = now.file["cluster"]["system"][name].get("order", ())
        return MoveEdit(_with(now.file, name, order=[*dict.fromkeys((target, *order))]), {})
    return _pin_until_stable(config, now, before, what, target, eligible)


def _pin_until_stable(
    config: Config,
    now: Revision,
    before: Config,
    what: Selection,
    target: str,
    eligible: frozenset[str],
) -> MoveEdit:
    """Return the edit that moves data points of a sharded system, and pins those that would shift.

    A move changes no other default owner. But the data points of ineligible nodes are spread by
    load, which it does change. For example, c is down and its x is on a. Moving y from b to a may
    then shift x to b, so x is pinned to a.

    A pin changes the load too, so this repeats. Every round but the last pins a further data point.

    :param before: the `placement` under `now`.
    """
    name = what.system
    moved = dict.fromkeys(what.data, target)
    wanted = owners(before, name, eligible) | moved
    default_owners = owners(before, name)
    # The data points that are not on their default owner, which are those that could shift.
    displaced = {
        datum: node
        for datum, node in wanted.items()
        if default_owners[datum] != node and datum not in moved
    }
    pinned = dict[str, str]()
    for attempt in count():
        file = _preferring(now.file, name, moved | pinned)
        after = placement(config, with_file(now, encode(now), file, move=True), name)
        placed = owners(after, name, eligible | {target})
        misplaced = {datum: node for datum, node in wanted.items() if placed.get(datum) != node}
        if not misplaced:
            break
        if misplaced.keys() <= {*moved, *pinned}:  # their `prefer` has no effect
            raise CannotMove("The servers of the system are changing; run the command again.")
        if attempt >= SINGLY:
            pinned |= displaced
        pinned |= misplaced
    return MoveEdit(file, pinned)


def _preferring(file: Values, name: str, prefer: Mapping[str, str]) -> Values:
    """Return the file with a `prefer` for some data points of a system."""

    def rewritten(written: Written) -> Written:
        id = id_of(written)
        if id not in prefer:
            return written
        if isinstance(written, str):
            return {"id": id, "prefer": prefer[id]}
        if isinstance(written, list):
            return {"id": id, "members": written, "prefer": prefer[id]}
        return {**written, "prefer": prefer[id]}

    return _with(file, name, data=[*map(rewritten, file["cluster"]["system"][name]["data"])])


def _with(file: Values, name: str, **settings: Any) -> Values:
    """Return the file with some settings of one system replaced."""
    systems = file["cluster"]["system"]
    changed = {**systems, name: {**systems[name], **settings}}
    return {**file, "cluster": {**file["cluster"], "system": changed}}
