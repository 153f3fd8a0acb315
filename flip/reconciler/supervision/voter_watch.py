"""Makes a node that the lease voters do not answer give way to a peer that they do answer.

Lease messages take no detour, but probes do. Such a node is thus not voted down, and keeps an
assignment that it cannot serve. For each list of voters:

1. A node that has reason to doubt them starts a roll call (`flip.cluster.leases.voter_poll`).
2. If that takes long, it gossips that it lacks them. Its peers then hand nothing over to it, and
   start roll calls too.
3. Once it has lacked them for a whole lease in which a peer has not, it excludes itself from the
   system, until the roll call is answered.

If all nodes lack the voters, no eligibility changes, so placement and failback stay as they were.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.leases.lease import majority
from flip.cluster.leases.lease_client import LeaseClient
from flip.cluster.leases.voter_poll import VoterPoll
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.cluster.wire.impairments import Voters, lacks_voters, withholds_grants
from flip.cluster.wire.messages import Record, Status
from flip.config import Config, System
from flip.config.resources import system_origins
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.reconciler import Reconciler

PERIOD = 0.5  # seconds between reviews
REST = 1.0  # the fewest seconds between the starts of two roll calls
PEER_REPORTS = 3.0  # seconds, beyond `ping_timeout`, for peers to report that they lack voters too
CAUSE = ExclusionCause.NO_VOTERS

_log = Logger()


class VoterWatchMemory(Memory, frozen=True):
    """The systems in which this node has given way."""

    lasting = True
    excluded: tuple[str, ...] = ()


class VoterWatch(Part):
    """Imposes and lifts `ExclusionCause.NO_VOTERS`.

    :ivar lacking: the lists of voters that this node lacks.
    :ivar lacking_changed: called to publish `lacking`.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: ClusterMembership,
        reconciler: Reconciler,
        leases: LeaseClient,
        poll: VoterPoll,
        journal: Journal,
    ) -> None:
        self.lacking: frozenset[Voters] = frozenset()
        self.lacking_changed: Callable[[], None] = lambda: None
        self._clock = clock
        self._membership = membership
        self._eligibility = reconciler.eligibility
        self._view = reconciler.cluster_view
        self._leases = leases
        self._poll = poll
        self._journal = journal
        self._timers = Timers(clock)
        self._excluded: set[str] = set()
        self._roll_call_began: dict[Voters, float] = {}  # the start of the latest roll call
        self._worse_since: dict[str, float] = {}  # by system: since when a peer could do better
        self._ready_at = -math.inf  # when this node last became ready
        self._configure(config)

    def _configure(self, config: Config) -> None:
        self._timeout = config.ping_timeout
        listed = (config.systems[name] for name in config.me.systems)
        self._systems = {system.name: system for system in listed if system.exclusive}
        self._by_voters: dict[Voters, list[System]] = {}
        for system in self._systems.values():
            self._by_voters.setdefault(system.voters, []).append(system)

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"voter watch": self}

    def memory(self) -> VoterWatchMemory:
        """Return the state for the next run."""
        return VoterWatchMemory(tuple(sorted(self._excluded)))

    def resume(self, memory: VoterWatchMemory) -> None:
        """Continue the previous run's exclusions."""
        self._excluded = self._systems.keys() & memory.excluded

    def start(self) -> None:
        """Begin the reviews."""
        self._membership.on_quorum_change(self._quorum_changed)
        self._continue()

    def switch(self, config: Config) -> None:
        """Apply a new configuration; an exclusion follows the resources until voters answer."""
        before = self._systems
        self._configure(config)
        origins = system_origins(before, self._systems) if self._excluded else {}
        heirs = {name for name in origins if self._excluded.intersection(origins[name])}
        for name in sorted(self._excluded - heirs):
            self._eligibility.remove(CAUSE, name)
        self._excluded = heirs
        for name in before.keys() - self._systems.keys():
            self._worse_since.pop(name, None)
        for voters in self._roll_call_began.keys() - self._by_voters.keys():
            self._poll.end_roll_call(voters)
            del self._roll_call_began[voters]
        self._continue()

    def stop(self) -> None:
        """End the reviews."""
        self._timers.stop()

    def unreachable(self, name: str) -> dict[str, float]:
        """Return the voters because of which this node gives way, each with its silent seconds."""
        if name not in self._excluded:
            return {}
        voters = self._systems[name].voters
        seconds = self._clock.seconds() - self._roll_call_began[voters]
        return dict.fromkeys(self._poll.unanswered(voters), seconds)

    def outlasts(self, name: str, changed: System) -> bool:
        """Return whether the exclusion from a system would also apply to a changed one."""
        silent = self.unreachable(name)
        return changed.exclusive and not _most(changed.voters, lambda id: id not in silent)

    def _continue(self) -> None:
        """Impose the inherited exclusions, and give open roll calls the present system names."""
        for name in sorted(self._excluded):
            if not self._eligibility.has(CAUSE, name):
                self._eligibility.add(CAUSE, (name,))
        for voters, systems in self._by_voters.items():
            if self._has_given_way(systems) or self._poll.unanswered(voters):
                self._start_roll_call(voters)
        if self._systems or self.lacking:
            self._timers.ensure(PERIOD, self._review)

    def _has_given_way(self, systems: Sequence[System]) -> bool:
        return any(system.name in self._excluded for system in systems)

    def _start_roll_call(self, voters: Voters) -> None:
        if not self._poll.unanswered(voters):
            self._roll_call_began[voters] = self._clock.seconds()
        self._poll.start_roll_call(voters, [system.name for system in self._by_voters[voters]])

    def _quorum_changed(self) -> None:
        """Presume a lack if this node becomes ready through relays, before peers fail back."""
        self._worse_since.clear()
        if self._timers.stopped or not self._membership.ready:
            return
        self._ready_at = self._clock.seconds()
        for voters in self._by_voters:
            if _most(voters, self._can_grant) and not _most(voters, self._has_direct_link):
                self._start_roll_call(voters)
                self._publish(self.lacking | {voters})

    def _review(self) -> None:
        if self._systems:
            self._timers.start(PERIOD, self._review)
        for voters, systems in self._by_voters.items():
            is_open = bool(self._poll.unanswered(voters))
            if is_open:
                self._membership.check_stall()
            for system in systems:
                if is_open:
                    self._consider_giving_way(system)
                else:
                    self._worse_since.pop(system.name, None)
                    self._consider_returning(system)
        # First, so that a new roll call does not continue the lack of one that was answered.
        self._publish(frozenset(filter(self._lacks, self._by_voters)))
        for voters, systems in self._by_voters.items():
            self._update_roll_call(voters, systems)

    def _update_roll_call(self, voters: Voters, systems: Sequence[System]) -> None:
        if self._has_given_way(systems):
            return
        rested = self._clock.seconds() >= self._roll_call_began.get(voters, -math.inf) + REST
        if not _most(voters, self._can_grant):
            self._poll.end_roll_call(voters)  # gossip tells every node as much
        elif rested and self._doubts(voters, systems):
            self._start_roll_call(voters)

    def _lacks(self, voters: Voters) -> bool:
        if not self._poll.unanswered(voters):
            return False
        waited = self._clock.seconds() - self._roll_call_began[voters]
        return waited > self._timeout / 2 or voters in self.lacking

    def _publish(self, lacking: frozenset[Voters]) -> None:
        if lacking != self.lacking:
            self.lacking = lacking
            self.lacking_changed()

    def _doubts(self, voters: Voters, systems: Sequence[System]) -> bool:
        """Return whether probes, lease requests or a peer's lack call for a roll call."""
        is_cut = self._membership.quorum_tracker.is_cut
        is_in_cluster = self._membership.ready or any(map(self._current_rivals, systems))
        if is_in_cluster and not _most(voters, lambda id: not is_cut(id)):
            return True
        return any(
            self._leases.is_unanswered(system.name)
            or any(lacks_voters(record, voters) for record in self._possible_owners(system))
            for system in systems
        )

    def _can_grant(self, voter: str) -> bool:
        roster = self._membership.roster
        is_present = voter in roster and roster.present(voter)
        return is_present and not withholds_grants(roster[voter].record)

    def _has_direct_link(self, voter: str) -> bool:
        tracker = self._membership.quorum_tracker
        has_answered = bool(tracker.reachable.get(voter)) and not tracker.is_cut(voter)
        return has_answered or voter == self._membership.roster.me

    def _possible_owners(self, system: System) -> list[Record]:
        """Return the records of the peers that could own a system, if only as a last resort."""
        roster = self._membership.roster
        records = (
            roster[id].record
            for id, state in self._view.eligibility_states(system.name).items()
            if id != roster.me and state <= EligibilityState.UNFIT
        )
        return [record for record in records if record and record.status == Status.ACTIVE]

    def _current_rivals(self, system: System) -> list[Record]:
        """Return the `_possible_owners` whose records are up to date.

        Without quorum, a node knows that only of the peers that still answer its probes.
        """
        records = self._possible_owners(system)
        if self._membership.ready:
            return records
        reachable = self._membership.quorum_tracker.reachable
        return [record for record in records if reachable.get(record.member)]

    def _could_peer_do_better(self, system: System) -> bool:
        if not _most(system.voters, self._can_grant):
            return False
        peers = self._current_rivals(system)
        return not all(lacks_voters(record, system.voters) for record in peers)

    def _consider_giving_way(self, system: System) -> None:
        name = system.name
        if name in self._excluded or not self._could_peer_do_better(system):
            self._worse_since.pop(name, None)
            return
        now = self._clock.seconds()
        waited = now - self._worse_since.setdefault(name, now)
        if waited < max(system.lease, self._timeout + PEER_REPORTS):
            return
        permit = self._leases.permits.get(name)
        if permit is not None and permit.ends() is not None:
            return  # it still has a lease, as after `lease` was lowered
        self._excluded.add(name)
        self._eligibility.add(CAUSE, (name,))
        silent = few(self._poll.unanswered(system.voters))
        text = (
            f"{name}: {CAUSE.message} for {waited:.0f} s (silent: {silent}); this node leaves the"
            " system to its peers until they answer. Check its direct links to these voters"
        )
        _log.warn("{text}", text=text)
        self._journal.note_event("unfit", text, EventDetails(name))

    def _consider_returning(self, system: System) -> None:
        name = system.name
        if name not in self._excluded or self._awaits_owner(system):
            return
        self._excluded.remove(name)
        self._eligibility.remove(CAUSE, name)
        text = f"{name}: a majority of the lease voters answers this node again"
        _log.info("{text}", text=text)
        self._journal.note_event("fit", text, EventDetails(name))

    def _awaits_owner(self, system: System) -> bool:
        """Return whether the owner may be about to regain a quorum that both nodes had lost.

        It has no claim until then, so `failback` would find no peer to defer to.
        """
        if not system.failback:
            return False
        if not self._membership.ready:
            return True
        is_recent = self._clock.seconds() < self._ready_at + system.lease
        is_vacant = not self._view.serving(system.name)
        return is_recent and is_vacant and bool(self._view.fit(system.name))


def _most(voters: Voters, condition: Callable[[str], bool]) -> bool:
    """Return whether a condition holds for a majority of the voters."""
    return sum(map(condition, voters)) >= majority(len(voters))
