"""Decides when `alive` runs again for a data point that is held, to announce or repair it (R6)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from flip.cluster.wire.claims import Phase
from flip.config import System, address_hooks
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.situations import Situations
from flip.reconciler.per_system.system_gates import SystemGates


@dataclass
class RepeatedAlive:
    """The conditions for one system.

    :param has_expired: returns whether the provider is about to report a data point as lost.
    """

    table: ResourceTable
    gates: SystemGates
    has_expired: Callable[[str], bool]

    def is_due(self, datum: str, holding: Holding, situations: Situations) -> bool:
        """Return whether `alive` is due again for a held data point, and may run now."""
        claim = holding.claim
        if not claim.again or holding.phase is not Phase.HELD:
            return False
        if self.has_expired(datum):
            return False  # `alive` would restore it, although a peer may have it by now (R2)
        starts_all_units = holding.shorter_down is not None  # because some were appended
        if self.table.paused and (starts_all_units or _starts_service(self.table.system)):
            return False
        if situations.awaits_appended_units(datum, holding):
            return False
        # Retries and re-announcements do not change ownership, so R1 allows them. Waiting until
        # this node is ready would leave the resource unreachable.
        stays_here = self.gates.has_quorum and datum in situations.placement.wanted
        is_retry = holding.hook.error is not None
        return self.gates.acting or claim.adopting or claim.restoring or stays_here or is_retry


def _starts_service(system: System) -> bool:
    """Return whether announcing a held data point again may start a service that was stopped.

    It does not with the provider, with units, or with the bundled address hooks.
    """
    return not (system.provider or system.units or system.down == address_hooks.DOWN)
