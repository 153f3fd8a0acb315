"""What a graceful restart (R9) has to wait for, what it cannot keep, and what it would lose."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from flip.config import System
from flip.exclusive.lease import RENEWALS, LeaseTerms, majority
from flip.journal.journal import Journal
from flip.log import few
from flip.membership.service import Membership
from flip.reconciler.notify_scripts import NotifyScriptRunner
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.state_hooks import StateHooks
from flip.reconciler.verification import CHECK
from flip.wire.claims import Phase
from flip.wire.eligibility import ExclusionCause, exclusion_cause
from flip.wire.messages import RESTART_GRACE, Status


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
        roster, reachable = self._membership.roster, self._membership.quorum_tracker.reachable
        return [id for id in roster.others if roster.present(id) and reachable.get(id, True)]

    def ahead(self, *, has_turn: bool) -> list[str]:
        """Return the peers whose restart this node has to wait for.

        :param has_turn: this node has begun its own handover, so it waits for no other.
        """
        grace = self._membership.detector.grace
        return [
            id for id in self.peers() if grace.restarts(id) or (not has_turn and self._vacates(id))
        ]

    def _vacates(self, peer: str) -> bool:
        record = self._membership.roster[peer].record
        if record is None or record.status == Status.LEAVING:
            return False
        return any(
            exclusion_cause(record, one) is ExclusionCause.RESTARTING for one in record.ineligible
        )

    def obstacle(self) -> str | None:
        """Return why no resource can stay, or None."""
        if self._journal.error is not None or not self._journal.locked:
            return "the state database cannot be written"
        records = (self._membership.roster[id].record for id in self.peers())
        older = [one.member for one in records if one is not None and not one.restart]
        return f"the version on {few(older)} is too old" if older else None

    def busy(self, vacated: Collection[str]) -> str | None:
        """Return what has to end on this node first, or None."""
        for name, system in self._reconciler.systems.items():
            # Between two runs, nothing would release a system when the isolation begins.
            doomed = system.system.on_isolation == "release" and not self._membership.has_quorum
            if (name in vacated or doomed) and system.claims():
                return f"{name} has not been released"
            if any(one.running not in (None, CHECK) for one in system.holdings.values()):
                return f"a hook of {name} is running"
        if self._reconciler.orphaned.hook_began is not None:
            return "a hook of an earlier configuration is running"
        if self._notify_scripts.running:
            return "a notify script is running"
        return "a state hook is running" if self._state_hooks.running else None

    def untaken(self, vacated: Collection[str]) -> str | None:
        """Return which of these systems has a data point that no peer holds yet, or None."""
        view, systems = self._reconciler.cluster_view, self._reconciler.systems
        for name in sorted(vacated):
            data = systems[name].system.data if name in systems and not view.alone(name) else ()
            if any(Phase.HELD not in view.claims(name, datum).values() for datum in data):
                return f"{name} has not been taken over"
        return None

    def stuck(self, vacated: Collection[str]) -> str | None:
        """Return a data point of these systems whose release has failed, with the error."""
        failed = (
            f"{name}: {datum}, which fails ({holding.error})"
            for name in sorted(vacated)
            if name in self._reconciler.systems
            for datum, holding in self._reconciler.systems[name].holdings.items()
            if holding.phase is Phase.RELEASING and holding.error is not None
        )
        return next(failed, None)

    def to_hand_over(self) -> list[str]:
        """Return the systems that cannot stay, and in which this node has claims.

        A leftover that a peer serves already has no lease that a restart could outlast.
        """
        view = self._reconciler.cluster_view
        return [
            name
            for name, one in self._reconciler.systems.items()
            if must_hand_over(one.system)
            and any(
                phase is not Phase.RELEASING
                or not one.single_owner
                or Phase.HELD not in view.present_claimants(name, datum).values()
                for datum, phase in one.claims().items()
            )
        ]

    def lost_by_releasing(self, names: Iterable[str]) -> str | None:
        """Return why releasing these systems would end a service, or None.

        The only server of a system has no better moment to wait for, so it only needs the quorum
        with which it acquires the resources again.
        """
        view, config = self._reconciler.cluster_view, self._membership.config
        peers, has_quorum = self.peers(), self._membership.has_quorum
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
        config, peers = self._membership.config, self.peers()
        served = {name for name, _ in self._reconciler.cluster_view.claimed()}
        for name, system in config.systems.items():
            if not (system.exclusive and config.id in system.voters):
                continue
            needed, others = majority(len(system.voters)), {*system.voters} - {config.id}
            slack = LeaseTerms.of(system).permit * (1 - 1 / RENEWALS)
            in_use = name in served or name in self._reconciler.claims()
            lost = len(others & {*peers}) == needed - 1 and len(others) >= needed
            if in_use and lost and slack < seconds:
                missing = few(sorted(others - {*peers}))
                return f"the leases of {name} would expire, because its voter {missing} is missing"
        return None
