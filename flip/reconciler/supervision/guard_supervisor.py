"""Starts and stops a node's guard, and yields the guarded systems while it is not running.

The guard, or lease watchdog, is the process that runs the hooks of exclusive systems, and releases
their resources when the daemon cannot.

A *guarded system* is an exclusive one that runs programs or has a fence. One of VIPs alone also
runs without the guard, which only keeps the kernel from expiring them late. A problem with the
guard raises an alarm, and its absence makes this node ineligible for the guarded systems.
"""

from __future__ import annotations

from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import ReportAlarm
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Config, System
from flip.guard.interface import Guard
from flip.process.part import Part
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.node_equipment import NodeEquipment
from flip.reconciler.supervision.service_guard import ServiceGuard


class GuardSupervisor(Part):
    """Follows the guard that a node has from its start, or gets through a reconfiguration."""

    def __init__(
        self, equipment: NodeEquipment, eligibility: Eligibility, alarm: ReportAlarm
    ) -> None:
        self._equipment = equipment
        self._eligibility = eligibility
        self._alarm = alarm
        self._guard: Guard | None = None
        self._absent = False

    def start(self) -> None:
        """Start the guard, unless there is none or it has been started."""
        guard = self._equipment.guard
        if guard is not None and self._guard is None:
            self._guard = guard
            guard.on_trouble(self._failed)
            guard.on_absence(self._absence_changed)
            guard.start()

    def switch(self, config: Config) -> None:
        """Start the guard if this is the first configuration that needs it."""
        self.start()

    def refresh(self) -> None:
        """Yield the systems that have become guarded, after the reconciler has created them."""
        if self._absent:
            self._absence_changed(True)

    async def stop(self) -> None:
        """Stop the guard, and wait for it to exit."""
        if self._guard is not None:
            await self._guard.stop()

    def _failed(self, reason: str | None) -> None:
        """Raise the alarm, or end it if there is no reason."""
        if self._guarded_systems():
            consequence = "no alive hook starts until it runs"
        else:
            consequence = "until it runs, exclusive VIPs may expire late if flip dies or stalls"
        message = reason and f"lease watchdog: {reason}; {consequence}"
        self._alarm(AlarmCode.GUARD_UNAVAILABLE, message)

    def _guarded_systems(self) -> list[str]:
        config = self._equipment.config
        systems = (config.systems[name] for name in config.me.systems)
        return [system.name for system in systems if system.guarded]

    def _absence_changed(self, absent: bool) -> None:
        guarded = self._guarded_systems()
        self._absent = absent
        self._eligibility.remove(ExclusionCause.UNGUARDED)
        if absent and guarded:
            self._eligibility.add(ExclusionCause.UNGUARDED, guarded)


def guards_of(config: Config, process: Guard | None, kernel: Guard | None) -> dict[str, Guard]:
    """Return the guard of each exclusive system: the kernel for VIPs, the process for hooks."""
    guards: dict[str, Guard] = {}
    for name in config.me.systems:
        system = config.systems[name]
        if system.exclusive and (guard := _guard_for(system, process, kernel)) is not None:
            guards[name] = guard
    return guards


def _guard_for(system: System, process: Guard | None, kernel: Guard | None) -> Guard | None:
    """Return the guard that a system needs if it is exclusive."""
    if system.provider is None or kernel is None:
        return process
    if system.guarded and process is not None:
        return ServiceGuard(process, kernel)  # VIPs with a service or a fence need both
    return kernel
