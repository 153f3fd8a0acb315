"""Which peers send alerts too, what they have reported, and whose turn it is.

There is no election. Each node waits a little longer than the one before it in the order of IDs,
and then sends what no peer has reported.
"""

from __future__ import annotations

from collections.abc import Container, Iterator

from flip.base.alarms import Severity
from flip.cluster.membership.service import Membership
from flip.cluster.wire.alerts import Mark, Notice, decode_notice
from flip.cluster.wire.eligibility import ExclusionCause, exclusion_cause
from flip.cluster.wire.messages import Record, Status
from flip.monitoring.alerts.alert_problem import absence
from flip.monitoring.alerts.ledger import AlertLedger

TURN = 4.0  # seconds for a node to deliver a report, and for its peers to learn of that
LAST_RANK = 3  # later nodes share a turn, so that the size of a cluster delays no report


class AlertPeers:
    """This node's view of its peers at one moment.

    :param setting: the hash of this node's destinations.
    :param just_left: the peers whose last report, sent as they stopped, is still news.
    :ivar records: those of the peers that this node reaches.
    :ivar notices: those of the same peers, if they have the same destinations.
    :ivar latest: the same with each peer's boot ID, and also of those that have just left.
    """

    def __init__(self, membership: Membership, setting: bytes, just_left: Container[str]) -> None:
        self._me = membership.roster.me
        self.records: dict[str, Record] = {}
        self.notices: dict[str, Notice] = {}
        self.latest: dict[str, tuple[int, Notice]] = {}
        self._credible: dict[str, Notice] = {}
        roster = membership.roster
        reachable = membership.quorum_tracker.reachable
        for id in roster.others:
            record = roster[id].record
            is_reached = roster.present(id) and reachable.get(id) is not False
            if record is None or not (is_reached or id in just_left):
                continue
            if is_reached:
                self.records[id] = record
            notice = decode_notice(record.alerts)
            if notice is None or notice.setting != setting:
                continue
            self.latest[id] = record.boot, notice
            if is_reached:
                self.notices[id] = notice
            # Without its link, a host's mail may be stuck in the queue of its own mail server.
            if not _has_lost_link(record):
                self._credible[id] = notice

    def reports_itself(self, id: str) -> bool:
        """Return whether a peer can be relied on to report its own problems."""
        return id in self._credible and not self._credible[id].failing

    def marks(self, place: int) -> Iterator[tuple[int, Mark]]:
        """Yield the peers' marks for a destination. A peer has none while it cannot deliver."""
        for notice in self._credible.values():
            yield from notice.marks_of(place)

    def marks_of_forgetful(self, place: int) -> Iterator[tuple[int, Mark]]:
        """Yield those of `marks` that a restart of their peer would lose."""
        for notice in self._credible.values():
            if notice.is_forgetful:
                yield from notice.marks_of(place)

    def incident(self) -> bytes:
        """Return the key of the incident that peers have open; empty if none has."""
        keys = (notice.incident for notice in self.notices.values() if notice.incident)
        return min(keys, default=b"")

    def delivering(self, place: int) -> dict[str, Severity]:
        """Return the peers that can deliver to a destination, each with its `Notice.severity`."""
        notices = self._credible.items()
        return {id: notice.severity for id, notice in notices if notice.delivers(place)}

    def senders(self, place: int) -> list[str]:
        """Return the peers that can deliver to a destination, and are not shutting down."""
        return [id for id in self.delivering(place) if self.stays(id)]

    def stays(self, id: str) -> bool:
        """Return whether a peer is reachable, and is not shutting down."""
        return id in self.records and self.records[id].status in (Status.JOINING, Status.ACTIVE)

    def turn(self, place: int, ledger: AlertLedger) -> float:
        """Return the seconds for which this node lets others deliver to a destination first."""
        # A node that has just come back goes last, because it may not know that it has been away.
        is_last = ledger.owes(absence(self._me))
        informed = (id for id in self.senders(place) if not ledger.owes(absence(id)))
        ahead = sum(is_last or id < self._me for id in informed)
        return min(ahead, LAST_RANK) * TURN

    def troubled(self) -> dict[str, Severity]:
        """Return the peers that still have a problem that they have reported."""
        return {id: notice.severity for id, notice in self.notices.items() if notice.severity}


class PeerReports:
    """Notices when a peer has delivered a report to one destination."""

    def __init__(self) -> None:
        self._last: dict[str, tuple[int, int]] = {}  # each peer's boot ID and last delivery

    def new(self, peers: AlertPeers, place: int) -> Iterator[Iterator[tuple[int, Mark]]]:
        """Yield the marks of each peer that has delivered since the last call."""
        for id, (boot, notice) in peers.latest.items():
            delivery = notice.last_delivery(place)
            before = self._last.get(id)
            self._last[id] = boot, delivery
            if delivery and before not in (None, self._last[id]):
                yield notice.marks_of(place)


def _has_lost_link(record: Record) -> bool:
    return any(exclusion_cause(record, name) is ExclusionCause.LINK for name in record.ineligible)
