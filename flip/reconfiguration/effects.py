"""Predicts the outages that a change would cause in the cluster; pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from flip.config import Config, System
from flip.config.resources import slots
from flip.consensus.revision import Revision
from flip.exclusive.lease import majority
from flip.log import few
from flip.membership.quorum import has_quorum
from flip.reconfiguration.inspection import interface_of, sets_addresses
from flip.wire.messages import ConsensusResponse

LISTED = 5  # data points or nodes in one message


class Proposal(NamedTuple):
    """A proposed change, and the state of the cluster.

    :ivar after: the configuration that follows at once.
    :ivar final: the configuration once all servers have joined or left.
    :ivar held: the systems and data points that a present node claims.
    :ivar present: the members that are not down.
    :ivar answers: the results of examining the change on each host that replied.
    """

    before: Config
    after: Config
    final: Config
    held: Collection[tuple[str, str]]
    present: Collection[str]
    answers: Mapping[str, ConsensusResponse]


def outages(change: Proposal) -> list[str]:
    """Return the reasons why a resource that is served now would have no eligible node."""
    systems = change.before.systems.values()
    served = {one.resource for each in systems for one in slots(each) if one[1:] in change.held}
    found: list[str] = []
    for name, system in change.final.systems.items():
        points = [*dict.fromkeys(one.datum for one in slots(system) if one.resource in served)]
        if points:
            found += _without_server(change, system, points)
            found += _without_voters(change, name)
    return found


def _without_server(change: Proposal, system: System, points: list[str]) -> Iterator[str]:
    alike: dict[str, list[str]] = {}  # data points that share an interface on every server
    for datum in points:
        alike.setdefault(interface_of(system.points[datum].own_config), []).append(datum)
    servers = change.final.servers_of(system.name)
    for data in alike.values():
        reasons = {id: _obstacle(change, id, system.name, data[0]) for id in servers}
        if all(reasons.values()):
            why = few([f"{id}: {reason}" for id, reason in reasons.items()], LISTED)
            yield f"{system.name}: no node could serve {few(data, LISTED)} ({why})"


def _obstacle(change: Proposal, id: str, system: str, datum: str) -> str | None:
    if id not in change.present:
        return "not running" if id in change.before.servers else "has not joined yet"
    interface = interface_of(change.final.config_on(id, system, datum))
    reported = change.answers[id].unservable if id in change.answers else ()
    matching = (
        one for one in reported if one.system == system and one.interface in ("", interface)
    )
    return next((one.reason for one in matching), None)


def _without_voters(change: Proposal, name: str) -> Iterator[str]:
    system = change.after.systems.get(name)
    if system is not None and system.exclusive:
        absent = [id for id in system.voters if id not in change.present]
        if len(system.voters) - len(absent) < majority(len(system.voters)):
            yield f"{name}: a majority of its voters must be running ({few(absent)} missing)"


def partitions(change: Proposal) -> Iterator[str]:
    """Yield the reasons why the nodes would lose contact or their quorum."""
    before, after = change.before.servers, change.after.servers
    common = [id for id in before if id in after]
    moved = [
        id for id in common if (before[id].ip, before[id].port) != (after[id].ip, after[id].port)
    ]
    anchors = [id for id in common if id not in moved and id in change.present]
    # A node learns of the change at its old address, or by asking a peer at that peer's old one.
    if len(moved) > 1 and len(anchors) < majority(len(common)):
        yield (
            f"servers: {few(moved, LISTED)} would change their address at once and could lose"
            " contact; change one server at a time"
        )
    running = sum(id in change.present for id in after)
    had, has = (has_quorum(one, running, witnessed=True) for one in (change.before, change.after))
    if had and not has:
        yield f"quorum: {change.after.quorum} cannot be reached with the nodes that are running"


def double_owners(change: Proposal) -> Iterator[str]:
    """Yield each exclusive address that a second system would start to serve as well."""
    new = _shared_addresses(change.final) - _shared_addresses(change.before)
    for system, datum in sorted(new)[:LISTED]:
        yield f"{system}: {datum} is exclusive, but a second system would serve it as well"


def _shared_addresses(config: Config) -> set[tuple[str, str]]:
    systems = [*filter(sets_addresses, config.systems.values())]
    if not any(system.exclusive for system in systems):
        return set()
    found = [one for system in systems for one in slots(system)]
    counts = Counter(one.resource for one in found)
    return {
        (one.system, one.datum)
        for one in found
        if counts[one.resource] > 1 and config.systems[one.system].exclusive
    }


def unfenced(revision: Revision, answers: Mapping[str, ConsensusResponse]) -> Iterator[str]:
    """Yield a reason for each node whose version would ignore a fence."""
    for id, answer in answers.items():
        if revision.fenced and not answer.running:
            yield (
                f"{id}: its flip version cannot keep a resource exclusive while it moves to a"
                " different system or group; upgrade it first"
            )


def lockouts(before: Revision, after: Revision, behind: Collection[str]) -> Iterator[str]:
    """Yield the reason why revoking a key would lock out the nodes that are `behind`."""
    affected = [id for id in behind if id in after.wanted]
    if affected and {*before.keys} - {*after.keys}:
        yield (
            f"key: {', '.join(affected)} may know only a key that this change revokes, and would"
            " have to be invited again; wait until all nodes are back"
        )


def degradations(change: Proposal) -> list[str]:
    """Return a warning for each node that could not serve some of its data points."""
    return [
        f"{id} cannot serve {one.system}: {one.reason}"
        for id, answer in change.answers.items()
        for one in answer.unservable
    ]
