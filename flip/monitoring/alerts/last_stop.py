"""What a stopping node reports before it exits, because no peer may do so afterwards."""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.service import Membership
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.cluster.wire.messages import Status
from flip.config import Config, System
from flip.monitoring.alerts.alert_problem import AlertProblem, outage
from flip.monitoring.alerts.ledger import AlertLedger
from flip.monitoring.alerts.peers import AlertPeers


def owes_last_report(
    ledger: AlertLedger, outages: Iterable[AlertProblem], me: str, *, has_successor: bool
) -> bool:
    """Return whether a problem may go unreported if this node exits without a report.

    :param outages: the result of `abandoned`.
    :param has_successor: whether a peer stays that can deliver to the ledger's destination.
    """
    caused = {problem.key for problem in outages}
    for key, entry in ledger.entries.items():
        is_own = key.is_local or entry.problem.node == me
        is_urgent = key in caused or (is_own and key.is_critical)
        if is_urgent and entry.is_present and not entry.is_told:
            return True
        if entry.owed is not None and (is_own or not has_successor):
            return True
    return False


def abandoned(
    config: Config, membership: Membership, peers: AlertPeers, held: Container[str]
) -> Iterator[AlertProblem]:
    """Yield an outage for each system that no peer has or can acquire.

    :param held: the systems that this node has released for its stop. It reports the others too,
        because their last owner may have counted on this node.
    """
    silent = {*membership.roster.others} - peers.records.keys() - membership.roster.left
    knows_all_owners = membership.has_quorum or not silent
    for name, system in config.systems.items():
        if system.disabled or not (name in held or knows_all_owners):
            continue
        if data := _without_successor(
            config, membership.roster, peers, system, was_held=name in held
        ):
            message = f"{name}: this node was stopped, and no node takes over {few(data, NAMED)}"
            remedy = "Start flip on its servers again, unless the whole cluster is to stop"
            alarm = Alarm(AlarmCode.UNSERVED, message, name, remedy, data=tuple(data))
            yield AlertProblem(alarm, outage(name))


def _without_successor(
    config: Config, roster: Roster, peers: AlertPeers, system: System, *, was_held: bool
) -> list[str]:
    """Return the data points that no peer has or can acquire."""
    staying_voters = sum(map(peers.stays, system.voters))
    lacks_voters = system.exclusive and 2 * staying_voters <= len(system.voters)
    if was_held and lacks_voters and system.on_isolation == "release":
        return list(system.data)  # a peer's new lease ends with this node's last grant
    claimed: set[str] = set()
    for id in peers.records.keys() & config.servers_of(system.name):
        record = peers.records[id]
        is_candidate = eligibility_state(record, system.name) is not EligibilityState.EXCLUDED
        if record.status == Status.ACTIVE and is_candidate and not lacks_voters:
            return []
        # A peer that is stopping too reports what it still has.
        claims = roster[id].claims or {}
        claimed.update(claims.get(system.name, ()))
    return [datum for datum in system.data if datum not in claimed]
