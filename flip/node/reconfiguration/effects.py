"""A proposed change, and the reasons to refuse it that do not follow from placement; pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Set
from ipaddress import ip_address, ip_network
from itertools import product
from typing import NamedTuple

from flip.base.abbreviation import few
from flip.base.advice import CHECK_TCP
from flip.cluster.consensus.revision import Revision
from flip.cluster.leases.lease import majority
from flip.cluster.membership.quorum import has_quorum
from flip.cluster.membership.second_path import SecondPath
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import ConsensusResponse, Record, Status
from flip.config import Config, System
from flip.config.resources import exclusive_slots, linked_slots, sets_addresses, slots
from flip.config.sections.route_syntax import Network
from flip.node.reconfiguration.routing import discarding, representatives

LISTED = 5  # data points or nodes in one message


class Proposal(NamedTuple):
    """A proposed change, and the state of the cluster.

    A change of the servers takes several revisions, so there are several later configurations:
    `after` is the next one, `settled` is reached without starting a new server, and `final` is the
    last. Without such a change, they are the same.

    :ivar after: the configuration that follows at once.
    :ivar final: the configuration once all servers have joined or left.
    :ivar held: by system and data point, the claims of the present nodes, in any phase.
    :ivar present: the members that are not down.
    :ivar answers: the results of examining the change on each host that replied.
    :ivar records: the latest gossiped record of each present member that has one.
    :ivar departed: the configuration once the removed servers have left, if they can.
    :ivar vouching: the silent nodes whose gossiped eligibility is known to hold after the change.
    """

    before: Config
    after: Config
    final: Config
    held: Mapping[tuple[str, str], Mapping[str, Phase]]
    present: Collection[str]
    answers: Mapping[str, ConsensusResponse]
    records: Mapping[str, Record] = frozendict()
    departed: Config | None = None
    vouching: Collection[str] = ()

    @property
    def settled(self) -> Config:
        """The configuration that the cluster reaches unless a new server is started."""
        return self.departed or self.after

    def holders(self, system: str, datum: str) -> list[str]:
        """Return the nodes that hold a data point now."""
        return [
            id for id, phase in self.held.get((system, datum), {}).items() if phase is Phase.HELD
        ]

    def staying(self, config: Config, system: str) -> list[str]:
        """Return the servers of a system that are present and not shutting down."""
        leaving = [id for id, record in self.records.items() if record.status == Status.LEAVING]
        return [id for id in config.servers_of(system) if id in self.present and id not in leaving]


def missing_voters(change: Proposal, system: System) -> list[str]:
    """Return the absent voters of a system, if the others are too few to grant its leases."""
    absent = [id for id in system.voters if id not in change.present]
    running = len(system.voters) - len(absent)
    return absent if running < majority(len(system.voters)) else []


def is_held_without_quorum(change: Proposal, system: System) -> bool:
    """Return whether the owners keep a system without quorum; a lease needs only its voters."""
    loses_leases = system.exclusive and missing_voters(change, system)
    return system.on_isolation == "hold" and not loses_leases


def untested(change: Proposal, name: str) -> list[str]:
    """Return the objecting nodes of a system, which do not try its new checks."""
    if name not in change.settled.systems:
        return []
    former = change.before.systems.get(name)
    checks = {*change.settled.systems[name].checks}
    former_servers = change.before.servers_of(name) if former is not None else ()
    changed = former is None or checks != {*former.checks}
    nodes = []
    for id in change.staying(change.settled, name):
        # To a node that is new to the system, every check is new.
        has_new_checks = changed if id in former_servers else bool(checks)
        objects = id in change.answers and change.answers[id].forecast is None
        if has_new_checks and objects:
            nodes.append(id)
    return nodes


def loses_quorum(change: Proposal) -> bool:
    """Return whether the running nodes have a quorum now, and would not have one afterwards."""
    had = _has_quorum_under(change.before, change.present)
    has = _has_quorum_under(change.settled, change.present)
    return had and not has


def _has_quorum_under(config: Config, present: Collection[str]) -> bool:
    reached = sum(id in present for id in config.servers)
    return has_quorum(config, reached, witnessed=True)  # assume that any witness answers


def partitions(change: Proposal) -> Iterator[str]:
    """Yield the reasons why the nodes would lose contact or their quorum."""
    yield from _simultaneous_readdressing(change)
    yield from _unreachable_servers(change)
    if loses_quorum(change):
        yield f"quorum: {change.settled.quorum} cannot be reached with the nodes that are running"


def _readdressed(change: Proposal) -> list[str]:
    """Return the members that get a different address or port."""
    after = change.after.servers
    return [
        id
        for id, server in change.before.servers.items()
        if id in after and (server.ip, server.port) != (after[id].ip, after[id].port)
    ]


def _simultaneous_readdressing(change: Proposal) -> Iterator[str]:
    """Yield a reason if several servers change their address, and too few others keep theirs."""
    common = [id for id in change.before.servers if id in change.after.servers]
    moved = _readdressed(change)
    unmoved = [id for id in common if id not in moved and id in change.present]
    # A node learns of the change at its old address, or by asking a peer at that peer's old one.
    if len(moved) > 1 and len(unmoved) < majority(len(common)):
        yield (
            f"servers: {few(moved, LISTED)} would change their address at once and could lose"
            " contact; change one server at a time"
        )


def _unreachable_servers(change: Proposal) -> Iterator[str]:
    """Yield the first few new routes and rules that would cut an owner off from a server."""
    forecasts = filter(None, (answer.forecast for answer in change.answers.values()))
    subnets = {ip_network(subnet) for forecast in forecasts for subnet in forecast.subnets}
    rejected = {*_rejected_servers(change.final, subnets)}
    rejected.difference_update(_rejected_servers(change.before, subnets))
    for system, entry, id in sorted(rejected)[:LISTED]:
        yield f"{system}: {entry} could keep its owner from reaching the server {id}"


def _rejected_servers(
    config: Config, subnets: Collection[Network]
) -> Iterator[tuple[str, str, str]]:
    """Yield the system, the route or rule, and the server whose traffic an owner would discard.

    :param subnets: those to which the servers are attached.
    """
    ips = {id: ip_address(server.ip) for id, server in config.servers.items()}
    for name, system in config.systems.items():
        entries = system.addressing.routes_and_rules if system.addressing else ()
        if entries:
            owners = representatives((ips[id] for id in config.servers_of(name)), entries, subnets)
            for source, (id, target) in product(owners, ips.items()):
                if source != target and (entry := discarding(entries, source, target, subnets)):
                    yield name, entry, id


def double_owners(change: Proposal) -> Iterator[str]:
    """Yield each exclusive address that a second system would start to serve as well."""
    new = _shared_addresses(change.final) - _shared_addresses(change.before)
    for system, datum in sorted(new)[:LISTED]:
        yield f"{system}: {datum} is exclusive, but a second system would serve it as well"


def unseen_owners(change: Proposal, vanished: Collection[str]) -> Iterator[str]:
    """Yield each system with a newly exclusive resource that an absent node may still serve.

    :param vanished: the members that are down without having left or being confirmed down.
    """
    before = change.before
    exclusive = {slot.resource for slot in exclusive_slots(change.final.systems)}
    if not (vanished and exclusive):
        return
    for name, system in before.systems.items():
        ids = [id for id in before.servers_of(name) if id in vanished]
        data = {slot.datum: None for slot in slots(system) if slot.resource in exclusive}
        if ids and data and not system.exclusive:
            yield (
                f"{name}: {few([*data], LISTED)} would be exclusive, but {few(ids)} may still serve"
                f" it without a lease; wait for its return, or run 'flip confirm-down"
                f" {' '.join(ids)}' if its host is off"
            )


def replaced_voters(
    change: Proposal, unconfirmed: Set[str], awaited: Mapping[str, Collection[str]]
) -> Iterator[str]:
    """Yield each voter that gets a new address while its old host may be renewing a lease (E16).

    A host at the new address would answer in its name, without knowing of that lease.

    :param unconfirmed: the absent members that are not confirmed down. One that has left may have
        started again behind a partition.
    :param awaited: by former system, the voters that keep a barrier from being lifted.
    """
    renewing = {id for ids in awaited.values() for id in ids}
    for system in change.before.systems.values():
        absent = unconfirmed & set(system.voters)
        if system.on_isolation == "hold" and 2 * len(absent) >= len(system.voters):
            renewing |= absent
    for id in _readdressed(change):
        if id in renewing:
            yield (
                f"servers: {id} may still be renewing a lease at its old address; wait for its"
                f" return, or run 'flip confirm-down {id}' if its host is off"
            )


def _shared_addresses(config: Config) -> set[tuple[str, str]]:
    """Return the system and data point of each exclusive address that is listed twice."""
    systems = [*filter(sets_addresses, config.systems.values())]
    if not any(system.exclusive for system in systems):
        return set()
    all_slots = [slot for system in systems for slot in linked_slots(system)]
    counts = Counter(slot.resource for slot in all_slots)
    return {
        (slot.system, slot.datum)
        for slot in all_slots
        if counts[slot.resource] > 1 and config.systems[slot.system].exclusive
    }


def unfenced(revision: Revision, answers: Mapping[str, ConsensusResponse]) -> Iterator[str]:
    """Yield a reason for each node whose version would ignore the revision's lease barriers."""
    for id, answer in answers.items():
        if revision.fenced and not answer.running:  # only such a version omits the field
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


def stragglers(
    running: Iterable[str], answered: Collection[str], voters: int, path: SecondPath
) -> Iterator[str]:
    """Yield the reason why `running` nodes may miss the change, and so acquire nothing (R7).

    If most voters are silent, the commit itself fails, with a diagnosis for each of them. A
    failed network is named in any case, because a preview does not get that far.

    :param voters: the number of members that vote on the change.
    """
    silent = [id for id in running if id not in answered]
    obstacle = path.tcp_obstacle(silent)
    if obstacle or (silent and len(answered) >= majority(voters)):
        advice = f"Use a node that reaches all others, and check {CHECK_TCP}"
        yield (
            f"servers: no answer over TCP from {few(silent, LISTED)}; a running node that misses a"
            " change keeps its old settings and may not take over. "
            + (f"Repair the network first: {obstacle}" if obstacle else advice)
        )


def degradations(change: Proposal) -> list[str]:
    """Return a warning for each node that could not serve some of its data points."""
    return [
        f"{id} cannot serve {report.system}: {report.reason}"
        for id, answer in change.answers.items()
        for report in answer.unservable
    ]
