"""Pure functions that derive the next revision: a new file, a key change, a join or a removal.

Throughout, `before` is a revision, `document` its encoding, and `now` the successor being built.
`flip.cluster.consensus.revision` draws the states of a server, and lists the phases of a key
rotation.

A *lease barrier* is a revision's record that a change has ended some leases, which may still be in
use. It keeps a resource exclusive while it moves to a different data point. Leases are granted per
system and data point, so a renamed, moved, regrouped or re-added resource would get a second lease
beside the old one. The revision that takes a resource out of an exclusive data point therefore
records a barrier, in its field `fences`. Until a later revision lifts it, voters grant neither the
old data point nor any that has gained the resource. docs/internals/leases.md has the argument.

A change can also end a lease of a system with a watchdog device while the resource stays in its
data point. That is recorded as a barrier too, which blocks only further changes; see
`flip.cluster.consensus.stopping`.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from flip.allocation.preferences import PlacementPreferences
from flip.allocation.topology import assign_default_owners
from flip.cluster.consensus.revision import (
    REMEMBERED,
    WITHDRAWN,
    Barrier,
    Revision,
    Values,
    check_whole,
    digest,
    file_digest,
)
from flip.config import System
from flip.config.build import Layout, layout
from flip.config.changes.withdrawn import given_up
from flip.config.resources import ResourceSlot, exclusive_slots
from flip.config.validation.partial import PartialDocument
from flip.config.values import ERA, ManualFailback


def fences_after(before: Revision, now: Revision) -> tuple[Barrier, ...]:
    """Return the barriers of `now`, a revision that replaces the file of `before`."""
    written = PartialDocument(before.file).systems.values()
    if not (before.fences or any(system.get("exclusive") for system in written)):
        return ()  # saves interpreting both files
    # A slot is one resource in one data point of an exclusive system.
    former_systems = layout(before.file).systems
    old = exclusive_slots(former_systems)
    new = exclusive_slots(layout(now.file).systems)
    vacated: dict[str, list[ResourceSlot]] = {}  # by system
    for slot in sorted(old - _running(new, now)):
        vacated.setdefault(slot.system, []).append(slot)
    barriers = [*before.fences]
    if vacated:
        # What the members run. It lacks a system whose servers have all yet to join; no node can
        # hold a lease in that one, so it needs no barrier.
        servers, systems = layout(before.cluster_settings())
        # Only a data point that is still exclusive could be granted, and so has to be blocked.
        remaining = {(slot.system, slot.datum) for slot in new}
        for name in vacated.keys() & systems.keys():
            barriers.append(
                Barrier(
                    since=now.number,
                    system=name,
                    lease=systems[name].lease,
                    voters=systems[name].voters,
                    # A node that no longer lists the system may not have released it yet.
                    owners=tuple(servers),
                    resources=tuple(slot.resource for slot in vacated[name]),
                    blocked=_points(
                        slot for slot in vacated[name] if (slot.system, slot.datum) in remaining
                    ),
                    prolonged=systems[name].fence is not None,  # a watchdog device (E13)
                )
            )
    if any(system.fence for system in former_systems.values()):
        stops = _stop_barriers(before, now)
        barriers += [barrier for barrier in stops if barrier.system not in vacated]
    barriers.sort(key=lambda barrier: (barrier.since, barrier.system))
    return tuple(_blocking(barrier, new - old) for barrier in barriers)


def _running(slots: set[ResourceSlot], revision: Revision) -> set[ResourceSlot]:
    """Return those of the file's slots whose system the members run.

    A system whose servers have all yet to join is not among them. It can return with any voters,
    so it needs a barrier as if it had been removed.
    """
    if not slots or revision.wanted.keys() <= revision.members.keys():
        return slots
    systems = revision.cluster_settings()["cluster"]["system"]
    return {slot for slot in slots if slot.system in systems}


def _stop_barriers(before: Revision, now: Revision) -> list[Barrier]:
    """Return a barrier for each system that loses its watchdog device, or a server that has one."""
    former = layout(before.cluster_settings())
    current = layout(now.cluster_settings())
    barriers = []
    for name, system in former.systems.items():
        if owners := _fenced_servers(former, name) - _fenced_servers(current, name):
            barriers.append(
                Barrier(
                    since=now.number,
                    system=name,
                    lease=system.lease,
                    voters=system.voters,
                    owners=tuple(sorted(owners)),
                    resources=(),
                    blocked=(),
                    prolonged=True,
                )
            )
    return barriers


def _fenced_servers(cluster: Layout, name: str) -> set[str]:
    """Return the servers that may hold a system's resources under a watchdog device."""
    system = cluster.systems.get(name)
    if system is None or system.fence is None:
        return set()
    return {id for id, server in cluster.servers.items() if name in server.systems}


def _blocking(barrier: Barrier, gained: Iterable[ResourceSlot]) -> Barrier:
    """Return a barrier that also blocks the data points that have gained one of its resources."""
    resources = {*barrier.resources}
    blocked = _points(slot for slot in gained if slot.resource in resources)
    return replace(barrier, blocked=tuple(sorted({*barrier.blocked, *blocked})))


def _points(slots: Iterable[ResourceSlot]) -> tuple[tuple[str, str], ...]:
    """Return the distinct pairs of system and data point, sorted."""
    return tuple(sorted({(slot.system, slot.datum) for slot in slots}))


def after(before: Revision, document: bytes, **changes: Any) -> Revision:
    """Return the successor of a revision, with `changes` applied to its fields.

    :param document: the encoding of `before`.
    """
    earlier = (*before.earlier, digest(document))[-REMEMBERED:]
    now = replace(before, number=before.number + 1, earlier=earlier, **changes)
    if now.file is not before.file:  # the caller has passed a file; cheaper than comparing them
        now = replace(now, withdrawn=_withdrawn(before, now))
    now = replace(now, homes=default_owners_after(before, now))
    return with_revoked(now, before.keys)


def _withdrawn(before: Revision, now: Revision) -> dict[str, int]:
    """Return `Revision.withdrawn` after a change of the file; the oldest values are dropped."""
    values = before.withdrawn | dict.fromkeys(given_up(before.file, now.file), now.number)
    oldest_first = sorted(values, key=lambda value: values[value])
    return {value: values[value] for value in oldest_first[-WITHDRAWN:]}


def as_reload(revision: Revision) -> Revision:
    """Record that a node's file has made a revision."""
    listed = {*revision.withdrawn.values()}
    reloads = (*revision.reloads, revision.number)
    return replace(revision, reloads=tuple(filter(listed.__contains__, reloads)))


def with_revoked(revision: Revision, former: Iterable[str]) -> Revision:
    """Record as revoked those of the `former` keys that a revision does not accept."""
    revoked = (*revision.revoked, *(key for key in former if key not in revision.keys))
    return replace(revision, revoked=tuple(dict.fromkeys(revoked)))


def forced_revision(before: Revision, document: bytes, members: Mapping[str, str]) -> Revision:
    """Return the base of a forced reconfiguration, in which only `members` remain.

    The result is never committed itself; its successor is, and begins the next block of `ERA`
    numbers. With an `ERA` of 1,000,000, revision 17 gives 999,999. If the excluded nodes are in
    fact alive, they cannot reach that number unless they force a reconfiguration too.
    """
    next_era = (before.number // ERA + 1) * ERA
    start = next_era - 1  # so that its successor, which is what gets committed, begins the era
    earlier = (*before.earlier, digest(document))[-REMEMBERED:]
    servers = {**before.wanted, **before.leaving}
    excluded = (id for id in before.members if id not in members and id in servers)
    lost = before.lost | {id: (servers[id]["ip"], int(servers[id]["port"])) for id in excluded}
    return replace(before, number=start, members=dict(members), earlier=earlier, lost=lost)


def with_file(before: Revision, document: bytes, file: Values, move: bool = False) -> Revision:
    """Return the successor with a new file. Nodes join and leave in separate, later steps.

    :param move: whether `flip move` has made the file. Undoing the latest moves is a move too.
    :raises CannotAgree: the file is incomplete.
    """
    check_whole(file)
    servers = file.get("servers", {})
    leaving = _leaving(before, servers)
    left = _left(before, servers)
    files = (*before.files, file_digest(file))[-REMEMBERED:]
    # Stop looking for an unlisted lost member once a different server has its address.
    reused = {(server.ip, server.port) for server in layout({"servers": servers}).servers.values()}
    lost = {
        id: address for id, address in before.lost.items() if id in servers or address not in reused
    }
    changes = {"file": dict(file), "leaving": leaving, "left": left, "files": files, "lost": lost}
    # An undo counts as a move, so that it too leaves the other data points where they are.
    is_move = move or _undoes_moves(before, files[-1])
    moves = before.moves + 1 if is_move else 0
    now = after(before, document, moves=moves, **changes, **_key_rotation(before, file))
    return replace(now, fences=fences_after(before, now))


def _undoes_moves(before: Revision, new_digest: str) -> bool:
    """Return whether a file is one of those from which only moves have led to the present one.

    With the files A, B, C and D, of which the last two were made by moves, those are B and C.
    """
    former_files = before.files[:-1]
    return before.moves > 0 and new_digest in former_files[-before.moves :]


def _left(before: Revision, servers: Collection[str]) -> tuple[str, ...]:
    """Return `Revision.left`, the removed nodes, for a new file with these servers."""
    # A removed server that is not a member has nothing to release, so it has left at once.
    removed_now = [id for id in before.wanted if id not in servers and id not in before.members]
    removed_earlier = [id for id in before.left if id not in {*removed_now, *servers}]
    return (*removed_earlier, *removed_now)[-REMEMBERED:]


def _leaving(before: Revision, servers: Container[str]) -> dict[str, dict[str, Any]]:
    """Return `Revision.leaving` for a new file with these servers."""
    return {
        id: {key: value for key, value in server.items() if key in ("ip", "port", "priority")}
        for id, server in {**before.wanted, **before.leaving}.items()
        if id in before.members and id not in servers
    }


def with_failback(
    before: Revision, document: bytes, file: Values, failback: ManualFailback
) -> Revision:
    """Return the successor for a move to a returned node; the file may be unchanged."""
    if file == before.file:
        now = after(before, document)
    else:
        now = with_file(before, document, file, move=True)
    others = [
        earlier
        for earlier in before.failbacks[-REMEMBERED:]
        if (earlier.system, earlier.node) != (failback.system, failback.node)
    ]
    return replace(now, failbacks=(*others, failback._replace(revision=now.number)))


def _key_rotation(before: Revision, file: Values) -> dict[str, Any]:
    """Return the key rotation fields for a new file.

    A new key is at first used only to decrypt, because a node that applies the revision a moment
    later could otherwise not read its peers' traffic.

        the new file                                        old_key       sealing
        begins with a key that does not encrypt yet         the one that  False
                                                            encrypts
        returns to the key that still encrypts              none          True
        no longer lists `old_key`, as the last one did      none          True
        anything else                                       unchanged     unchanged

    There is only one `old_key`, so a second rotation revokes the former, unless the file lists it.
    """
    listed = _listed_keys(before.file)
    wanted = _listed_keys(file)
    encrypting = before.keys[0]
    if wanted[0] != encrypting:  # a rotation begins
        return {"old_key": encrypting, "sealing": False}
    rotation_undone = not before.sealing  # the file returns to the key that still encrypts
    old_key_removed = before.old_key in listed and before.old_key not in wanted
    if rotation_undone or old_key_removed:
        return {"old_key": "", "sealing": True}
    return {}


def _listed_keys(file: Values) -> list[str]:
    key = file["key"]
    return [key] if isinstance(key, str) else list(key)


def with_new_seal(before: Revision, document: bytes) -> Revision:
    """Start encrypting with the new key, once all present nodes know it."""
    return after(before, document, sealing=True)


def without_previous_key(before: Revision, document: bytes) -> Revision:
    """End a rotation: revoke `old_key`, and keep the keys that the file lists."""
    return after(before, document, old_key="")


def without_old_key(before: Revision, document: bytes) -> Revision:
    """Revoke every key except the one that encrypts."""
    file = before.file if len(before.keys) == 1 else before.file | {"key": before.keys[0]}
    files = before.files if file == before.file else (*before.files, file_digest(file))
    return after(before, document, old_key="", file=file, files=files[-REMEMBERED:])


def without_fences(before: Revision, document: bytes, lifted: Collection[Barrier]) -> Revision:
    """Lift barriers whose resources no node still holds under the old leases."""
    return after(
        before,
        document,
        fences=tuple(barrier for barrier in before.fences if barrier not in lifted),
    )


def with_member(before: Revision, document: bytes, id: str, disk: str) -> Revision:
    """Add a node that has joined, or record the new storage identity of a member."""
    newcomers = before.newcomers if id in before.members else (*before.newcomers, id)
    members = before.members | {id: disk}
    lost = {other: address for other, address in before.lost.items() if other != id}
    return after(before, document, members=members, newcomers=newcomers, lost=lost)


def with_shares(before: Revision, document: bytes) -> Revision:
    """Give the newcomers their share of the data points, once all present nodes know them."""
    return after(before, document, newcomers=())


def without(before: Revision, document: bytes, id: str) -> Revision:
    """Remove a leaving member that is absent or has released all of its resources."""
    members = {member: disk for member, disk in before.members.items() if member != id}
    leaving = {member: address for member, address in before.leaving.items() if member != id}
    left = (*(member for member in before.left if member != id), id)[-REMEMBERED:]
    newcomers = tuple(member for member in before.newcomers if member != id)
    return after(before, document, members=members, leaving=leaving, left=left, newcomers=newcomers)


def default_owners_after(before: Revision, now: Revision) -> dict[str, dict[str, str]]:
    """Return the default owners of each sharded system that differs from a fresh placement.

    A fresh placement deals the data points round-robin, so a join would move most of them. This
    keeps as many as possible:

        before                       a: 1 3 5    b: 2 4 6
        c joins, fresh placement     a: 1 4      b: 2 5      c: 3 6
        c joins, result              a: 1 3      b: 2 4      c: 5 6

    Newcomers get no share yet, because nodes that have not heard of them consider them down.
    """
    owners = {}
    former = layout(before.file)
    current = layout(now.file)
    for name, system in current.systems.items():
        if system.type != "shard" or name not in former.systems:
            continue
        if former.systems[name].type != "shard":
            continue
        if _is_reordered(former, current, name):
            continue
        # A system without an entry in `homes` has had the fresh placement.
        previous = before.homes.get(name) or _default_owners(former, before.members, name, old={})
        counted = _counted_at_default(before, now, former, system, previous)
        established = now.members.keys() - {*now.newcomers}
        assigned = _default_owners(current, established, name, previous, counted)
        fresh = _default_owners(current, now.members, name, old={})
        if assigned != fresh:
            owners[name] = assigned
    return owners


def _counted_at_default(
    before: Revision, now: Revision, former: Layout, system: System, old: Mapping[str, str]
) -> dict[str, str]:
    """Return the data points that count for their `old` default owner despite a `prefer`.

    `flip move` sets a data point's `prefer`. If 1 moves from a to b and counted towards b's share,
    a different data point would go from b to a to even the shares. So 1 still counts for a, which
    stays its recorded default owner; the `prefer` overrides that when the nodes place it. The same
    holds in later revisions, for as long as the `prefer` is unchanged.
    """
    former_system = former.systems[system.name]
    had_share = {*former_system.placement_order(former.servers)} & before.members.keys()
    had_share -= {*before.newcomers}
    is_move = now.moves > before.moves  # see `with_file`
    counted = {}
    for id, point in system.special.items():  # the data points written as lists or objects
        former_point = former_system.special.get(id)
        same_preference = former_point is not None and former_point.prefer == point.prefer
        already_applied = same_preference and point.prefer in had_share
        if id in old and (is_move or already_applied):
            counted[id] = old[id]
    return counted


def _is_reordered(former: Layout, current: Layout, name: str) -> bool:
    """Return whether a new `order` rearranges the servers, which asks for a fresh placement."""
    old = former.systems[name].placement_order(former.servers)
    new = current.systems[name].placement_order(current.servers)
    common = {*old} & {*new}
    moved = [id for id in old if id in common] != [id for id in new if id in common]
    return moved and former.systems[name].order != current.systems[name].order


def _default_owners(
    cluster: Layout,
    members: Container[str],
    name: str,
    old: Mapping[str, str],
    counted: Mapping[str, str] = frozendict(),
) -> dict[str, str]:
    """Share a system's data points among `members`, staying close to the `old` default owners.

    :param counted: the server towards whose share a data point counts, in place of its `prefer`.
    """
    system = cluster.systems[name]
    servers = cluster.servers
    weights = {id: servers[id].weight for id in system.placement_order(servers) if id in members}
    if not weights:
        return {}
    prefer = {id: point.prefer for id, point in system.special.items() if point.prefer in weights}
    prefer |= {id: owner for id, owner in counted.items() if id in prefer and owner in weights}
    weights_differ = len({*weights.values()}) > 1
    preferences = PlacementPreferences(weights if weights_differ else {}, prefer)
    return assign_default_owners(system.data, [*weights], preferences, old)
