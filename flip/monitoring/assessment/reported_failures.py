"""The alarms for the failures that nodes report in their records, and that no claim shows."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.base.raised_alarm import Alarm
from flip.cluster.wire import impairments
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause, exclusion_cause
from flip.cluster.wire.impairments import Impairments
from flip.config import Config
from flip.monitoring.assessment.cluster_model import ServerView, data_in
from flip.monitoring.assessment.failed_stops import peer_remedy
from flip.monitoring.assessment.transitions import Transitions


def overdue_starts(config: Config, hosts: Mapping[str, ServerView]) -> Iterator[Alarm]:
    """Yield an alarm for each node with a service that is still starting, or has died at once."""
    for id, host in hosts.items():
        overdue = host.impairments.defects.overdue
        if data := sorted(datum for name, datum in overdue if not config.is_disabled(name)):
            text = f"{id} has started {few(data, NAMED)}, but no verification has passed yet"
            yield Alarm(AlarmCode.START_UNCONFIRMED, text, nodes=(id,))


def peer_failures(
    config: Config, hosts: Mapping[str, ServerView], transitions: Mapping[str, Transitions]
) -> Iterator[Alarm]:
    """Yield the failures of peers that their claims do not show."""
    for id, host in hosts.items():
        if id == config.id:
            continue  # it has more detailed alarms of its own
        yield from _reported_failures(config, id, host.impairments)
        if host.impairments.defects.unreachable:
            yield _silent_link(config, id, host)
        yield from _stuck_releases(config, id, host, transitions)


def _reported_failures(config: Config, id: str, reported: Impairments) -> Iterator[Alarm]:
    """Yield an alarm for each failure that a peer reports in its record."""
    defects = reported.defects
    if contested := _sorted_data(defects.contested):
        text = f"a different host also answers for an address of {few(contested, NAMED)} on {id}"
        yield _of_peer(AlarmCode.ADDRESS_CONFLICT, text, id)
    if stray := _sorted_data(defects.stray):
        text = f"{id} has an address of {few(stray, NAMED)} that flip did not add"
        yield _of_peer(AlarmCode.ADDRESS_UNMANAGED, text, id)
    if stray := _sorted_data(defects.stray_units):
        systems = {name for name, _ in defects.stray_units}
        text = f"{id} runs a unit of {few(stray, NAMED)}, but is not its owner"
        if all(map(config.is_disabled, systems)):
            text = f"{id} runs a unit of {few(stray, NAMED)}, whose system is disabled"
        yield _of_peer(AlarmCode.UNIT_STRAY, text, id)
    if dead := _sorted_data(defects.unanswered):
        more = " and perhaps more" if len(dead) >= impairments.NAMED else ""
        text = f"{id} holds {few(dead, NAMED)}{more}, but peers get no ARP or neighbour reply"
        yield _of_peer(AlarmCode.ADDRESS_UNANSWERED, text, id)
    if reported.paused:
        text = f"{id} is paused, and does not react to a failure of its service"
        yield Alarm(AlarmCode.PAUSED, text, nodes=(id,), origin=id)
    if reported.failed_program:
        text = f"a unit, hook or notify script has failed on {id}"
        yield _of_peer(AlarmCode.HOOK_FAILED, text, id)


def _of_peer(code: AlarmCode, text: str, id: str) -> Alarm:
    return Alarm(code, text, action=f"See 'flip status' on {id}", nodes=(id,), origin=id)


def _sorted_data(points: Iterable[Point]) -> list[str]:
    return sorted(datum for _, datum in points)


def _stuck_releases(
    config: Config, id: str, host: ServerView, transitions: Mapping[str, Transitions]
) -> Iterator[Alarm]:
    """Yield an alarm for each system in which a peer's release is late, or its cleanup fails."""
    defects = host.impairments.defects
    failing_cleanups = defects.failing & defects.leftover
    for name, changes in transitions.items():
        claims = host.claims.get(name, {})
        late = changes.overdue.union(data_in(config.systems[name], failing_cleanups))
        if stuck := sorted(datum for datum in late if claims.get(datum) is Phase.RELEASING):
            text = f"{name}: {id} has not managed to release {few(stuck, NAMED)}"
            action = f"See 'flip status' on {id}"
            if (name, stuck[0]) in defects.failing:  # otherwise it is only slow
                action = peer_remedy(config.systems[name], id, stuck[0], host.record)
            yield Alarm(AlarmCode.RELEASE_FAILED, text, name, action, nodes=(id,), origin=id)


def _silent_link(config: Config, id: str, host: ServerView) -> Alarm:
    """Return the alarm about a peer's silent link; its record names only data points on it."""
    points = sorted(host.impairments.defects.unreachable)
    links = few(list(dict.fromkeys(_link_of(config, id, point) for point in points)), NAMED)
    name, _ = points[0]
    if host.record is not None and exclusion_cause(host.record, name) is ExclusionCause.LINK:
        return _of_peer(AlarmCode.LINK_CUT, f"{id} is cut off from {links}", id)
    text = f"{id} no longer reaches any neighbour on {links}, so its clients may be cut off"
    return _of_peer(AlarmCode.ADDRESS_UNREACHABLE, text, id)


def _link_of(config: Config, id: str, point: Point) -> str:
    """Describe the link of a data point; only its host knows the name of a detected interface."""
    name, datum = point
    listed = id in config.servers_of(name) and datum in config.systems[name].points
    interface = config.config_on(id, name, datum).get("interface") if listed else None
    return interface or f"the network of {datum}"
