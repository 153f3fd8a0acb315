"""The part of the status document that covers the addresses managed by flip itself."""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.base.steps import POINTS, Steps
from flip.monitoring.assessment.status_types import KeptStatus
from flip.monitoring.parts import NodeParts
from flip.reconciler.cluster.cluster_view import by_system
lazy from flip.addresses.neighbours.gate import AnnouncementGate


def address_states(node: NodeParts, system: str) -> Steps[dict[str, KeptStatus] | None]:
    """Return the state of a system's addresses by data point, or None if it uses hooks."""
    configured = node.reconciler.systems[system].system  # `node.config` lacks a removed one
    if configured.provider != "address" or node.addresses is None:
        return None
    addresses = node.addresses
    states = {}
    for number, datum in enumerate(configured.data, start=1):
        if (state := addresses.status(system, datum)) is not None:
            states[datum] = KeptStatus(
                interface=state["interface"],
                left=state["left"],
                missing=state["missing"],
                conflict=state["conflict"],
                verified=state["verified"],
                unanswered=state["unanswered"],
            )
        if number % POINTS == 0:
            yield
    return states


def muted(node: NodeParts) -> list[str]:
    """Return the VIPs for which this node does not answer, because another host has them."""
    return sorted({ip for gate in _gates(node) for ip in gate.muted})


def yielded(node: NodeParts) -> dict[str, list[str]]:
    """Return, by system, the data points that the peer serves although gossip fails (R12)."""
    if not node.membership.has_quorum:
        return {}  # they then stay yielded even if the peer no longer proves that it serves
    return by_system(sorted(node.reconciler.cluster_view.yielded))


def alarms(node: NodeParts) -> Iterator[Alarm]:
    """Yield the alarms for VIPs that answer although they should not, and the reverse."""
    for gate in _gates(node):
        if message := gate.problem:
            yield Alarm(AlarmCode.ADDRESS_NOT_MUTED, message)
            break  # the alarm has no subject, so there can be only one
    # Both nodes raise this alarm: the one that has kept its VIPs, and the one that has yielded.
    kept = node.addresses.proofs.kept() if node.addresses else ()
    for name in sorted({*kept, *yielded(node)}):
        text = (
            f"{name}: gossip with {few(node.membership.roster.others)} fails, but that node is"
            " running; the nodes agree on the owners of the VIPs over their link"
        )
        yield Alarm(AlarmCode.ADDRESS_YIELDED, text, name)
    unanswered = node.addresses.unanswered() if node.addresses else {}
    for name, ips in unanswered.items():
        text = (
            f"{name}: {node.config.id} holds {few(ips)}, but peers get no ARP or neighbour reply"
            f" for {'them' if len(ips) > 1 else 'it'}, although the host answers on that link"
        )
        yield Alarm(AlarmCode.ADDRESS_UNANSWERED, text, name)
    yield from _silent_links(node)


def _silent_links(node: NodeParts) -> Iterator[Alarm]:
    """Yield an alarm for each system with a link on which this host reaches no neighbour."""
    if node.addresses is None:
        return
    messages: dict[tuple[AlarmCode, str], list[str]] = {}
    for (system, _), message, is_cut in node.addresses.silent_links():
        code = AlarmCode.LINK_CUT if is_cut else AlarmCode.ADDRESS_UNREACHABLE
        messages.setdefault((code, system), []).append(message)
    for (code, system), texts in messages.items():
        yield Alarm(code, f"{system}: {'; '.join(texts)}", system)


def _gates(node: NodeParts) -> list[AnnouncementGate]:
    """Return the gates that decide for which VIPs this node announces and answers (R10)."""
    gates = [hooked.gate for hooked in node.hooked_addresses if hooked.gate is not None]
    return gates if node.addresses is None else [node.addresses.gate, *gates]
