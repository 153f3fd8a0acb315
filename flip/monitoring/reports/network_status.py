"""The status and the alarm of the second path of gossip."""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.wire.impairments import has_lost_first_path
from flip.monitoring.assessment.status_types import SecondPathStatus
from flip.monitoring.parts import NodeParts


def second_path(node: NodeParts, peer: str) -> SecondPathStatus | None:
    """Return the state of the second path to a peer, or None if this node has none."""
    state = None if node.addresses is None else node.addresses.networks.second_path(peer)
    if state is None:
        return None
    return {"interface": state.interface, "works": state.works, "needed": state.is_needed}


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield one alarm if the cluster's network has failed between any running nodes."""
    path = node.membership.protocol.second_path
    if lost := sorted(path.lost):
        text = (
            f"{path.network} has failed between {node.config.id} and {few(lost)}; gossip uses"
            f" {path.detour_to(lost[0]).interface if path.detours else 'its second path'} instead"
        )
        yield Alarm(AlarmCode.NETWORK_FAILED, text)
    elif pair := next(_failures_of_peers(node), None):
        network = path.network or f"the cluster's network (that of {node.config.me.ip})"
        text = (
            f"{network} has failed between {' and '.join(pair)}; gossip uses a VIP's link instead"
        )
        yield Alarm(AlarmCode.NETWORK_FAILED, text)


def _failures_of_peers(node: NodeParts) -> Iterator[tuple[str, str]]:
    """Yield each peer that reports a failed first path, with the node at its other end."""
    roster = node.membership.roster
    for id in roster.others:
        record = roster[id].record
        if record is not None and record.impairments and roster.present(id):
            yield from ((id, other.id) for other in roster if has_lost_first_path(record, other.id))
