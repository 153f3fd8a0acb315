"""What the nodes report about their clouds, for the health verdict."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Set

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.wire.claims import Phase
from flip.config import Config, System
from flip.monitoring.assessment.cluster_model import ServerView, data_in

Hosts = Mapping[str, ServerView]


def switching(
    hosts: Hosts, system: System, gaps: list[str], moving: Set[str], *, is_planned: bool
) -> set[str]:
    """Return the gaps that an old owner still covers, or that a planned move is closing.

    :param moving: those that would count as moving without a cloud.
    :param is_planned: whether the system's latest acquisition was.
    """
    found = set(moving)
    for host in hosts.values():
        found -= _held(host, system, data_in(system, host.impairments.defects.unrouted))
    for host in hosts.values():
        defects = host.impairments.defects
        found |= data_in(system, defects.lingering)
        if is_planned:
            found |= _held(host, system, data_in(system, defects.routing))
    return found.intersection(gaps)


def unrouted(hosts: Hosts, system: System) -> dict[str, list[str]]:
    """Return, by owner, the data points that their cloud is not known to route there."""
    found = {
        id: _held(host, system, data_in(system, host.impairments.defects.without_route))
        for id, host in hosts.items()
    }
    return {id: sorted(data) for id, data in found.items() if data}


def api_failures(config: Config, hosts: Hosts) -> Iterator[Alarm]:
    """Yield an alarm for each system with peers that cannot use the API of its cloud.

    If this node cannot either, its own alarm is enough, and has the error.
    """
    failing = [id for id, host in hosts.items() if host.impairments.no_cloud]
    if not failing:
        return
    for name, system in config.systems.items():
        ids = [id for id in failing if id in config.servers_of(name)]
        if system.cloud and not system.disabled and ids and config.id not in ids:
            peers = few(ids, NAMED)
            text = f"{name}: {peers} cannot use the cloud's API"
            yield Alarm(AlarmCode.CLOUD_API_FAILED, text, name, f"See 'flip health' on {peers}")


def _held(host: ServerView, system: System, data: Set[str]) -> set[str]:
    claims = host.claims.get(system.name, {})
    return {datum for datum in data if claims.get(datum) is Phase.HELD}
