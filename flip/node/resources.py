"""The part that acquires and releases a node's resources."""

from __future__ import annotations

from flip.addresses.on_demand import OnDemandAddresses
from flip.cluster.leases.lease_client import LeaseClient
from flip.config import Config, ConfigHolder
from flip.process.memories import RememberingObjects
from flip.process.part import Part
from flip.reconciler.node_equipment import NodeEquipment
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import RestartTicket
from flip.reconciler.supervision.guard_supervisor import GuardSupervisor, guards_of


class Resources(Part):
    """The reconciler, and the addresses and leases that must switch together with it.

    A system that was removed or replaced stays until its resources are released. All three
    therefore run an interim configuration, and switch again when such a system is empty.

    :param applied: receives each configuration once the reconciler has its systems.
    """

    def __init__(
        self,
        equipment: NodeEquipment,
        ticket: RestartTicket,
        reconciler: Reconciler,
        addresses: OnDemandAddresses,
        leases: LeaseClient,
        guard_supervisor: GuardSupervisor,
        applied: ConfigHolder,
    ) -> None:
        self._equipment = equipment
        self._ticket = ticket
        self._reconciler = reconciler
        self._addresses = addresses
        self._leases = leases
        self._guard_supervisor = guard_supervisor
        self._applied = applied

    def remembering(self) -> RememberingObjects:
        """Return the reconciler's objects with a memory."""
        return self._reconciler.remembering()

    def start(self) -> None:
        """Claim what a previous run may have left, and adopt what it has kept."""
        self._reconciler.start(self._ticket if self._ticket.keeps else None)

    def switch(self, config: Config) -> None:
        """Apply a new configuration; no hook runs for unaffected data points."""
        equipment = self._equipment
        interim, hooks = self._reconciler.prepare(config, equipment.hooks)
        vip_guard = self._addresses.prepare(interim, hooks)
        self._leases.switch(interim, guards_of(interim, equipment.guard, vip_guard))
        self._reconciler.switch(interim, hooks, self._switch_again)
        self._addresses.switched()
        self._applied.current = config
        self._guard_supervisor.refresh()

    def stop(self) -> None:
        """Stop the reconciler, and the renewal of its leases."""
        try:
            self._reconciler.stop()
        finally:
            self._leases.stop()

    def _switch_again(self) -> None:
        self.switch(self._equipment.config)
