"""The health verdict as a pure function, which asks three questions about every data point.

Is it served? By exactly one node, or by all that should in a replicated system? Would it still be
served after the loss of any one host? The placement and the quorum rules are those of the nodes.

`_service` answers the first two, and `_Cluster.obstacle` the third. A *gap* is a data point that no
host serves: it is *moving* during a planned handover that is on schedule, and otherwise *unserved*.
The *defects* of a host are the faults that it reports and that its claims do not show
(`flip.wire.impairments.Defects`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import NamedTuple

from flip.alarms import Alarm, AlarmCode
from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.config.build import Layout
from flip.exclusive.lease import majority
from flip.log import few
from flip.membership.quorum import can_vote_down, has_quorum
from flip.monitoring.status_types import DataStatus
from flip.plurals import portion
from flip.reconciler.candidates import Candidates, candidates, replicates
from flip.reconciler.config_ranks import outdated_among
from flip.wire import impairments
from flip.wire.claims import Phase
from flip.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    eligibility_state,
    exclusion_cause,
    is_excluded_by_setting,
    penalties,
)
from flip.wire.impairments import Impairments, Point
from flip.wire.messages import Record
from flip.wire.summaries import COMPLETE, comparison_of

NAMED = 5  # causes that a message lists
ADD_VOTE = "Add an arbiter or a witness, or lower 'quorum'"


class ServerView(NamedTuple):
    """What is known about one configured server.

    :ivar absence: why it takes no part in a failover, such as "is down"; None if it does.
    :ivar claims: by system and data point; if it is down, only those that it proves (R12).
    :ivar responds: False if its claims may have outlived it.
    :ivar confirmed: whether an operator confirmed that it is down.
    """

    absence: str | None = None
    record: Record | None = None
    claims: Mapping[str, Mapping[str, Phase]] = MappingProxyType({})
    responds: bool = True
    confirmed: bool = False
    impairments: Impairments = Impairments()


class Transitions(NamedTuple):
    """The changes under way in one system; all but `overdue` are on schedule.

    :ivar moving: the data points that were released or added. If the placement was the reason, the
        value is the previous owner, whose acquisition would be a repair instead.
    :ivar releasing: the owners that have started a release, and serve until it ends. Any other
        releasing claim is the cleanup after a failed `alive` or an earlier run.
    :ivar overtaken: the data points for which news of a release may still be on its way.
    :ivar arriving: the nodes that have just become active or eligible, or been reconfigured.
    :ivar reconfigured: whether the system's configuration has just changed.
    :ivar overdue: the data points whose release should have ended by now.
    :ivar starting: the nodes that have just started or been reconfigured, and may still clean up.
    :ivar narrowed: whether the system was replicated until its latest change.
    :ivar activating: whether a running node has just activated a configuration, as others will.
    """

    moving: Mapping[str, str | None] = MappingProxyType({})
    releasing: Mapping[str, str] = MappingProxyType({})
    overtaken: frozenset[str] = frozenset()
    arriving: frozenset[str] = frozenset()
    reconfigured: bool = False
    overdue: frozenset[str] = frozenset()
    starting: frozenset[str] = frozenset()
    narrowed: bool = False
    activating: bool = False


class Assessment(NamedTuple):
    """The answers: `data` has the first two by system, and `risks` is empty if the third is yes."""

    data: dict[str, DataStatus]
    risks: list[Alarm]


def verdict(
    config: Config,
    configured: Layout,
    hosts: Mapping[str, ServerView],
    transitions: Mapping[str, Transitions],
) -> Assessment:
    """Judge a cluster.

    :param config: the active configuration, which has only the members.
    :param configured: the configuration as written, which also has servers that are not members.
    :param hosts: the servers of both.
    """
    # An outdated configuration (R7) counts only as a risk, not against the present service.
    current = _Cluster(config, configured, hosts, ignore_outdated=True)
    data = {
        name: _service(
            current, config.systems.get(name, system), transitions.get(name, Transitions())
        )
        for name, system in {**configured.systems, **config.systems}.items()
    }
    # A system with a single server is not meant to survive its loss.
    redundant = [
        system
        for name, system in config.systems.items()
        if system.data and _server_count(configured, name) > 1
    ]
    risks: dict[tuple[AlarmCode, str], Alarm] = {}
    # While a configuration is being activated, the outdated nodes are about to follow.
    activating = any(changes.activating for changes in transitions.values())
    # Owners first: a message about the loss of an idle host would be less helpful.
    order = sorted(current.running, key=lambda id: not any(hosts[id].claims.values()))
    if redundant:
        for lost in order:
            after = _Cluster(config, configured, hosts, lost, ignore_outdated=activating)
            for system in redundant:
                if (risk := after.obstacle(system)) is not None:
                    risks.setdefault((risk.code, risk.subject), risk)
    failures = [*_overdue_starts(hosts), *_peer_failures(config, hosts, transitions)]
    return Assessment(data, [*failures, *risks.values()])


def _server_count(configured: Layout, system: str) -> int:
    return sum(system in server.systems for server in configured.servers.values())


def _overdue_starts(hosts: Mapping[str, ServerView]) -> Iterator[Alarm]:
    """Yield an alarm for each node with a service that is still starting, or has died at once."""
    for id, host in hosts.items():
        if data := _sorted_data(host.impairments.defects.overdue):
            text = f"{id} has started {few(data, NAMED)}, but no verification has passed yet"
            yield Alarm(AlarmCode.START_UNCONFIRMED, text, id)


def _peer_failures(
    config: Config, hosts: Mapping[str, ServerView], transitions: Mapping[str, Transitions]
) -> Iterator[Alarm]:
    """Yield the failures of peers that their claims do not show."""
    for id, host in hosts.items():
        if id == config.id:
            continue  # it has more detailed alarms of its own
        yield from _reported_failures(config, id, host.impairments)
        yield from _stuck_releases(config, id, host, transitions)


def _reported_failures(config: Config, id: str, reported: Impairments) -> Iterator[Alarm]:
    """Yield an alarm for each failure that a peer reports in its record."""
    defects = reported.defects
    action = f"See 'flip status' on {id}"
    if contested := _sorted_data(defects.contested):
        text = f"a different host also answers for an address of {few(contested, NAMED)} on {id}"
        yield Alarm(AlarmCode.ADDRESS_CONFLICT, text, id, action=action)
    if stray := _sorted_data(defects.stray):
        text = f"{id} has an address of {few(stray, NAMED)} that flip did not add"
        yield Alarm(AlarmCode.ADDRESS_UNMANAGED, text, id, action=action)
    if stray := _sorted_data(defects.stray_units):
        text = f"{id} runs a unit of {few(stray, NAMED)}, but is not its owner"
        yield Alarm(AlarmCode.UNIT_STRAY, text, id, action=action)
    if dead := _sorted_data(defects.unanswered):
        more = " and perhaps more" if len(dead) >= impairments.NAMED else ""
        text = f"{id} holds {few(dead, NAMED)}{more}, but peers get no ARP or neighbour reply"
        yield Alarm(AlarmCode.ADDRESS_UNANSWERED, text, id, action=action)
    if defects.unreachable:
        yield _unreachable(config, id, min(defects.unreachable))
    if reported.paused:
        text = f"{id} is paused, and does not react to a failure of its service"
        yield Alarm(AlarmCode.PAUSED, text, id)
    if reported.failed_program:
        text = f"a hook or notify script has failed on {id}"
        yield Alarm(AlarmCode.HOOK_FAILED, text, id, action=action)


def _sorted_data(points: Iterable[Point]) -> list[str]:
    return sorted(datum for _, datum in points)


def _stuck_releases(
    config: Config, id: str, host: ServerView, transitions: Mapping[str, Transitions]
) -> Iterator[Alarm]:
    """Yield an alarm for each system in which a peer's release is late, or its cleanup fails."""
    defects = host.impairments.defects
    action = f"See 'flip status' on {id}"
    for name, changes in transitions.items():
        claims = host.claims.get(name, {})
        failing_cleanups = _of(config.systems[name], defects.failing & defects.leftover)
        late = changes.overdue.union(failing_cleanups)
        if stuck := sorted(datum for datum in late if claims.get(datum) is Phase.RELEASING):
            text = f"{name}: {id} has not managed to release {few(stuck, NAMED)}"
            yield Alarm(AlarmCode.RELEASE_FAILED, text, f"{name}/{id}", name, action)


def _unreachable(config: Config, owner: str, point: Point) -> Alarm:
    """Return the alarm about a peer's lost link; its record names only the data point."""
    name, datum = point
    peers = [id for id in config.servers_of(name) if id != owner]
    prober = peers[0] if len(peers) == 1 else "a peer"
    listed = owner in config.servers_of(name) and datum in config.systems[name].points
    interface = config.config_on(owner, name, datum).get("interface") if listed else None
    text = (
        f"{name}: {prober} no longer reaches {owner} or its VIP {datum} on"
        f" {interface or 'that link'}, so clients may be cut off too"
    )
    action = f"See 'flip status' on {owner}"
    return Alarm(AlarmCode.ADDRESS_UNREACHABLE, text, owner, action=action)


def _service(cluster: _Cluster, system: System, transitions: Transitions) -> DataStatus:
    """Return which data points of a system lack an owner or a replica, or have two owners."""
    transitions = _unless_failed(cluster, system, transitions)
    held = {id: cluster.served(id, system, transitions.releasing) for id in cluster.hosts}
    # A harmful host setting may keep a node's VIPs from answering, so they do not count as served.
    hindered = [
        id for id, host in cluster.hosts.items() if is_excluded_by_setting(host.record, system.name)
    ]
    served = held | {id: set[str]() for id in hindered}
    anywhere = set[str]().union(*served.values())
    gaps = [datum for datum in system.data if datum not in anywhere]
    twice: list[str] = []
    unreleased: dict[str, list[str]] = {}
    incomplete: dict[str, list[str]] = {}
    if TOPOLOGIES[system.type].single_owner:
        moving = _moving(cluster, system, gaps, transitions)
        twice, unreleased = _twice(cluster, system, transitions)
    else:
        replicas = cluster.replicas(system)
        # After a change, the replicas are expected to fill all gaps.
        moving = set(gaps if transitions.reconfigured and replicas else ())
        incomplete = _incomplete(cluster, system, transitions, replicas, served)
    unserved = [datum for datum in gaps if datum not in moving]
    return {
        "points": len(system.data),
        "unserved": unserved,
        "twice": twice,
        "unreleased": unreleased,
        "moving": [datum for datum in gaps if datum in moving],
        "incomplete": incomplete,
        "hindered": _hindered(hindered, held, gaps),
        "blocked": _blocked(cluster, system, anywhere),
        "starting": _starting_by_node(cluster, system, unserved),
    }


def _incomplete(
    cluster: _Cluster,
    system: System,
    transitions: Transitions,
    replicas: list[str],
    served: Mapping[str, set[str]],
) -> dict[str, list[str]]:
    """Return, by replica, the data points that it lacks although a different node serves them."""
    anywhere = set[str]().union(*served.values())
    incomplete = {}
    for id in replicas:
        lacking = [datum for datum in system.data if datum in anywhere and datum not in served[id]]
        if transitions.reconfigured or id in transitions.arriving:
            # It is still acquiring them, so count only those that it has had and lost.
            lost = _of(system, cluster.hosts[id].impairments.defects.missing)
            lacking = [datum for datum in lacking if datum in lost]
        if lacking:
            incomplete[id] = lacking
    return incomplete


def _hindered(
    nodes: list[str], held: Mapping[str, set[str]], gaps: list[str]
) -> dict[str, list[str]]:
    """Return the `gaps` that each of `nodes` holds; omit the nodes that hold nothing at all."""
    return {id: [datum for datum in gaps if datum in held[id]] for id in nodes if held[id]}


def _blocked(cluster: _Cluster, system: System, served: set[str]) -> dict[str, list[str]]:
    """Return, by node, the unserved data points that an address conflict keeps from it."""
    return {
        id: blocked
        for id, host in cluster.hosts.items()
        if (blocked := sorted(_of(system, host.impairments.defects.blocked) - served))
    }


def _starting_by_node(
    cluster: _Cluster, system: System, unserved: list[str]
) -> dict[str, list[str]]:
    return {
        id: starting
        for id, host in cluster.running.items()
        if (starting := _starting(host, system, unserved))
    }


def _starting(host: ServerView, system: System, data: list[str]) -> list[str]:
    """Return those of some data points whose service a host is starting or restarting."""
    if not system.runs_programs:
        return []
    claims = host.claims.get(system.name, {})
    lost = _of(system, host.impairments.defects.missing)
    return [datum for datum in data if claims.get(datum) is Phase.TAKING or datum in lost]


def _unless_failed(cluster: _Cluster, system: System, transitions: Transitions) -> Transitions:
    """Return the transitions without those in which a hook has already failed."""
    failing = {
        (id, datum)
        for id, host in cluster.hosts.items()
        for datum in _of(system, host.impairments.defects.failing)
    }
    if not failing:
        return transitions
    ids = {id for id, _ in failing}
    data = {datum for _, datum in failing}
    return transitions._replace(
        moving={datum: owner for datum, owner in transitions.moving.items() if datum not in data},
        releasing={
            datum: owner
            for datum, owner in transitions.releasing.items()
            if (owner, datum) not in failing or not has_parts(system, datum)
        },
        arriving=transitions.arriving - ids,
        reconfigured=False,
        narrowed=False,
    )


def has_parts(system: System, datum: str) -> bool:
    """Return whether a data point has several parts, which a stuck release leaves incomplete."""
    if len(system.units) > 1 or (system.provider is not None and system.runs_programs):
        return True
    return datum in system.special and len(system.special[datum].members) > 1


def _of(system: System, points: Iterable[Point]) -> set[str]:
    """Return the data points among `points` that belong to a system."""
    return {datum for name, datum in points if name == system.name}


def _twice(
    cluster: _Cluster, system: System, transitions: Transitions
) -> tuple[list[str], dict[str, list[str]]]:
    """Return the data points that several hosts hold, or have failed to clean up in time.

    :returns: also, by node, those of them for which its pending `down` is the only evidence.
    """
    holders, pending = _claimed_copies(cluster, system, transitions)
    # The claims of an absent server are unknown, but its answers on the link are not. While all
    # servers are present, an answer can also come from a router that proxies ARP.
    absent = any(host.absence for host in cluster.hosts.values())
    for host in cluster.hosts.values():
        defects = host.impairments.defects
        # An address that a host has without a claim is one more copy.
        holders.update(_of(system, defects.stray) - host.claims.get(system.name, {}).keys())
        if absent:
            holders.update(_of(system, defects.contested))
    twice = [
        datum
        for datum in system.data
        if holders[datum] + len(pending.get(datum, ())) > 1 and datum not in transitions.overtaken
    ]
    unreleased: dict[str, list[str]] = {}
    for datum in twice:
        if holders[datum] > 1:
            continue  # the split brain is certain
        for id in pending[datum]:
            unreleased.setdefault(id, []).append(datum)
    return twice, unreleased


def _claimed_copies(
    cluster: _Cluster, system: System, transitions: Transitions
) -> tuple[Counter[str], dict[str, list[str]]]:
    """Return, by data point, the number of holders and the nodes that have yet to release it."""
    holders: Counter[str] = Counter()
    pending: dict[str, list[str]] = {}
    for id, host in cluster.hosts.items():
        leftover = _of(system, host.impairments.defects.leftover)
        # A starting node also runs `down` as a precaution, for resources that it never had.
        cleaning = id in transitions.starting
        claims: Mapping[str, Phase] = host.claims.get(system.name, {})
        if leftover and _exclusion(host, system) is ExclusionCause.PROGRAM:
            # A program is missing there, so its leftovers count even if it has given up the claims.
            claims = {**dict.fromkeys(leftover, Phase.RELEASING), **claims}
        for datum, phase in claims.items():
            unreleased = datum in leftover or (phase is Phase.RELEASING and not cleaning)
            if phase is Phase.HELD:
                holders[datum] += 1
            elif unreleased and not transitions.narrowed:  # former replicas get time to release
                pending.setdefault(datum, []).append(id)
    return holders, pending


def _exclusion(host: ServerView, system: System) -> ExclusionCause | None:
    return None if host.record is None else exclusion_cause(host.record, system.name)


def _moving(
    cluster: _Cluster, system: System, gaps: list[str], transitions: Transitions
) -> set[str]:
    """Return the data points without an owner whose handover can be expected to complete."""
    planned = transitions.moving.keys() & gaps
    if not planned:
        return set()
    for host in cluster.hosts.values():
        defects = host.impairments.defects
        planned -= _of(system, defects.missing | defects.blocked)  # it had arrived, or cannot
    if any(host.absence for host in cluster.hosts.values()):
        # These data points wait for a lease under a former name; `fenced` does not refer to the
        # watchdog device here. An absent host cannot report its release, so its lease must expire.
        planned -= system.fenced
    if not planned or cluster.obstacle(system) is not None:
        return set()
    # A data point that would return to the owner that has given it up is a repair, not a move.
    return {
        datum
        for owner, data in cluster.placement(system).items()
        for datum in data
        if datum in planned and transitions.moving[datum] != owner
    }


def _quorum_remedy(config: Config) -> str:
    """Return how to gain a spare vote; exclusive systems need a majority without a witness."""
    if not any(system.exclusive for system in config.systems.values()):
        return ADD_VOTE
    if config.quorum > majority(len(config.servers)):
        return "Lower 'quorum' to a majority"
    return "Add an arbiter"


class _Cluster:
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

    def _has_quorum(self, id: str) -> bool:
        """Return whether a node has quorum, and the nodes that it lacks cannot vote it down."""
        config = self._config
        cut = len(self._cut.get(id, ()))  # the number of peers that it cannot reach
        reached = len(self.running) - cut + self._confirmed
        witnessed = not self.running[id].impairments.no_witness
        quorate = has_quorum(config, reached, witnessed=witnessed, confirmed=self._confirmed)
        return quorate and not (cut and can_vote_down(config, voters=cut, witnessed=True))

    def _detects_loss(self) -> bool:
        """Return whether the nodes that have quorum can vote the lost host down."""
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
        cause = _exclusion(host, system)
        if not host.responds or (cause is ExclusionCause.LINK and system.provider):
            return set()
        return {
            datum
            for datum, phase in host.claims.get(system.name, {}).items()
            if phase is Phase.HELD or (phase is Phase.RELEASING and releasing.get(datum) == id)
        } - _of(system, host.impairments.defects.missing)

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

    def obstacle(self, system: System) -> Alarm | None:
        """Return what is missing to serve a system: an eligible node, quorum or lease voters.

        The message names the lost host. Without one, only whether the result is None matters.
        """
        chosen = self._candidates(system)
        name = system.name
        if chosen.nobody_fit or self._are_all_hindered(chosen.servers, name):
            text = f"{name}: if {self._lost} fails, no node can serve it"
            return Alarm(AlarmCode.NO_STANDBY, _because(text, self._unable(system)), name, name)
        if self._needs_no_failover(system, chosen):
            return None
        owners = self._next_owners(system, chosen)
        if not (owners <= self._quorate and self._detects_loss()):
            return self._quorum_risk()
        return self._voter_risk(system, owners) if system.exclusive else None

    def _are_all_hindered(self, servers: Iterable[str], system: str) -> bool:
        """Return whether each of these servers has a host setting that harms a system's VIPs."""
        return all(is_excluded_by_setting(self.running[id].record, system) for id in servers)

    def _next_owners(self, system: System, chosen: Candidates) -> set[str]:
        """Return the servers that would get data points, or all candidates if they are alike."""
        servers = set(chosen.servers)
        if not self._cut and servers <= self._quorate:
            return servers  # all can do the same, so the expensive placement does not matter
        return {id for id, data in self.placement(system).items() if data}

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
        return Alarm(AlarmCode.VOTERS_AT_RISK, _because(text, causes), name, name)

    def _needs_no_failover(self, system: System, chosen: Candidates) -> bool:
        """Return whether a healthy replica has everything, and would keep it without quorum."""
        if TOPOLOGIES[system.type].single_owner or system.on_isolation != "hold":
            return False
        data = set(system.data)
        return any(data <= self.served(id, system, releasing={}) for id in chosen.servers)

    def _fewest_voters(self, system: System, owners: set[str]) -> int:
        """Return how many working lease voters the worst connected of `owners` reaches."""
        running = self.running
        voters = {
            id for id in system.voters if id in running and not running[id].impairments.no_grants
        }
        return min(len(voters.difference(self._cut.get(id, ()))) for id in owners)

    def _unable(self, system: System) -> Iterator[str]:
        """Yield why each remaining server of a system cannot serve it."""
        for id, host in self.hosts.items():
            server = self._config.servers.get(id) or self._configured.servers.get(id)
            if id == self._lost or server is None or system.name not in server.systems:
                continue
            if host.absence is not None:
                yield f"{id} {host.absence}"
            elif self._is_held_back(id, system):
                yield f"{id} runs an outdated configuration"
            elif host.record is not None and system.name in host.record.ineligible:
                cause = exclusion_cause(host.record, system.name)
                description = cause.describe(system.started_parts)
                yield f"{id} is not eligible" + (f" ({description})" if cause else "")

    def _quorum_causes(self) -> Iterator[str]:
        yield from (f"{id} {host.absence}" for id, host in self.hosts.items() if host.absence)
        for id, host in self.running.items():
            if host.impairments.no_witness:
                yield f"{id} reaches no witness"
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


def _is_sound_standby(record: Record | None, system: str) -> bool:
    """Return whether a node's role check is the only one that fails, and it could serve."""
    standby = record is not None and exclusion_cause(record, system) is ExclusionCause.STANDBY
    return standby and not penalties(record).get(system)


def _because(text: str, causes: Iterator[str]) -> str:
    listed = list(causes)
    return f"{text}: {few(listed, NAMED)}" if listed else text
