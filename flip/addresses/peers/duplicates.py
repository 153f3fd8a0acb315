"""Notices another host that starts to answer for a held VIP, and names it in an alarm.

Probing thousands of addresses every few seconds would flood the network. An address is therefore
probed when a neighbour announces it or asks for it, which is when a duplicate starts to attract
traffic. A sweep at a constant rate finds the duplicates that stay silent.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.abbreviation import few
from flip.addresses.neighbours.conflicts import AT_ONCE, ConflictDetector, Duplicates
from flip.addresses.neighbours.gate import AnnouncementGate
from flip.addresses.peers.peer_probes import PeerProbes
from flip.addresses.vips.managed import ManagedAddresses
from flip.addresses.vips.view import ViewHolder
from flip.alarms import AlarmCode, ReportAlarm
from flip.errors import AddressError
from flip.kernel.interface import Kernel
from flip.log import Logger
from flip.points import Point
from flip.timers import Timers

SWEEP = 5.0  # seconds between two steps of the sweep
NAMED = 3  # the most hosts that one alarm names

_log = Logger()


class DuplicateWatch:
    """Decides when `detector` probes the data points that this node holds, and raises the alarm.

    :param detector: must report its findings to `report`.
    :param gate: also receives what the kernel overhears.
    :param probes: take a step with each step of the sweep, which saves a timer.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        managed: ManagedAddresses,
        *,
        view: ViewHolder,
        detector: ConflictDetector,
        gate: AnnouncementGate,
        probes: PeerProbes,
        alarm: ReportAlarm,
    ) -> None:
        self._kernel = kernel
        self._managed = managed
        self._view = view
        self._detector = detector
        self._gate = gate
        self._probes = probes
        self._alarm = alarm
        self._unswept: Iterator[Point] = iter(())  # the rest of the sweep's current pass
        self._timers = Timers(clock)
        self._found: Duplicates = {}
        self._alarmed: set[str] = set()  # the systems that have an alarm
        self._host_ips: dict[str, list[str]] = {}  # of the other hosts, by MAC address

    def sweep_soon(self) -> None:
        """Start the sweep; it ends by itself when this node holds nothing."""
        self._timers.ensure(SWEEP, self._sweep)

    def stop(self) -> None:
        """Stop the sweep."""
        self._timers.stop()

    def report(self, found: Duplicates) -> None:
        """Raise or clear the alarms, given the duplicated IPs by system and MAC address."""
        self._found = found
        macs = dict.fromkeys(mac for by_mac in found.values() for mac in by_mac)
        self._host_ips = {mac: ips for mac, ips in self._host_ips.items() if mac in macs}
        Deferred.fromCoroutine(self._identify(list(macs))).addErrback(
            lambda failure: _log.failure("unexpected error while reporting a conflict", failure)
        )

    def heard(self, interface: str, ip: str, claimed: bool) -> None:
        """Handle a neighbour's claim or request; see `flip.kernel.interface.Kernel.overhear`."""
        self._gate.heard(interface, ip, claimed)
        if not claimed and self._probes.expects(ip):
            return  # a peer probe that this node has asked for
        watched = self._view.current.single_owner
        for address in self._kernel.places(ip):
            held = self._managed.owner(address)
            if held is None:
                continue
            system, _ = held.point
            if held.assignment.interface == interface and system in watched:
                self._detector.suspect(held.point, claimed=claimed)

    def _sweep(self) -> None:
        """Probe the next held data points, and start over once all have had their turn."""
        points = list(islice(self._unswept, AT_ONCE))
        if not points:
            watched = self._view.current.single_owner
            self._unswept = iter([point for point in self._managed.by_point if point[0] in watched])
            points = list(islice(self._unswept, AT_ONCE))
        if points:
            self._detector.verify(points)
            self.sweep_soon()
            self._probes.sweep()

    async def _identify(self, macs: list[str]) -> None:
        """Look up the own IPs of the hosts with these MAC addresses, and then update the alarms."""
        for mac in macs:
            if mac not in self._host_ips:
                try:
                    ips = await self._kernel.neighbour_ips(mac)
                except AddressError as error:
                    _log.warn("cannot look up {mac}: {error}", mac=mac, error=error)
                    ips = []
                self._host_ips[mac] = [ip for ip in ips if ip not in self._view.current.vips]
        for system in sorted(self._alarmed | self._found.keys()):
            self._alarm(AlarmCode.ADDRESS_CONFLICT, self._message(system), system)
        self._alarmed = set(self._found)

    def _message(self, system: str) -> str | None:
        # A count would change the message, and log it again, for each of a thousand addresses.
        hosts = [
            f"{self._name(mac)} also answers for {ips[0]}{' and others' if len(ips) > 1 else ''}"
            for mac, ips in self._found.get(system, {}).items()
        ]
        if not hosts:
            return None
        return f"{system}: {few(hosts, NAMED)}, so clients may reach that host instead of this one"

    def _name(self, mac: str) -> str:
        """Describe the host with a MAC address: as a server if it is one, or else by its IP."""
        ips = self._host_ips.get(mac, [])
        servers = {server.ip: id for id, server in self._view.current.config.servers.items()}
        for ip in ips:
            if ip in servers:
                return f"{servers[ip]} ({ip}, {mac})"
        return f"{ips[0]} ({mac})" if ips else mac
