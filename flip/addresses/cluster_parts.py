"""The components of the address provider that depend on cluster state."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from flip.addresses.conflicts import ConflictDetector
from flip.addresses.detection import DetectionReport
from flip.addresses.duplicates import DuplicateWatch
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.links import LinkMonitor
from flip.addresses.peer_probes import PeerProbes
from flip.config import Config, System
from flip.process.memories import Parts
from flip.reconciler.reconciler import Reconciler


class ClusterParts(NamedTuple):
    """The components that exist only after `flip.addresses.service.AddressService.start`."""

    reconciler: Reconciler
    links: LinkMonitor
    lease_wait: LeaseWait
    conflicts: ConflictDetector
    duplicates: DuplicateWatch
    detection: DetectionReport
    probes: PeerProbes

    def switch(self, config: Config, systems: Mapping[str, System]) -> None:
        """Apply a new configuration, except to `links`, which needs the detected interfaces."""
        self.lease_wait.switch(config, systems)
        self.conflicts.switch(systems)
        self.duplicates.switch(config, systems)
        self.probes.switch(config, systems)

    def remembering(self) -> Parts:
        """Return the parts whose state survives a restart."""
        return {
            "conflicts": self.conflicts,
            "lease wait": self.lease_wait,
            "links": self.links,
            "interface detection": self.detection,
            "peer probes": self.probes,
        }

    def stop(self) -> None:
        """Cancel all timers."""
        self.lease_wait.stop()
        self.conflicts.stop()
        self.duplicates.stop()
        self.probes.stop()
