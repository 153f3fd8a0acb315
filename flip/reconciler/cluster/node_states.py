"""The eligibility state that this node assumes for each node, per system.

It is the state that the node's record advertises, with three corrections:

    the node                                                    counts as
    is the target of a move, and has yet to activate that       `FIT`
    is a peer that reports no role, although a role is checked  `UNKNOWN`, unless it is worse
    is a peer, and this node has reserved the system            `EXCLUDED`, in `of_system` only

The last row overrides the others, and the first overrides the second.

States compare from best to worst: `FIT` is the lowest, and those below `FAILING` can serve.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.cluster.wire.messages import Record, Status
from flip.cluster.wire.roles import ServiceRole, role_report
from flip.config import ConfigSource
from flip.reconciler.cluster.unknown_peers import UnknownPeers
from flip.reconciler.outdated.config_ranks import is_failing_back


def eligibility_fields(record: Record | None) -> object:
    """Return the fields of a record on which its node's eligibility depends."""
    if record is None:
        return None
    return record.status, record.ineligible, record.standings, record.roles


class NodeStates:
    """Derives the states from the roster, and caches those of whole systems.

    The cache is never cleared here, because `ClusterView` must clear its candidates with it.

    :param servers: returns the servers of a system, in the order of the configuration.
    """

    def __init__(
        self,
        config: ConfigSource,
        roster: Roster,
        unknown_peers: UnknownPeers,
        servers: Callable[[str], tuple[str, ...]],
    ) -> None:
        self._config = config
        self._roster = roster
        self._unknown_peers = unknown_peers
        self._servers = servers
        self._reserved: set[str] = set()  # the systems from which all peers count as excluded
        self._by_system: dict[str, Mapping[str, EligibilityState]] = {}

    def clear_cache(self) -> None:
        """Discard the results of `of_system`."""
        self._by_system.clear()

    def is_affected_by(self, change: Change) -> bool:
        """Return whether a change of a node's record or presence may change its states."""
        return (
            eligibility_fields(change.record) != eligibility_fields(change.record_before)
            or change.state is not change.state_before
            or self._failbacks(change.record) != self._failbacks(change.record_before)
        )

    def reserve(self, system: str, reserved: bool) -> bool:
        """Set whether all peers count as excluded from a system; return whether that is new."""
        if reserved == (system in self._reserved):
            return False
        self._reserved ^= {system}
        return True

    def of_system(self, system: str) -> Mapping[str, EligibilityState]:
        """Return the state of each server that is present, not leaving, and no newcomer."""
        states = self._by_system.get(system)
        if states is None:
            states = self._by_system[system] = self._derive(system)
        return states

    def _derive(self, system: str) -> dict[str, EligibilityState]:
        newcomers = self._unknown_peers.newcomers
        states = {
            id: self.of_node(id, system)
            for id in self._servers(system)
            if self._roster.present(id) and not self.is_leaving(id) and id not in newcomers
        }
        if system in self._reserved:
            peers = states.keys() - {self._roster.me}
            states |= dict.fromkeys(peers, EligibilityState.EXCLUDED)
        return states

    def of_node(self, id: str, system: str) -> EligibilityState:
        """Return the state of any node, even if it is absent."""
        record = self._roster[id].record
        state = eligibility_state(record, system)
        if system in self._failbacks(record):
            return EligibilityState.FIT
        if id == self._roster.me or record is None:
            return state
        if not self._config.current.systems[system].role_check:
            return state
        # A peer that does not run the role check yet, or cannot, advertises itself as eligible.
        silent = role_report(record, system).role is ServiceRole.UNKNOWN
        return max(state, EligibilityState.UNKNOWN) if silent else state

    def is_leaving(self, id: str) -> bool:
        """Return whether a node has announced its shutdown."""
        record = self._roster[id].record
        return record is not None and record.status == Status.LEAVING

    def _failbacks(self, record: Record | None) -> list[str]:
        """Return the systems in which the target of a move already counts as eligible.

        The target advertises itself as returned until it activates the revision, so the data point
        could otherwise move to a third node. Counting it early is safe only while its digest
        differs, because R7 then delays the handover until the target can acquire.
        """
        config = self._config.current
        if not config.failbacks or record is None or record.config_digest == config.digest:
            return []
        return [name for name in record.ineligible if is_failing_back(config, record, name)]
