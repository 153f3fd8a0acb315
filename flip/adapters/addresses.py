"""The released interfaces of the address provider and its parts.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import succeed

from flip.addresses.assignment.maintainer import AddressMaintainer
from flip.addresses.assignment.repair import Repair
from flip.addresses.diagnosis.links import LinkMonitor
from flip.addresses.host import HostAddresses
from flip.addresses.neighbours.conflicts import ConflictDetector
from flip.addresses.neighbours.unmanaged import UnmanagedAddressCheck
from flip.addresses.peers.duplicates import DuplicateWatch
from flip.addresses.service import AddressService
from flip.addresses.vips.lifetimes import Lifetimes
from flip.addresses.vips.managed import ManagedPoint
from flip.addresses.vips.view import ViewHolder
from flip.config.values import System
from flip.kernel.interface import AddAddress

Callback = Callable[..., Any]
# Builds a stand-in for a collaborator, from just the members that the current class uses.
_bundle: Callback = SimpleNamespace


def _ignore(*args: object, **kwargs: object) -> None:
    return None


def service(
    self: Any,
    clock: Any,
    kernel: Any,
    systems: Any,
    recorded: Any,
    *,
    rng: Any,
    together: Callback,
    note: Callback,
    ended: Callback,
    trouble: Callback,
    configs: Any = (),
) -> None:
    """Build the `HostAddresses` of an `AddressService`; `start_service` builds the rest."""
    host = HostAddresses(clock, kernel, systems, recorded, rng=rng, batch=together, alarm=trouble)

    def extend(until: float) -> Any:
        host.lifetimes.until = until
        return succeed(None)

    def stop() -> None:
        host.stop()
        kernel.stop()

    # The released service was built in two steps. Until the second, these instance attributes
    # hide the methods that need a complete service; `complete` deletes them again.
    unstarted = {
        "switch": lambda config, systems: host.switch(systems),
        "switched": _ignore,
        "status": _ignore,
        "extend": extend,
        "stop": stop,
    }

    def complete(config: Any, reconciler: Any, roster: Any) -> None:
        for name in unstarted:
            delattr(self, name)
        rest = {"rng": rng, "events": _bundle(warn=note, note=ended), "configs": configs}
        protocol = _bundle(answers={}, send=_ignore)
        AddressService.__init__(
            self, clock, host, config, reconciler, roster, protocol=protocol, alarm=trouble, **rest
        )

    vars(self).update(
        unstarted, provider=host.provider, guard=host.guard, _host=host, _complete=complete
    )


def start_service(self: Any, config: Any, reconciler: Any, roster: Any) -> None:
    """Complete and start an `AddressService` that `service` has built."""
    self._complete(config, reconciler, roster)
    self._probes.stop()  # there is no protocol to carry them
    AddressService.start(self)


def conflicts(
    self: ConflictDetector,
    clock: Any,
    kernel: Any,
    roster: Any,
    systems: Any,
    *,
    inherited: Callback,
    pending: Callback,
    configured: Callback,
    mark: Callback,
    note: Callback,
    ended: Callback,
    held: Callback,
    remind: Callback,
    reclaim: Callback = _ignore,
    duplicated: Callback = _ignore,
) -> None:
    """Construct a `ConflictDetector`."""
    ConflictDetector.__init__(
        self,
        clock,
        kernel,
        roster,
        systems,
        wanted=_bundle(inherited=inherited, pending=pending, configured=configured, mark=mark),
        held=_bundle(holds=held, remind=remind, reclaim=reclaim),
        events=_bundle(warn=note, note=ended),
    )
    self.on_duplicates(duplicated)


def duplicate_watch(
    self: DuplicateWatch,
    clock: Any,
    kernel: Any,
    config: Any,
    systems: Any,
    managed: Any,
    conflicts: Callback,
    alarm: Callback,
) -> None:
    """Construct a `DuplicateWatch`, given a function that returns the detector."""
    detector = _bundle(
        suspect=lambda point, claimed: conflicts().suspect(point, claimed=claimed),
        verify=lambda points: conflicts().verify(points),
    )
    gate = _bundle(heard=_ignore)
    probes = _bundle(sweep=_ignore, expects=_ignore)
    others = {"detector": detector, "gate": gate, "probes": probes, "alarm": alarm}
    DuplicateWatch.__init__(self, clock, kernel, managed, view=ViewHolder(config, {}), **others)
    switch_duplicate_watch(self, config, systems)


def switch_duplicate_watch(self: DuplicateWatch, config: Any, systems: Any) -> None:
    """Apply a new configuration."""
    self._view.set(config, systems)
    self._kernel.overhear(self._view.current.vips, self.heard)


def unmanaged_check(
    self: UnmanagedAddressCheck,
    clock: Any,
    kernel: Any,
    systems: Any,
    managed: Any,
    alarm: Callback,
) -> None:
    """Construct an `UnmanagedAddressCheck`, which needs only the systems of a configuration."""
    view = ViewHolder(_bundle(), {})
    UnmanagedAddressCheck.__init__(self, clock, kernel, managed, alarm, view=view)
    switch_unmanaged_check(self, systems)


def switch_unmanaged_check(self: UnmanagedAddressCheck, systems: Any) -> None:
    """Apply a new configuration; the caller must call `evaluate` afterwards."""
    self._view.set_detected(systems)
    self._kernel.expect_vips(self._view.detected.vips)
    self._suspected = {vip for vip in self._suspected if vip.ip in self._view.detected.vips}


def link_monitor(
    self: LinkMonitor,
    clock: Any,
    kernel: Any,
    systems: Any,
    eligibility: Any,
    recovered: Callback,
    *,
    note: Callback,
    ended: Callback,
    alarm: Callback = _ignore,
) -> None:
    """Construct a `LinkMonitor`."""
    events = _bundle(warn=note, note=ended)
    LinkMonitor.__init__(
        self, clock, kernel, systems, eligibility, recovered, events=events, alarm=alarm
    )


def maintainer(
    self: AddressMaintainer,
    clock: Any,
    kernel: Any,
    managed: Any,
    lifetimes: Any,
    *,
    restored: Callback,
    lost: Callback,
    trouble: Callback,
    refused: Callback = _ignore,
) -> None:
    """Construct an `AddressMaintainer`."""
    observer = _bundle(announce=restored, lost=lost, vanished=refused)
    AddressMaintainer.__init__(
        self, clock, kernel, managed, lifetimes, observer=observer, alarm=trouble
    )


def repair(
    self: Repair,
    clock: Any,
    kernel: Any,
    managed: Any,
    maintainer: Any,
    *,
    restored: Callback,
    note: Callback,
    vanished: Callback = _ignore,
) -> None:
    """Construct a `Repair`."""
    observer = _bundle(announce=restored, vanished=vanished)
    Repair.__init__(self, clock, kernel, managed, maintainer, observer=observer, note=note)


def lifetimes(self: Lifetimes, systems: Mapping[str, System]) -> None:
    """Create lifetimes with a fixed seed, because the released ones were deterministic."""
    Lifetimes.__init__(self, systems, random.Random(0))


def lease(self: Lifetimes, system: str) -> int:
    """Return a system's kernel lease in seconds, or 0 if it has none."""
    return self._leases.get(system, 0)


def puts(self: ManagedPoint, valid: int | None, by: float | None) -> list[AddAddress]:
    """Return the requests that add or renew all addresses of a data point."""
    return [
        AddAddress(address, valid, self.assignment.label if address.version == 4 else None, by)
        for address in self.assignment.addresses
    ]
