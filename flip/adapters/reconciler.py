"""The released signatures in `flip.reconciler`."""

from __future__ import annotations

from typing import Any

from twisted.internet.interfaces import IReactorTime

from flip.config import Config
from flip.exclusive.permit import Permit
from flip.journal.journal import Journal
from flip.programs.runner import Runner
from flip.reconciler.claim_conflicts import ClaimConflictCheck
from flip.reconciler.cluster_view import ClusterView
from flip.reconciler.hook_queue import HookQueue, PassScheduler
from flip.reconciler.placement import SystemPlacement
from flip.reconciler.quarantine import Quarantine
from flip.reconciler.resource_table import ResourceTable
from flip.reconciler.system import SystemReconciler


def init_hook_queue(
    self: HookQueue,
    clock: IReactorTime,
    scheduler: PassScheduler,
    limit: int,
    patience: float | None = None,
) -> None:
    """Initialize a `HookQueue` with constant limits."""
    HookQueue.__init__(
        self, clock, scheduler, concurrency=lambda: limit, stuck_after=lambda: patience
    )


def switch_hook_queue(self: Any, limit: int, patience: float | None) -> None:
    """Apply new limits, starting with the next hook."""
    self._concurrency = lambda: limit
    self._stuck_after = lambda: patience


def switch_guard_supervisor(self: Any, config: Config) -> None:
    """Apply a new configuration, after the reconciler has."""
    self._config = config
    self.refresh()


def init_system(
    self: SystemReconciler,
    resource_table: ResourceTable,
    clock: IReactorTime,
    scheduler: PassScheduler,
    cluster_view: ClusterView,
    journal: Journal,
    placement: SystemPlacement,
    quarantine: Quarantine,
    conflict_check: ClaimConflictCheck,
    permit: Permit,
    runner: Runner,
    verify_runner: Runner,
) -> None:
    """Initialize a `SystemReconciler` from positional arguments."""
    SystemReconciler.__init__(
        self,
        resource_table,
        clock,
        scheduler,
        cluster_view,
        journal,
        placement=placement,
        quarantine=quarantine,
        conflict_check=conflict_check,
        permit=permit,
        runner=runner,
        verify_runner=verify_runner,
    )
