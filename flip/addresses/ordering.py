"""Moves VIPs back behind the host's own address after the host reconfigures an interface."""

from __future__ import annotations

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.addresses.maintainer import AddressMaintainer
from flip.addresses.managed import ManagedAddresses
from flip.kernel.interface import Kernel

RECHECK = 1.0  # seconds; an address that is still being acquired cannot be renewed yet


class OrderRepair:
    """Renews misplaced addresses, which replaces them; see `flip.kernel.addressing.order`."""

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        keeping: ManagedAddresses,
        maintainer: AddressMaintainer,
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._managed = keeping
        self._maintainer = maintainer
        self._call: IDelayedCall | None = None
        self._renewing = self._due = self._stopped = False

    def schedule(self, delay: float = 0.0) -> None:
        """Check the order after `delay` seconds, or when the running repair has finished."""
        self._cancel()
        if self._renewing:
            self._due = True
        elif not self._stopped:
            self._call = self._clock.callLater(delay, self._repair)

    def stop(self) -> None:
        """Stop repairing."""
        self._stopped = True
        self._cancel()

    def _cancel(self) -> None:
        if self._call is not None and self._call.active():
            self._call.cancel()

    def _repair(self) -> None:
        if misplaced := self._kernel.misplaced():
            owners = filter(None, map(self._managed.owner, misplaced))
            self._renewing, self._due = True, False
            renewed = self._maintainer.renew(dict.fromkeys(kept.point for kept in owners))
            renewed.addCallback(lambda _: self._repaired())

    def _repaired(self) -> None:
        self._renewing = False
        self.schedule(0.0 if self._due else RECHECK)
