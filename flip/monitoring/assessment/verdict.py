"""The health verdict as a pure function, which asks three questions about every data point.

Is it served? By exactly one node, or by all that should in a replicated system? Would it still be
served after the loss of any one host? The placement and the quorum rules are those of the nodes.

`service` answers the first two, and `ClusterModel.risk` the third.

A disabled system has no gaps and no risks; `flip.monitoring.conditions.disabled_systems` has its
alarms.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping
from typing import NamedTuple

from flip.base.raised_alarm import Alarm, Code
from flip.base.steps import Pace, Steps
from flip.config import Config
from flip.config.build import Layout
from flip.monitoring.assessment.cloud_routes import api_failures
from flip.monitoring.assessment.cluster_model import ClusterModel, ServerView
from flip.monitoring.assessment.data_service import service
from flip.monitoring.assessment.reported_failures import overdue_starts, peer_failures
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.assessment.transitions import Transitions


class Assessment(NamedTuple):
    """The answers: `data` has the first two by system, and `risks` is empty if the third is yes."""

    data: dict[str, DataStatus]
    risks: list[Alarm]


def verdict(
    config: Config,
    configured: Layout,
    hosts: Mapping[str, ServerView],
    transitions: Mapping[str, Transitions],
) -> Steps[Assessment]:
    """Judge a cluster.

    :param config: the active configuration, which has only the members.
    :param configured: the configuration as written, which also has servers that are not members.
    :param hosts: the servers of both.
    """
    pace = Pace()
    data = {}
    for name, served in service(config, configured, hosts, transitions).items():
        data[name] = served
        yield from pace.after(served["points"])
    server_counts = Counter(
        name for server in configured.servers.values() for name in server.systems
    )
    # A system with a single server is not meant to survive its loss.
    redundant = [
        system
        for name, system in config.systems.items()
        if system.data and not system.disabled and server_counts[name] > 1
    ]
    risks: dict[tuple[Code, str | None], Alarm] = {}
    # While a configuration is being activated, the outdated nodes are about to follow.
    activating = any(changes.activating for changes in transitions.values())
    # Owners first: a message about the loss of an idle host would be less helpful.
    running = (id for id in config.servers if hosts[id].absence is None)
    order = sorted(running, key=lambda id: not any(hosts[id].claims.values()))
    if redundant:
        for lost in order:
            after = ClusterModel(config, configured, hosts, lost, ignore_outdated=activating)
            pace = Pace()
            for system in redundant:
                if (risk := after.risk(system)) is not None:
                    risks.setdefault((risk.code, risk.system), risk)
                yield from pace.after(len(system.data))
    failures = [
        *overdue_starts(config, hosts),
        *peer_failures(config, hosts, transitions),
        *api_failures(config, hosts),
    ]
    return Assessment(data, [*failures, *risks.values()])
