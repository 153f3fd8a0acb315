"""What a cluster serves, and what it lacks to serve a system, now or after the loss of a host."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from functools import cached_property
from typing import NamedTuple

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES
from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.identity_cache import identity_cache
from flip.base.plurals import portion
from flip.base.points import Point
from flip.base.raised_alarm import Alarm
from flip.cluster.candidates import Candidates, candidates, replicates
from flip.cluster.leases.lease import majority
from flip.cluster.membership.quorum import can_vote_down, has_quorum
from flip.cluster.wire import impairments
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    eligibility_state,
    exclusion_cause,
    is_excluded_by_setting,
    penalties,
)
from flip.cluster.wire.impairments import Defects, Impairments
from flip.cluster.wire.messages import Record, Status
from flip.cluster.wire.summaries import COMPLETE, comparison_of
from flip.config import Config, System
from flip.config.build import Layout
from flip.reconciler.cluster.cluster_view import by_system
from flip.reconciler.outdated.config_ranks import outdated_among

ADD_VOTE = "Add an arbiter or a witness, or lower 'quorum'"
# The causes that do not keep a starting node from serving for long, if no other node can.
HARMLESS = (
    ExclusionCause.NOT_READY,
    ExclusionCause.UNCHECKED,
    ExclusionCause.UNPROVEN,
    ExclusionCause.UNGUARDED,
    *(cause for cause in ExclusionCause if cause.state <= EligibilityState.DRAINED),
)


class ServerView(NamedTuple):
    """What is known about one configured server.

    :ivar absence: why it takes no part in a failover, such as "is down"; None if it does.
    :ivar claims: by system and data point; if it is down, only those that it proves (R12).
    :ivar responds: False if its claims may have outlived it.
    :ivar confirmed: whether an operator confirmed that it is down.
    """

    absence: str | None = None
    record: Record | None = None
    claims: Mapping[str, Mapping[str, Phase]] = frozendict()
    responds: bool = True
    confirmed: bool = False
    impairments: Impairments = Impairments()


def data_in(system: System, points: frozenset[Point]) -> set[str]:
    """Return the data points among `points` that belong to a system."""
    if not points:
        return set()
    if len(points) <= impairments.NAMED:  # most defects have no more
        return {datum for name, datum in points if name == system.name}
    return set(_by_system(points).get(system.name, ()))


@identity_cache(len(Defects._fields))
def _by_system(points: frozenset[Point]) -> Mapping[str, list[str]]:
    return by_system(points)


def exclusion_of(host: ServerView, system: System) -> ExclusionCause | None:
    return None if host.record is None else exclusion_cause(host.record, system.name)


def _quorum_remedy(config: Config) -> str:
    """Return how to gain a spare vote; exclusive systems need a majority without a witness."""
    if not any(system.exclusive for system in config.systems.values()):
        return ADD_VOTE
    if config.quorum > majority(len(config.servers)):
        return "Lower 'quorum' to a majority"
    return "Add an arbiter"


class ClusterModel:
    """The cluster as it is, or as it would be without the host `lost`.

    Only direct links count, because lease requests and the initial sync take no detour.

    :param ignore_outdated: assume that every node runs the highest configuration.
    :ivar running: the members that take part, in placement order.
    """

    def __init__(
        self,
        config: Config,
        configured: Layout,
        hosts: Mapping[str, ServerView],
        lost: str | None = None,
        *,
        ignore_outdated: bool,
    ) -> None:
        self.hosts = hosts
        self.running = {
            id: hosts[id] for id in config.servers if hosts[id].absence is None and id != lost
        }
        self._config = config
        self._configured = configured
        self._lost = lost
        self._cut: dict[str, set[str]] = {}  # by node: the peers to which it has no direct link
        for id, host in self.running.items():
            for peer in host.impairments.indirect & self.running.keys():
                self._cut.setdefault(id, set()).add(peer)
                self._cut.setdefault(peer, set()).add(id)
        records = {id: host.record for id, host in self.running.items() if host.record}
        self._outdated = set() if ignore_outdated else outdated_among(records)
        self._confirmed = sum(host.confirmed for host in hosts.values())
        # The nodes that have quorum. This comes last, because it needs the fields above.
        self._quorate = {id for id in self.running if self._has_quorum(id)}

    @property
    def non_members(self) -> set[str]:
        """The servers that are configured, but have not joined."""
        return self.hosts.keys() - self._config.servers.keys()

    def _has_quorum(self, id: str) -> bool:
        """Return whether a node has quorum, and the nodes that it lacks cannot vote it down."""
        config = self._config
        cut = len(self._cut.get(id, ()))  # the number of peers that it cannot reach
        reached = len(self.running) - cut + self._confirmed
        witnessed = not self.running[id].impairments.no_witness
        quorate = has_quorum(config, reached, witnessed=witnessed, confirmed=self._confirmed)
        return quorate and not (cut and can_vote_down(config, voters=cut, witnessed=True))

    @cached_property
    def _detects_loss(self) -> bool:
        """Whether the nodes that have quorum can vote the lost host down."""
        witnessed = any(not self.running[id].impairments.no_witness for id in self._quorate)
        voters = len(self._quorate)
        return self._lost is None or can_vote_down(self._config, voters, witnessed=witnessed)

    def _servers(self, system: System) -> dict[str, Record | None]:
        """Return the records of the running servers that may serve a system."""
        listed = self._config.servers_of(system.name)
        able = (id for id in listed if id in self.running and not self._is_held_back(id, system))
        return {id: self.running[id].record for id in able}

    def _is_held_back(self, id: str, system: System) -> bool:
        """Return whether a node's configuration keeps it from serving all of a system (R7)."""
        if id not in self._outdated:
            return False
        # It may serve only if the newest configuration leaves all of the data points unchanged.
        return comparison_of(self.running[id].record, system.name) != COMPLETE

    def _candidates(self, system: System) -> Candidates:
        """Return the servers among which the placement would divide a system."""
        records = self._servers(system).items()
        name = system.name
        states = {id: eligibility_state(record, name) for id, record in records}
        if self._lost is not None:
            # flip cannot promote a standby, but would follow its promotion. It therefore counts as
            # able to serve, in the state that ranks just behind the fit nodes.
            spare = (id for id, record in records if _is_sound_standby(record, name))
            states |= dict.fromkeys(spare, EligibilityState.RETURNED)
        demotions = {id: penalties(record).get(name, 0) for id, record in records}
        return candidates(states, system.all_unfit, demotions)

    def served(self, id: str, system: System, releasing: Mapping[str, str]) -> set[str]:
        """Return the data points that a host serves. An address on a dead link does not answer.

        :param releasing: see `Transitions.releasing`.
        """
        host = self.hosts[id]
        cause = exclusion_of(host, system)
        if not host.responds or (cause is ExclusionCause.LINK and system.provider):
            return set()
        defects = host.impairments.defects
        lacking = data_in(system, defects.missing)
        if system.cloud:
            lacking |= data_in(system, defects.unrouted) | data_in(system, defects.routing)
        return {
            datum
            for datum, phase in host.claims.get(system.name, {}).items()
            if phase is Phase.HELD or (phase is Phase.RELEASING and releasing.get(datum) == id)
        } - lacking

    def placement(self, system: System) -> dict[str, list[str]]:
        """Return the data points that each server would be assigned."""
        return TOPOLOGIES[system.type].place(
            system.data,
            self._config.servers_of(system.name),
            self._candidates(system).servers,
            preferences_of(self._config, system.name),
        )

    def replicas(self, system: System) -> list[str]:
        """Return the nodes that should hold every data point of a replicated system."""
        chosen = self._candidates(system)
        name = system.name
        return [
            id
            for id, record in self._servers(system).items()
            if replicates(
                id, eligibility_state(record, name), penalties(record).get(name, 0), chosen
            )
        ]

    def risk(self, system: System) -> Alarm | None:
        """Return what is missing to serve a system: an eligible node, quorum or lease voters.

        The message names the lost host. Without one, only whether the result is None matters.
        """
        chosen = self._candidates(system)
        name = system.name
        if chosen.nobody_fit or self._are_all_hindered(chosen.servers, name):
            text = f"{name}: if {self._lost} fails, no healthy node remains to take over"
            causes = self._unable(system, omitted=[self._lost])
            return Alarm(AlarmCode.NO_STANDBY, _because(text, causes), name)
        if self._needs_no_failover(system, chosen):
            return None
        return self._vote_risk(system, self._next_owners(system, chosen))

    def takeover_risk(self, system: System, owner: str) -> Alarm | None:
        """Return the lack of quorum or lease voters that keeps a server from taking over."""
        # The links of a server that is starting or restarting are unknown, so its peers stand in.
        owners = {owner} if owner in self.running else self._quorate
        return self._vote_risk(system, owners) if owners else self._quorum_risk

    def _vote_risk(self, system: System, owners: set[str]) -> Alarm | None:
        if not (owners <= self._quorate and self._detects_loss):
            return self._quorum_risk
        return self._voter_risk(system, owners) if system.exclusive else None

    def can_start(self, system: System) -> bool:
        """Return whether a system has a server and lease voters once its nodes have started up."""
        records = {
            id: host.record
            for id, host in self.hosts.items()
            if host.record and host.record.status in (Status.JOINING, Status.ACTIVE)
        }
        if any(record.config_digest != self._config.digest for record in records.values()):
            return False  # outdated nodes may acquire nothing (R7)
        if system.exclusive and len(records.keys() & system.voters) < majority(len(system.voters)):
            return False
        servers = (records[id] for id in self._config.servers_of(system.name) if id in records)
        return any(_may_serve_soon(record, system.name) for record in servers)

    def shortages(self, system: System, omitted: Container[str | None]) -> list[str]:
        """Describe the servers that cannot serve a system, and the lease voters that it lacks.

        :param omitted: the servers that need no description.
        """
        found = []
        for id, host in self.hosts.items():
            defects = host.impairments.defects
            if data_in(system, defects.missing):
                found.append(f"{id} has found it inactive")
            failing = data_in(system, defects.failing)
            claims = host.claims.get(system.name, {})
            if any(claims.get(datum) is Phase.RELEASING for datum in failing):
                found.append(f"the stop has failed on {id}")
            elif failing:
                found.append(f"a start or stop has failed on {id}")
        found += self._unable(system, omitted)
        if system.exclusive:
            found += self._cuts()  # lease requests take no detour
        working = self._working_voters(system)
        needed = majority(len(system.voters))
        if system.exclusive and len(working) < needed:
            lacking = [id for id in system.voters if id not in working]
            records = (self.hosts[id].record for id in lacking)
            # A voter that is shutting down still renews leases.
            is_leaving = any(record and record.status == Status.LEAVING for record in records)
            fault = "cannot count on" if is_leaving else "gets no grant from"
            required = portion(needed, len(system.voters), "voter")
            found.insert(0, f"a lease needs {required} and {fault} {few(lacking, NAMED)}")
        return found

    def _are_all_hindered(self, servers: Iterable[str], system: str) -> bool:
        """Return whether each of these servers has a host setting that harms a system's VIPs."""
        return all(is_excluded_by_setting(self.running[id].record, system) for id in servers)

    def _next_owners(self, system: System, chosen: Candidates) -> set[str]:
        """Return the servers that would get data points, or all candidates if they are alike."""
        servers = set(chosen.servers)
        if not self._cut and servers <= self._quorate:
            return servers  # all can do the same, so the expensive placement does not matter
        return {id for id, data in self.placement(system).items() if data}

    @cached_property
    def _quorum_risk(self) -> Alarm:
        text = f"if {self._lost} fails, there is no quorum to fail over"
        alarm = Alarm(AlarmCode.QUORUM_AT_RISK, _because(text, self._quorum_causes()))
        if any(self._quorum_causes()):
            return alarm
        # Nothing is broken, so the configuration itself has no spare vote.
        return alarm._replace(action=_quorum_remedy(self._config))

    def _voter_risk(self, system: System, owners: set[str]) -> Alarm | None:
        """Return an alarm unless each of `owners` reaches a majority of the lease voters."""
        needed = majority(len(system.voters))
        remaining = self._fewest_voters(system, owners)
        if remaining >= needed:
            return None
        name = system.name
        text = (
            f"{name}: if {self._lost} fails,"
            f" {portion(remaining, len(system.voters), 'lease voter')}"
            f" would remain, {needed} required"
        )
        causes = self._voter_causes(system)
        return Alarm(AlarmCode.VOTERS_AT_RISK, _because(text, causes), name)

    def _needs_no_failover(self, system: System, chosen: Candidates) -> bool:
        """Return whether a healthy replica has everything, and would keep it without quorum."""
        if TOPOLOGIES[system.type].single_owner or system.on_isolation != "hold":
            return False
        data = set(system.data)
        return any(data <= self.served(id, system, releasing={}) for id in chosen.servers)

    def _fewest_voters(self, system: System, owners: set[str]) -> int:
        """Return how many working lease voters the worst connected of `owners` reaches."""
        voters = self._working_voters(system)
        return min(len(voters.difference(self._cut.get(id, ()))) for id in owners)

    def _working_voters(self, system: System) -> set[str]:
        running = self.running
        return {
            id for id in system.voters if id in running and not running[id].impairments.no_grants
        }

    @cached_property
    def _systems_by_server(self) -> dict[str, frozenset[str]]:
        servers = {**self._configured.servers, **self._config.servers}
        return {id: frozenset(server.systems) for id, server in servers.items()}

    def _unable(self, system: System, omitted: Container[str | None]) -> Iterator[str]:
        """Yield why each server of a system that is not `omitted` cannot serve it."""
        for id, host in self.hosts.items():
            if id in omitted or system.name not in self._systems_by_server.get(id, ()):
                continue
            if host.absence is not None:
                yield f"{id} {host.absence}"
            elif self._is_held_back(id, system):
                yield f"{id} runs an outdated configuration"
            elif host.record is not None and not _is_fit(host.record, system.name):
                cause = exclusion_cause(host.record, system.name)
                description = cause.describe(system.started_parts)
                yield f"{id} is not eligible" + (f" ({description})" if cause else "")

    def _quorum_causes(self) -> Iterator[str]:
        yield from (f"{id} {host.absence}" for id, host in self.hosts.items() if host.absence)
        for id, host in self.running.items():
            if host.impairments.no_witness:
                yield f"{id} reaches no witness by itself"
        yield from self._cuts()

    def _voter_causes(self, system: System) -> Iterator[str]:
        for id in system.voters:
            if self.hosts[id].absence is not None:
                yield f"{id} {self.hosts[id].absence}"
            elif self.hosts[id].impairments.no_grants and id != self._lost:
                yield f"{id} grants no leases now"
        yield from self._cuts()

    def _cuts(self) -> Iterator[str]:
        """Describe each missing direct link, once per pair."""
        for id, peers in self._cut.items():
            yield from (f"{id} cannot reach {peer} directly" for peer in sorted(peers) if id < peer)


def _is_fit(record: Record, system: str) -> bool:
    return eligibility_state(record, system) is EligibilityState.FIT


def _may_serve_soon(record: Record, system: str) -> bool:
    return _is_fit(record, system) or exclusion_cause(record, system) in HARMLESS


def _is_sound_standby(record: Record | None, system: str) -> bool:
    """Return whether a node's role check is the only one that fails, and it could serve."""
    standby = record is not None and exclusion_cause(record, system) is ExclusionCause.STANDBY
    return standby and not penalties(record).get(system)


def _because(text: str, causes: Iterator[str]) -> str:
    listed = list(causes)
    return f"{text}: {few(listed, NAMED)}" if listed else text
