"""The objects that the reconciler consists of, and the order in which they start, switch and stop.

`flip.reconciler.reconciler` passes events to them, and calls them in each pass. A system is
outgoing if a configuration change removes it from this node or recreates it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from twisted.internet.interfaces import IReactorTime

from flip.base.boot_records import BootRecord, MemoryRecord
from flip.base.steps import Backlog
from flip.cluster.journal.journal import Journal
from flip.cluster.leases.lease_client import LeaseClient
from flip.cluster.leases.permit import UnrestrictedPermit
from flip.cluster.leases.voter_poll import VoterPoll
from flip.cluster.membership.dissemination import SMALL
from flip.cluster.wire.claims import Phase
from flip.config import Config, System
from flip.process.memories import RememberingObjects
from flip.process.programs.call import Hook
from flip.process.programs.runner import Runner
from flip.reconciler.alarms import ConfigMismatchAlarm, NoHealthyNodeAlarm
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.failback import Failback
from flip.reconciler.candidacy.pauses import Pauses
from flip.reconciler.candidacy.quarantine import Quarantine, QuarantineHistory, inheritances
from flip.reconciler.candidacy.readiness import Readiness
from flip.reconciler.candidacy.roles import Roles
from flip.reconciler.changes.former_holders import FormerHolders
from flip.reconciler.changes.lease_barriers import LeaseBarriers
from flip.reconciler.changes.orphaned import OrphanedResources
from flip.reconciler.changes.outgoing_systems import outlives
from flip.reconciler.changes.overlap import Overlap
from flip.reconciler.changes.shared_services import SharedServices
from flip.reconciler.changes.succession import Succession
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.cluster.mismatch import MismatchWatch
from flip.reconciler.local import slow_releases
from flip.reconciler.local.hook_queue import PassScheduler
from flip.reconciler.local.local_ownership import LocalOwnership
from flip.reconciler.local.replacements import Hooks, Replacements
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.active_units import UnitQuery
from flip.reconciler.per_system.claim_conflicts import ClaimConflictCheck
from flip.reconciler.per_system.placement import SystemPlacement
from flip.reconciler.per_system.system import SystemReconciler
from flip.reconciler.reannouncer import Reannouncer
from flip.reconciler.relay_watch import RelayWatch
from flip.reconciler.restart_ticket import RestartTicket


class ReconcilerParts:
    """Creates and connects the parts; `Reconciler` describes most of the arguments.

    :param scheduler: with it, the parts ask for a pass.
    :param mark_all: has the next pass decide on every data point.
    :ivar systems: the reconciler of each system. It changes in place, because other parts share it.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: ClusterMembership,
        journal: Journal,
        runner: Runner,
        hooks: Hooks,
        grants: LeaseClient,
        *,
        scheduler: PassScheduler,
        mark_all: Callable[[], None],
        is_local: Callable[[str], bool],
        voter_poll: VoterPoll | None,
        unit_query: UnitQuery | None,
        primary_exemptions: BootRecord | None,
        backlog: Backlog,
    ) -> None:
        self._config = config
        self._clock = clock
        self._journal = journal
        self._runner = runner
        self._grants = grants
        self._scheduler = scheduler
        self._voter_poll = voter_poll
        self._unit_query = unit_query
        # The quarantine histories by new system, which `prepare` collects for `switch`.
        self._histories: dict[str, QuarantineHistory] = {}
        listed = [config.systems[name] for name in hooks]
        tracker = membership.quorum_tracker
        self.ownership = LocalOwnership()
        self.replacements = Replacements(config.systems, hooks)
        self.cluster_view = ClusterView(config, membership.roster, tracker.reachable, is_local)
        self.eligibility = Eligibility(clock, scheduler, membership, hooks)
        # An unsure record is one that the previous run never confirmed, so it shows no history.
        only_unsure = {held.phase for held in journal.held()} == {Phase.UNSURE}
        may_be_new_node = not journal.clean or only_unsure
        self.readiness = Readiness(
            clock,
            membership,
            scheduler,
            self.eligibility,
            **_readiness_timing(config, listed),
            new=may_be_new_node,
        )
        self.failback = Failback(
            config,
            hooks,
            self.eligibility,
            self.cluster_view,
            journal,
            membership,
            self.claims_in,
            backlog,
        )
        self.roles = Roles(
            config,
            self.eligibility,
            self.cluster_view,
            journal,
            membership,
            self.claims_in,
            isolated=lambda: self.readiness.isolated,
            exemptions=primary_exemptions or MemoryRecord(),
        )
        self.conflict_check = ClaimConflictCheck(
            self.cluster_view, clock, _propagation_time(config, listed)
        )
        self.systems = {
            system.name: self._create_system(system, hooks[system.name]) for system in listed
        }
        self.relay_watch = RelayWatch(
            config, clock, membership, scheduler, self.eligibility, self.systems
        )
        self.pauses = Pauses(
            config.id, {system.name: system for system in listed}, clock, journal, backlog
        )
        self.pauses.on_change(self._pauses_changed)
        self.orphaned = OrphanedResources(
            config.id, clock, scheduler, journal, runner, self.replacements
        )
        self.overlap = Overlap(self.systems, self.orphaned, hooks)
        barriers = LeaseBarriers(self.systems, self.cluster_view.newest)
        # Of several obstacles to a data point, the first that was added is reported.
        self.cluster_view.add_obstacle(self.overlap.obstacle, self.overlap.concerns, always=True)
        self.cluster_view.add_obstacle(barriers.obstacle, barriers.concerns, always=True)
        self.succession = Succession(config, self.systems, self.cluster_view)  # adds two more
        self.former_holders = FormerHolders(config, clock, membership, journal)
        self.cluster_view.add_obstacle(
            self.former_holders.obstacle, self.former_holders.concerns, always=True
        )
        self.shared_services = SharedServices(self.systems, self.orphaned)
        self.cluster_view.add_obstacle(
            self.shared_services.obstacle, self.shared_services.concerns, always=True
        )
        self.mismatch = MismatchWatch(config, clock, self.cluster_view, journal, mark_all)
        self.config_mismatch = ConfigMismatchAlarm(
            config, self.cluster_view, journal, self.mismatch
        )
        self.no_healthy_node = NoHealthyNodeAlarm(self.systems, self.cluster_view, journal)
        self.reannouncer = Reannouncer(
            self.systems,
            self.cluster_view,
            clock,
            answered=tracker.last_direct_ack,
            config=config,
            monitored=membership.detector.monitors,
        )

    def _create_system(self, system: System, hooks: Mapping[str, Hook]) -> SystemReconciler:
        """Create the reconciler for one system."""
        clock = self._clock
        scheduler = self._scheduler
        cluster_view = self.cluster_view
        id = self._config.id
        journal = self._journal
        ownership = self.ownership
        resource_table = ResourceTable(id, system, hooks, journal, ownership, self.replacements)
        permit = self._grants.permits.get(system.name)
        return SystemReconciler(
            resource_table,
            clock,
            scheduler,
            cluster_view,
            journal,
            placement=SystemPlacement(self._config, resource_table, clock, scheduler, cluster_view),
            quarantine=Quarantine(resource_table, clock, self.eligibility, cluster_view, journal),
            conflict_check=self.conflict_check,
            permit=UnrestrictedPermit() if permit is None else permit,
            runner=self._runner if permit is None else permit.guard,
            verify_runner=self._runner,
            voter_poll=self._voter_poll,
            unit_query=self._unit_query,
            is_healthy=lambda: self.eligibility.is_faultless(system.name),
        )

    def start(self, ticket: RestartTicket | None) -> None:
        """Restore the claims of the previous run; with a ticket, adopt what it has held."""
        recorded = self.overlap.remember(self._journal.held())
        with self._journal.batch():
            for name, system in self.systems.items():
                adopt = ticket is not None and name not in ticket.unsure
                system.remember(recorded[name], complete=self._journal.clean, adopt=adopt)
        # These parts start from the restored claims and records.
        self.shared_services.switch()
        self.roles.switch(self._config)
        self.failback.start(ticket.eligible if ticket else ())
        for name, system in self.systems.items():
            system.quarantine.start(recorded[name])
            # A previous run has reported the isolation that this one continues.
            system.ending = self.readiness.isolated and system.system.on_isolation == "release"

    def prepare(self, config: Config, hooks: Hooks) -> list[SystemReconciler]:
        """Begin a change: remove the empty outgoing systems, and return the other outgoing ones.

        `former_holders` and `replacements` already get the final configuration.
        """
        self.former_holders.switch(config)
        slow_releases.follow_change(self._journal, self._config, config)
        self.replacements.switch(config.systems, hooks)
        quarantines = {name: system.quarantine for name, system in self.systems.items()}
        outgoing = [system for system in self.systems.values() if not outlives(system, config)]
        may_create = outgoing or not quarantines.keys() >= set(config.me.systems)
        # This precedes the removal of any system.
        self._histories = inheritances(quarantines, config) if may_create else {}
        for system in outgoing:
            if not system.holdings:
                if system.system.name in config.me.systems:  # `switch` recreates it
                    system.quarantine.retire()  # its exclusion would outlast it
                system.stop()
                del self.systems[system.system.name]
                self._grants.retire(system.system.name)
        return [system for system in outgoing if system.holdings]

    def switch(self, config: Config, hooks: Hooks) -> None:
        """Apply the configuration that `Reconciler.prepare` has returned."""
        same_servers = config.servers == self._config.servers
        self._config = config
        listed = [config.systems[name] for name in hooks]
        # The shared parts that the systems use switch before them.
        abandoned = self.cluster_view.switch(config)
        leaving = self.readiness.leaving
        self.eligibility.switch(hooks)
        self.readiness.switch(**_readiness_timing(config, listed))
        self.conflict_check.switch(_propagation_time(config, listed))
        self._switch_systems(listed, hooks, leaving=leaving, same_servers=same_servers)
        # The other parts follow, because several read the systems' new settings and claims.
        self.failback.switch(config, hooks)
        self.pauses.switch({system.name: system for system in listed})
        self.roles.switch(config)
        self.overlap.switch(hooks)
        self.shared_services.switch()
        self.succession.switch(config)
        self.relay_watch.switch(config)
        self.reannouncer.switch(config)
        for name, datum in abandoned:  # a removed node may have served these too (R6)
            if name in self.systems and self.systems[name].single_owner:
                self.systems[name].announce((datum,))
        self.mismatch.switch(config)

    def _switch_systems(
        self, listed: Iterable[System], hooks: Hooks, *, leaving: bool, same_servers: bool
    ) -> None:
        """Reconfigure the systems that have a reconciler, and create one for each of the others."""
        histories = self._histories
        self._histories = {}
        with self._journal.batch():
            for system in listed:
                name = system.name
                running = self.systems.get(name)
                if running is None:
                    self.systems[name] = self._create_system(system, hooks[name])
                    # `adopt` skips the initial cleanup, which a leaving node does not need.
                    self.systems[name].remember(recorded=(), complete=True, adopt=leaving)
                    self.systems[name].quarantine.inherit(histories.get(name))
                elif same_servers and (system, hooks[name]) == (running.system, running.hooks):
                    running.mark_all()
                else:
                    running.switch(self._config, hooks[name], leaving=leaving)
        for name in sorted(self.systems):  # reorder in place, because other parts share the dict
            self.systems[name] = self.systems.pop(name)

    def stop(self) -> None:
        """Cancel the timers of all parts."""
        self.readiness.stop()
        self.relay_watch.stop()
        self.eligibility.stop()
        self.failback.stays.stop()
        self.pauses.stop()
        self.roles.stop()
        self.orphaned.stop()
        self.mismatch.stop()
        for system in self.systems.values():
            system.stop()

    def remembering(self) -> RememberingObjects:
        """Return the parts whose state survives a restart; they resume before `start`."""
        return {
            "eligibility": self.failback.damping,  # the name under which releases store it
            "readiness": self.readiness,
            "relay watch": self.relay_watch,
            "failback": self.failback,
            "stays": self.failback.stays,
            "pauses": self.pauses,
            "roles": self.roles,
            "former holders": self.former_holders,
            "shared services": self.shared_services,
            **{f"quarantine {name}": system.quarantine for name, system in self.systems.items()},
            **{f"starts {name}": system.starts for name, system in self.systems.items()},
        }

    def claims_in(self, name: str) -> Mapping[str, Phase]:
        """Return this node's claims in one system, by data point."""
        return self.systems[name].claims() if name in self.systems else {}

    def _pauses_changed(self) -> None:
        for name, system in self.systems.items():
            system.pause(name in self.pauses)


def _readiness_timing(config: Config, systems: Iterable[System]) -> dict[str, Any]:
    """Return the timing arguments for `Readiness`."""
    return {
        "delay": _delay(systems),
        "timeout": config.ping_timeout,
        # How long a node with quorum may take to become ready, before it is ineligible.
        "patience": 2 * (config.ping_timeout + config.gossip_interval),
        "large": is_large(config),
    }


def _propagation_time(config: Config, systems: Iterable[System]) -> float:
    """Return the seconds after which every node has received a change and acted on it."""
    return 2 * config.gossip_interval + _delay(systems)


def is_large(config: Config) -> bool:
    """Return whether a node of this cluster has more than `SMALL` peers."""
    peers = len(config.servers) - 1
    return peers > SMALL


def _delay(systems: Iterable[System]) -> float:
    return max((system.delay for system in systems), default=0.0)
