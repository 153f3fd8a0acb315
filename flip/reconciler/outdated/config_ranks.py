"""Which nodes run the prevailing configuration, and which are outdated (R7).

The *rank* of a configuration is its version and then its digest. A node is outdated while a present
peer with a different digest outranks it. Otherwise it is up to date (`planning`), and may act on
its own placement. `ClusterView` keeps the `ConfigRanks` current.

`ahead`, `planning` and `outdated_among` consider only different digests, because equal ones give
the same placement. `is_outdated` and `outranked_by` compare the ranks alone, with this node's.

The version of a file is its `config_version`. That of a revision is `ABOVE_FILES` plus its number,
so that it outranks the files.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from flip.cluster.membership.member import Change, State
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.cluster.wire.files import file_report
from flip.cluster.wire.messages import Record, active_revision
from flip.config import Config
from flip.config.build import ABOVE_FILES
from flip.reconciler.outdated.mismatch_states import (
    MismatchEvent,
    MismatchInput,
    MismatchStage,
    MismatchState,
    step,
)

Rank = tuple[int, bytes]  # the version and digest of a configuration


def rank(record: Record) -> Rank:
    """Return a configuration's precedence: the higher version wins, then the greater digest."""
    return record.config_version, record.config_digest


def rank_if_known(record: Record | None) -> Rank | None:
    """Like `rank`, but None for a member without a record."""
    return rank(record) if record is not None else None


def outdated_among(records: Mapping[str, Record]) -> set[str]:
    """Return the nodes that a record with a different digest outranks."""
    ranks = {rank(record) for record in records.values()}
    return {
        id
        for id, record in records.items()
        if any(
            (version, digest) > rank(record) and digest != record.config_digest
            for version, digest in ranks
        )
    }


def is_failing_back(config: Config, record: Record | None, system: str) -> bool:
    """Return whether a member waits for failback only until it activates `config`."""
    if record is None or eligibility_state(record, system) is not EligibilityState.RETURNED:
        return False
    active = record.config_version - ABOVE_FILES  # `revision` is published later
    return config.fails_back(system, record.member, record.incarnation, active)


class ConfigRanks:
    """The rank of each member's configuration, compared with this node's.

    :ivar own: the rank of this node's configuration.
    :ivar mismatch: the course of the present mismatch; `apply` advances it. Assigning to
        `mismatch_persists` sets its stage directly.
    """

    def __init__(self, config: Config, roster: Roster) -> None:
        self.mismatch = MismatchState()
        self._roster = roster
        self._down: set[str] = set()  # as of the last change: the roster applies several at once
        self.switch(config)

    def switch(self, config: Config) -> None:
        """Apply a new configuration."""
        self.own: Rank = config.config_version, config.digest
        self._config = config
        # Cached because they are read for every data point or pass; None means not computed.
        self._planning: bool | None = None
        self._differing: list[str] | None = None
        self._unaligned: frozenset[str] | None = None
        self._highest: Rank | None = None

    def learn(self, change: Change) -> None:
        """Apply a membership change."""
        self._planning = None
        self._differing = None
        self._unaligned = None
        self._highest = None
        if change.state is State.DOWN:  # a peer that has left holds nothing when it returns
            self._down.add(change.member)
        elif change.member in self._down:
            ahead = self.ahead()
            # All peers that are ahead were down, so this node may have served in their place.
            if change.member in ahead and ahead <= self._down:
                self.apply(MismatchEvent.SEPARATED)
            self._down.remove(change.member)

    def apply(self, input: MismatchInput) -> None:
        """Advance the state of the mismatch."""
        self.mismatch = step(self.mismatch, input)

    @property
    def mismatch_persists(self) -> bool:
        """True if a configuration mismatch has outlasted a revision's rollout."""
        return self.mismatch.stage is MismatchStage.PERSISTING

    @mismatch_persists.setter
    def mismatch_persists(self, persists: bool) -> None:
        stage = MismatchStage.PERSISTING if persists else MismatchStage.AGREED
        self.mismatch = replace(self.mismatch, stage=stage)

    @property
    def separated(self) -> bool:
        """See `MismatchState.separated`. It ends when this node is up to date."""
        return self.mismatch.separated

    @separated.setter
    def separated(self, separated: bool) -> None:
        self.apply(MismatchEvent.SEPARATED if separated else MismatchEvent.UP_TO_DATE)

    def of(self, id: str) -> Rank | None:
        """Return the rank of a node's configuration, or None if it is unknown."""
        return rank_if_known(self._roster[id].record)

    def follows(self, id: str) -> bool:
        """Return whether a member's last known configuration has this node's digest."""
        record = self._roster[id].record if id in self._roster else None
        return record is not None and record.config_digest == self._config.digest

    def revision_of(self, id: str) -> int:
        """Return the number of a node's active revision; 0 if it runs a file, or is unknown."""
        if id == self._roster.me:
            return self._config.revision
        return active_revision(self._roster[id].record) or 0

    def lacks_revision(self, id: str) -> bool:
        """Return whether a peer still runs its file, although it could run this node's revision."""
        record = self._roster[id].record
        if record is None or active_revision(record) is None:
            return False
        return record.config_version < ABOVE_FILES <= self._config.config_version

    def differing(self) -> list[str]:
        """Return the present nodes whose configuration has a different digest."""
        if self._differing is None:
            self._differing = [
                member.id
                for member in self._roster
                if member.record is not None
                and member.record.config_digest != self._config.digest
                and self._roster.present(member.id)
            ]
        return self._differing

    def unaligned(self) -> frozenset[str]:
        """Return the present nodes that have a different digest, or lack this node's revision.

        The digest omits settings such as `units`, so an equal one may hide other resources.
        """
        if self._unaligned is None:
            ranks = self._present_ranks() if self._config.revision else {}
            earlier = (id for id, peer_rank in ranks.items() if peer_rank < self.own)
            self._unaligned = frozenset((*self.differing(), *earlier))
        return self._unaligned

    def is_converging(self) -> bool:
        """Return whether the nodes that differ can be expected to agree without an operator.

        They fetch a revision, or each activates the same file that it was restarted with. A node
        reports the fingerprints of the file that it runs, and of one that it has yet to activate.
        """
        if self._config.revision:
            return True
        ids = (self._roster.me, *self.differing())
        reports = [file_report(self._roster[id].record) for id in ids]
        targets = {report.pending or report.running for report in reports if report is not None}
        return None not in reports and len(targets) == 1

    def highest(self) -> Rank:
        """Return the rank of the newest configuration that a present node runs."""
        if self._highest is None:
            self._highest = max([self.own, *self._present_ranks().values()])
        return self._highest

    def newest(self) -> list[str]:
        """Return the present peers that run the newest configuration."""
        highest = self.highest()
        return [id for id, peer_rank in self._present_ranks().items() if peer_rank == highest]

    def _present_ranks(self) -> dict[str, Rank]:
        present = (self._roster[id] for id in self._roster.others if self._roster.present(id))
        return {member.id: rank(member.record) for member in present if member.record}

    def ahead(self) -> set[str]:
        """Return the present peers with a different digest that rank above this node."""
        return {id for id in self.differing() if self.outranked_by((id,))}

    def behind(self) -> frozenset[str]:
        """Return the present peers whose configuration ranks below this node's, and that know it.

        One with this node's digest knows it only if a different configuration outranks its own.
        If this node has the rank (3, A), a peer with (1, A) is behind only while a third node has a
        rank such as (2, B). A peer with (2, B) is behind in any case.
        """
        differing = self.differing()
        if not differing:
            return frozenset()
        if self._config.revision and not self.mismatch_persists:
            return frozenset()  # the peers may merely be slightly later in activating the revision
        ranks = self._present_ranks()
        top_differing = max((ranks[id] for id in differing if id in ranks), default=self.own)
        return frozenset(
            id
            for id, peer_rank in ranks.items()
            if peer_rank < self.own and peer_rank <= top_differing
        )

    def is_outdated(self, id: str) -> bool:
        """Return whether a node's configuration is known to rank below this node's."""
        return id != self._roster.me and (self.of(id) or self.own) < self.own

    def outranked_by(self, ids: Iterable[str]) -> bool:
        """Return whether the configuration of any of the nodes ranks above this node's."""
        return any((self.of(id) or self.own) > self.own for id in ids)

    def planning(self) -> bool:
        """Return whether this node is up to date: no peer is `ahead` of it."""
        if self._planning is None:
            self._planning = not self.outranked_by(self.differing())
        return self._planning
