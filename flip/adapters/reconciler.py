"""Keeps the released constructors and `switch` methods of `flip.reconciler` working.

flip itself calls nothing here. Each function runs as a method of a current class, which is why it
takes `self` and may set private attributes. `flip.moved` attaches them, as listed in
`flip.released`; names and parameters must stay as they are.

An `init_` function is called when a constructor's arguments fit only the released signature. It
calls the constructor again with current arguments, so it does not recurse. A `switch_` function
stands for a method that the class no longer needs, because it now reads its settings at each use.
"""

from __future__ import annotations

from typing import Any

from twisted.internet.interfaces import IReactorTime

from flip.config import Config
from flip.exclusive.permit import Permit
from flip.journal.journal import Journal
from flip.programs.runner import Runner
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.hook_queue import HookQueue, PassScheduler
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.claim_conflicts import ClaimConflictCheck
from flip.reconciler.per_system.placement import SystemPlacement
from flip.reconciler.per_system.system import SystemReconciler


def init_hook_queue(
    self: HookQueue,
    clock: IReactorTime,
    scheduler: PassScheduler,
    limit: int,
    patience: float | None = None,
) -> None:
    """Initialize a `HookQueue` from constant limits; it now takes functions that return them.

    :param limit: how many hooks may run at once.
    :param patience: the seconds after which a running hook counts as stuck; None for never.
    """
    HookQueue.__init__(
        self, clock, scheduler, concurrency=lambda: limit, stuck_after=lambda: patience
    )


def switch_hook_queue(self: Any, limit: int, patience: float | None) -> None:
    """Implement `HookQueue.switch`: apply new limits, starting with the next hook.

    This replaces the two functions that the constructor stored; see `init_hook_queue`.
    """
    self._concurrency = lambda: limit
    self._stuck_after = lambda: patience


def switch_guard_supervisor(self: Any, config: Config) -> None:
    """Implement `GuardSupervisor.switch`: apply a new configuration, after the reconciler has."""
    # The supervisor reads `_config.current`, and the `current` of a `Config` is itself.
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
    """Initialize a `SystemReconciler`, whose last six arguments are now keyword-only."""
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
