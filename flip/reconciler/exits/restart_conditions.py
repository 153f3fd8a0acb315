"""Whether a node may restart gracefully now (R9), and what it must hand over first.

`flip.reconciler.exits.restart` asks these questions, and acts on the answers.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from flip.base.abbreviation import few
from flip.cluster.journal.journal import Journal
from flip.cluster.leases.lease import RENEWALS, LeaseTerms, majority
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause, exclusion_cause
from flip.cluster.wire.messages import RESTART_GRACE, Status
from flip.config import System
from flip.errors import CannotRestart
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.supervision.notify_scripts import NotifyScriptRunner
from flip.reconciler.supervision.state_hooks import StateHooks

QUICKEST = 1.0  # seconds that a node is assumed to be away at least


def must_hand_over(system: System) -> bool:
    """Return whether a system promises a single owner by a lease that a restart could outlast.

    The grants of an exclusive system belong to one run, so they never cover a restart.
    """
    addressing = system.addressing
    if addressing is not None and addressing.wait_for_lease:
        return system.exclusive or addressing.kernel_lease < RESTART_GRACE
    return system.exclusive


class RestartConditions:
    """Queries about a node that wants to restart. A reason is a phrase for the operator."""

    def __init__(
        self,
        membership: Membership,
        reconciler: Reconciler,
        state_hooks: StateHooks,
        journal: Journal,
        notify_scripts: NotifyScriptRunner,
    ) -> None:
        self._membership = membership
        self._reconciler = reconciler
        self._state_hooks = state_hooks
        self._journal = journal
        self._notify_scripts = notify_scripts

    def peers(self) -> list[str]:
        """Return the peers that could vote against this node while it restarts."""
        roster = self._membership.roster
        reachable = self._membership.quorum_tracker.reachable
        return [id for id in roster.others if roster.present(id) and reachable.get(id, True)]

    def ahead(self, *, handing_over: bool) -> list[str]:
        """Return the peers whose restart this node has to wait for.

        :param handing_over: this node has begun its own handover, so it waits for no other.
        """
        grace = self._membership.detector.grace
        return [
            id
            for id in self.peers()
            if grace.restarts(id) or (not handing_over and self._vacates(id))
        ]

    def _vacates(self, peer: str) -> bool:
        """Return whether a peer is handing over any system for its own restart."""
        record = self._membership.roster[peer].record
        if record is None or record.status == Status.LEAVING:
            return False
        return any(
            exclusion_cause(record, system) is ExclusionCause.RESTARTING
            for system in record.ineligible
        )

    def obstacle(self) -> str | None:
        """Return why no resource can stay, or None."""
        if self._journal.error is not None or not self._journal.locked:
            return "the state database cannot be written"
        # Such a peer may not know of restarts, and take over what this node keeps.
        if older := self._membership.roster.older():
            return f"the version on {few(older)} is too old"
        return None

    def busy(self, vacated: Collection[str]) -> str | None:
        """Return what has to end on this node first, or None."""
        for name, system in self._reconciler.systems.items():
            # Between two runs, nothing would release a system when the isolation begins.
            doomed = system.system.on_isolation == "release" and not self._membership.has_quorum
            if (name in vacated or doomed) and system.claims():
                return f"{name} has not been released"
            if any(holding.hook.is_acting for holding in system.holdings.values()):
                return f"a hook of {name} is running"
        if self._reconciler.orphaned.hook_began is not None:
            return "a hook of an earlier configuration is running"
        if self._notify_scripts.running:
            return "a notify script is running"
        return "a state hook is running" if self._state_hooks.running else None

    def unconfirmed(self) -> str | None:
        """Poll the voters of the exclusive systems served here; return what is open, or None.

        :raises CannotRestart: no node could acquire such a system after this one has released it.
        """
        view = self._reconciler.cluster_view
        poll = self._reconciler.voter_poll
        unconfirmed = []
        for name, system in self._reconciler.systems.items():
            must_ask = view.waits_for_voters(name) and Phase.HELD in system.claims().values()
            if poll is None or not must_ask or poll.confirm(system.system):
                continue
            if voters := poll.overdue_voters(name):
                remedy = "Check the network, and 'flip status' and the disk there."
                if not self._membership.has_quorum:
                    remedy = "This node has no quorum: restore the network, or start flip there."
                raise CannotRestart(
                    f"It has to release {name}, but {few(voters)} cannot grant a new lease."
                    f" {remedy}"
                )
            unconfirmed.append(name)
        return f"the voters of {few(unconfirmed)} have not answered" if unconfirmed else None

    def untaken(self, vacated: Collection[str]) -> str | None:
        """Return which of these systems has a data point that no peer holds yet, or None."""
        view = self._reconciler.cluster_view
        systems = self._reconciler.systems
        for name in sorted(vacated):
            if name not in systems or view.alone(name):
                continue
            data = systems[name].system.data
            if any(Phase.HELD not in view.claims(name, datum).values() for datum in data):
                return f"{name} has not been taken over"
        return None

    def stuck(self, vacated: Collection[str]) -> str | None:
        """Return a data point of these systems whose release has failed, with the error."""
        failed = (
            f"{name}: {datum}, which fails ({holding.hook.error})"
            for name in sorted(vacated)
            if name in self._reconciler.systems
            for datum, holding in self._reconciler.systems[name].holdings.items()
            if holding.phase is Phase.RELEASING and holding.hook.error is not None
        )
        return next(failed, None)

    def to_hand_over(self) -> list[str]:
        """Return the systems that cannot stay, and in which this node has claims.

        A leftover that a peer serves already has no lease that a restart could outlast.
        """
        return [
            name
            for name, system in self._reconciler.systems.items()
            if must_hand_over(system.system) and self._has_claim_to_hand_over(name)
        ]

    def _has_claim_to_hand_over(self, name: str) -> bool:
        system = self._reconciler.systems[name]
        view = self._reconciler.cluster_view
        for datum, phase in system.claims().items():
            if phase is not Phase.RELEASING or not system.single_owner:
                return True
            if Phase.HELD not in view.present_claimants(name, datum).values():
                return True
        return False

    def lost_by_releasing(self, names: Iterable[str]) -> str | None:
        """Return why releasing these systems would end a service, or None.

        The only server of a system has no better moment to wait for, so it only needs the quorum
        with which it acquires the resources again.
        """
        view = self._reconciler.cluster_view
        config = self._membership.config
        peers = self.peers()
        has_quorum = self._membership.has_quorum
        for name in names:
            system = self._reconciler.systems[name]
            if Phase.HELD not in system.claims().values():
                continue
            if not has_quorum and system.system.on_isolation != "release":
                return f"it has to release {name}, and has no quorum to acquire it again"
            shared = name in config.systems and len(config.servers_of(name)) > 1
            if has_quorum and shared and view.able_to_serve(name).isdisjoint(peers):
                return f"it has to release {name}, and no other node can take over"
        return None

    def lost_by_absence(self, seconds: float) -> str | None:
        """Return which leases would expire if this node did not vote for `seconds`, or None.

        A system that needs all of its voters has no better moment to wait for.
        """
        config = self._membership.config
        peers = self.peers()
        served = {name for name, _ in self._reconciler.cluster_view.claimed()}
        for name, system in config.systems.items():
            if not (system.exclusive and config.id in system.voters):
                continue
            needed = majority(len(system.voters))
            other_voters = {*system.voters} - {config.id}
            # What remains of a permit just before its next renewal.
            slack = LeaseTerms.of(system).permit * (1 - 1 / RENEWALS)
            in_use = name in served or name in self._reconciler.claims()
            decides_majority = (
                len(other_voters & {*peers}) == needed - 1 and len(other_voters) >= needed
            )
            if in_use and decides_majority and slack < seconds:
                missing = few(sorted(other_voters - {*peers}))
                return f"the leases of {name} would expire, because its voter {missing} is missing"
        return None
