"""Notices another host that starts to answer for a held VIP, and names it in an alarm.

Probing thousands of addresses every few seconds would flood the network. An address is therefore
probed when a neighbour announces it or asks for it, which is when a duplicate starts to attract
traffic. A sweep at a constant rate finds the duplicates that stay silent.

A duplicate counts as a peer's leftover if it is on the host of the peer that last claimed its data
point, as after a kill of that daemon. flip removes it when it starts there, so the alarm gives that
advice.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import batched, islice

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.addresses.neighbours.conflicts import AT_ONCE, ConflictDetector, Duplicates
from flip.addresses.neighbours.gate import AnnouncementGate
from flip.addresses.peers.peer_probes import PeerProbes
from flip.addresses.vips.managed import ManagedAddresses
from flip.addresses.vips.view import ViewHolder
from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.membership.roster import Roster
from flip.errors import AddressError
from flip.kernel.interface import Kernel

SWEEP = 5.0  # seconds between two steps of the sweep
BURST = 2  # data points of a step that are probed together, which leaves room in the port's budget
NAMED = 3  # the most hosts that one alarm names
LEFTOVER_GRACE = 15.0  # seconds from the end of a claim until probes have noticed the removal

_log = Logger()


class DuplicateWatch:
    """Decides when `detector` probes the data points that this node holds, and raises the alarm.

    :param detector: must report its findings to `report`.
    :param gate: also receives what the kernel overhears.
    :param probes: take a step with each step of the sweep, which saves a timer.
    :param roster: has the peers' claims; without it, no duplicate counts as a leftover.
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
        roster: Roster | None,
    ) -> None:
        self._clock = clock
        self._roster = roster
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
        self._responders: dict[Point, str] = {}  # the MAC addresses in `_found`, by data point
        self._alarmed: set[str] = set()  # the systems that have an alarm
        self._host_ips: dict[str, list[str]] = {}  # of the other hosts, by MAC address
        self._claimed_at: dict[tuple[Point, str], float] = {}  # of each leftover, with its MAC

    def sweep_soon(self) -> None:
        """Start the sweep; it ends by itself when this node holds nothing."""
        self._timers.ensure(SWEEP, self._sweep)

    def stop(self) -> None:
        """Stop the sweep."""
        self._timers.stop()

    def report(self, found: Duplicates) -> None:
        """Raise or clear the alarms, given the duplicated IPs by system and MAC address."""
        self._found = found
        if self._roster is not None:
            self._responders = self._detector.responders()
        self._update_alarms()

    def _update_alarms(self) -> None:
        macs = dict.fromkeys(mac for by_mac in self._found.values() for mac in by_mac)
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
            first, *later = batched(points, BURST, strict=False)
            self._detector.verify(first)
            for number, burst in enumerate(later, 1):
                self._timers.start(number * SWEEP * BURST / AT_ONCE, self._detector.verify, burst)
            self.sweep_soon()
            self._probes.sweep()
        if self._claimed_at:  # a duplicate that outlasts the peer's claim is no leftover
            self._update_alarms()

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
        leftovers = self._find_leftovers()
        for system in sorted(self._alarmed | self._found.keys()):
            message = self._message(system)
            if message is not None and system in leftovers:
                message += "; flip added it there, and has not removed it"
                action = (
                    f"Start flip on {few(sorted(leftovers[system]), NAMED)} if it is not running"
                )
                self._alarm(AlarmCode.ADDRESS_CONFLICT, message, system, action)
            else:
                self._alarm(AlarmCode.ADDRESS_CONFLICT, message, system)
        self._alarmed = set(self._found)

    def _find_leftovers(self) -> dict[str, set[str]]:
        """Return the peers with leftovers, for each system that has no other duplicates."""
        if self._roster is None:
            return {}
        now = self._clock.seconds()
        previous = self._claimed_at
        self._claimed_at = {}
        servers = {mac: self._server(mac) for mac in self._host_ips}
        peers: dict[str, set[str]] = {}
        foreign = set()
        for point, mac in self._responders.items():
            system, _ = point
            server = servers.get(mac)
            claimed_at = previous.get((point, mac), -math.inf)
            if server is not None and _may_claim(self._roster, server, point):
                claimed_at = now
            if server is not None and now - claimed_at < LEFTOVER_GRACE:
                self._claimed_at[point, mac] = claimed_at
                peers.setdefault(system, set()).add(server)
            else:
                foreign.add(system)
        return {system: ids for system, ids in peers.items() if system not in foreign}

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
        if (id := self._server(mac)) is not None:
            return f"{id} ({self._view.current.config.servers[id].ip}, {mac})"
        ips = self._host_ips.get(mac, [])
        return f"{ips[0]} ({mac})" if ips else mac

    def _server(self, mac: str) -> str | None:
        """Return the ID of the server that is known to have a MAC address."""
        servers = {server.ip: id for id, server in self._view.current.config.servers.items()}
        return next((servers[ip] for ip in self._host_ips.get(mac, ()) if ip in servers), None)


def _may_claim(roster: Roster, id: str, point: Point) -> bool:
    """Return whether a peer has run, and its last claims include a data point or are unknown."""
    if id not in roster or roster[id].record is None:
        return False
    system, datum = point
    claims = roster[id].claims
    return claims is None or datum in claims.get(system, ())
