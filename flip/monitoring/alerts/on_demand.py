"""The alerts of a node, which are loaded only once a configuration has `alert`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import ClassVar

from flip.base.durations import PLANNED_WORK
from flip.config import Config
from flip.monitoring.movement.handovers import previous_run_crashed
from flip.monitoring.parts import NodeParts
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part
lazy from flip.monitoring.alerts.destinations.addresses import AddressBook
lazy from flip.monitoring.alerts.report import Destination
lazy from flip.monitoring.alerts.service import AlertService

DestinationFactory = Callable[[Config, "AddressBook"], Sequence["Destination"]]


class AlertsMemory(Memory, frozen=True):
    """What a restart must keep besides the state database.

    :ivar awaits_quorum_until: see `flip.monitoring.alerts.classification.ProblemClassifier`.
    :ivar recovers_until: the same.
    """

    lasting: ClassVar[bool] = True

    awaits_quorum_until: float | None = None
    recovers_until: float | None = None


class OnDemandAlerts(Part):
    """Stands for an `AlertService` that may not exist.

    :param is_restart: whether the previous run ended in ``flip restart``.
    """

    def __init__(
        self,
        node: NodeParts,
        wall: Callable[[], float],
        destinations: DestinationFactory,
        *,
        is_restart: bool,
    ) -> None:
        self._node = node
        self._wall = wall
        self._destinations = destinations
        self._is_restart = is_restart
        self._inherited = AlertsMemory()
        self._service: AlertService | None = None
        self._addresses: AddressBook | None = None

    def start(self) -> None:
        """Start the alerts, if they are configured."""
        node = self._node
        if node.config.alert is None:
            node.journal.remember_alerts("")  # it would be stale if the setting came back
            return
        service = self._load()
        if self._is_restart:
            service.awaits_quorum_until = self._inherited.awaits_quorum_until
            service.recovers_until = self._inherited.recovers_until
            return
        service.note_downtime()
        if previous_run_crashed(node.journal, node.config.id):
            service.note_crash()
            service.recovers_until = node.started + PLANNED_WORK
        else:
            service.awaits_quorum_until = node.started + PLANNED_WORK

    def switch(self, config: Config) -> None:
        """Follow the active configuration."""
        if self._addresses is not None:
            self._addresses.clear()
        if config.alert is not None:
            self._load()
        elif self._service is not None:
            self._service.switch(())

    def stop(self) -> None:
        """Stop the alerts without waiting."""
        if self._service is not None:
            self._service.stop()
        if self._addresses is not None:
            self._addresses.stop()

    async def send_test(self) -> dict[str, str | None]:
        """See `AlertService.send_test`."""
        return {} if self._service is None else await self._service.send_test()

    async def send_last(self, held: Sequence[str]) -> None:
        """See `AlertService.send_last`."""
        if self._service is not None:
            await self._service.send_last(held)

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"alerts": self}

    def memory(self) -> AlertsMemory:
        """Return the current state."""
        if self._service is None:
            return AlertsMemory()
        return AlertsMemory(self._service.awaits_quorum_until, self._service.recovers_until)

    def resume(self, memory: AlertsMemory) -> None:
        """Continue the previous run's waits."""
        self._inherited = memory

    def _load(self) -> AlertService:
        node = self._node
        if self._service is None:
            self._service = AlertService(node, self._wall)
        if self._addresses is None:
            store = node.journal.remember_alert_addresses
            self._addresses = AddressBook(node.clock, node.journal.alert_addresses, store)
        self._service.switch(self._destinations(node.config, self._addresses))
        return self._service
