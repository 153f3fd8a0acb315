"""Reports a second host that keeps using a virtual MAC of this node, as a different cluster may.

Address probes cannot find that host, because its VIPs differ. Its refreshes give it away; see
`flip.kernel.macvlan.refreshes`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import ClassVar

from twisted.internet.interfaces import IReactorTime

from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.errors import AddressError
from flip.kernel.interface import Address, Kernel, Macvlan
from flip.process.memories import Memory

SIGHTINGS = 10  # polls with a foreign frame that raise the alarm; a move causes one or two
SILENCE = 15.0  # seconds without one that end it; longer than the other host's graceful restart
REMEMBERED = 20  # alarms that survive a restart; the others are found again

_log = Logger()


class MacConflictsMemory(Memory, frozen=True):
    """The virtual MAC and the message of each alarm."""

    lasting: ClassVar[bool] = True

    messages: tuple[tuple[str, str], ...] = ()


class MacConflicts:
    """Raises one alarm for each virtual MAC that a second host uses, until that host is silent.

    :param peer_may_hold: returns whether a peer may have a VIP too. The frames may then be that
        peer's, which different alarms report.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        peer_may_hold: Callable[[Address], bool],
        alarm: ReportAlarm,
    ) -> None:
        self._kernel = kernel
        self._peer_may_hold = peer_may_hold
        self._alarm = alarm
        self._timers = Timers(clock)
        self._sightings: Counter[str] = Counter()  # by virtual MAC
        self._messages: dict[str, str] = {}  # of the alarms, by virtual MAC
        self._failing = False

    def poll(self, held: Mapping[Macvlan, Sequence[Address]]) -> None:
        """Look for foreign frames from the macvlans that have these VIPs; call it every second."""
        for released in self._sightings.keys() - {macvlan.mac.hex(":") for macvlan in held}:
            del self._sightings[released]
        for macvlan, sender in self._read(held).items():
            mac = macvlan.mac.hex(":")
            self._timers.start(SILENCE, self._end, mac)
            if mac in self._messages:
                continue
            if any(map(self._peer_may_hold, held[macvlan])):
                self._sightings[mac] = 0
            else:
                self._sightings[mac] += 1
            if self._sightings[mac] >= SIGHTINGS:
                self._raise(mac, _describe(macvlan, sender))

    def memory(self) -> MacConflictsMemory:
        """Return the alarms."""
        return MacConflictsMemory(tuple(islice(self._messages.items(), REMEMBERED)))

    def resume(self, memory: MacConflictsMemory) -> None:
        """Keep the previous run's alarms, as if their hosts had just been heard."""
        for mac, message in memory.messages:
            self._raise(mac, message)
            self._timers.start(SILENCE, self._end, mac)

    def stop(self) -> None:
        """Cancel the timers."""
        self._timers.stop()

    def _read(self, held: Mapping[Macvlan, Sequence[Address]]) -> Mapping[Macvlan, str | None]:
        try:
            senders = self._kernel.foreign_refreshes(held.keys())
        except AddressError as error:
            if not self._failing:
                _log.warn("cannot detect conflicts of virtual MACs: {error}", error=error)
            self._failing = True
            return {}
        self._failing = False
        return senders

    def _raise(self, mac: str, message: str) -> None:
        self._messages[mac] = message
        self._alarm(AlarmCode.VIRTUAL_MAC_CONFLICT, message, detail=mac)

    def _end(self, mac: str) -> None:
        self._sightings.pop(mac, None)
        if self._messages.pop(mac, None):
            self._alarm(AlarmCode.VIRTUAL_MAC_CONFLICT, None, detail=mac)


def _describe(macvlan: Macvlan, sender: str | None) -> str:
    host = f"a second host ({sender})" if sender else "a second host"
    return (
        f"{host} uses the virtual MAC {macvlan.mac.hex(':')} on {macvlan.parent}, so switches send"
        " it packets for this node's VIPs"
    )
