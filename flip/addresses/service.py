"""Connects the addresses of this host to the reconciler, the peers and the operator.

`AddressService` builds the other parts of this package, starts and stops them, and passes on each
new configuration. `flip.addresses.on_demand` creates it once the reconciler exists.

That module then calls `resume` and `start`. For each new configuration, it calls `switch` before
the reconciler applies it, and `switched` afterwards. The kernel may become available long after
`start`; until then the provider is not `ready`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.assignment.provider import AddressDryRun
from flip.addresses.assignment.repair import OrderRepair, Repair
from flip.addresses.assignment.restoration import Restoration
from flip.addresses.assignment.routes import Routes
from flip.addresses.diagnosis.host_subnets import HostSubnets
from flip.addresses.diagnosis.links import LinkMonitor, SharedLeaseCheck
from flip.addresses.diagnosis.subnet_mismatch import SubnetMismatchAlarm
from flip.addresses.draining.progress import DrainingProgress
from flip.addresses.host_addresses import HostAddresses, set_address_alarm
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.neighbours.announcer import Announcer, Reminders
from flip.addresses.neighbours.conflicts import ConditionLog, ConflictDetector
from flip.addresses.neighbours.gate import AnnouncementGate
from flip.addresses.neighbours.mac_conflicts import MacConflicts
from flip.addresses.neighbours.point_adapters import AnnouncedPoints, ReconcilerPoints
from flip.addresses.neighbours.unmanaged import UnmanagedAddressCheck
from flip.addresses.neighbours.virtual_macs import VirtualMacRefresh
from flip.addresses.networks.gossip_network import Partners
from flip.addresses.networks.link_test import Surroundings
from flip.addresses.networks.link_verdicts import SilentLink
from flip.addresses.networks.service import Networks
from flip.addresses.networks.unwatched import unwatched_losses
from flip.addresses.peers.duplicates import DuplicateWatch
from flip.addresses.peers.owner_proofs import OwnerProofs
from flip.addresses.peers.peer_probes import PeerProbes
from flip.addresses.peers.yielding import Yielding
from flip.addresses.vips.detection import DetectionReport
from flip.addresses.vips.managed import ManagedPoint
from flip.addresses.vips.view import ViewHolder, uses_virtual_mac
from flip.base.alarms import AlarmCode
from flip.base.boot_records import BootRecord, MemoryRecord
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.observers import isolated
from flip.base.points import Point
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.membership.datagram import GossipProtocol
from flip.cluster.membership.member import State
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.impairments import Defects
from flip.config import Config, System
from flip.kernel.addressing.narrowing import is_advertisable
from flip.kernel.interface import Address
from flip.process.memories import RememberingObjects
from flip.reconciler.outdated.whole_systems import SERVING
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import MutedVips
lazy from flip.addresses.draining.service import ConnectionDraining

RETRY = 5.0  # seconds between attempts to reach the kernel

_log = Logger()


class AddressService:
    """Manages the VIPs of this node's systems that use the "address" provider.

    It is a `flip.addresses.host_addresses.HostObserver`.

    :param host: has the provider and the guard that `reconciler` was built with.
    :param reconciler: notified of systems whose interface is down, of data points that expired
        during a stall, and of data points that must not be acquired yet.
    :param protocol: carries the peer probes.
    :param configs: the JSON configs of the data points that the previous run held.
    :param held_vips: tells the next run which VIPs it may restore without quorum.
    :param keys: returns the cluster keys; without any, R12 does not apply.
    :param ask_witness: returns whether a witness has answered a ping that was sent since the given
        time; if not, it pings again.
    :param publish_subnets: sets `subnets` and `other_subnets` in this node's record.
    :param has_own_address: returns whether this host has the node's own address.
    :param create_draining: builds `draining`, given the view of the configuration.
    :param partners: the other hosts on the network of gossip.
    :param impaired: called when `networks` has a new finding, which the peers must learn at once.
    :ivar networks: the link watch, and the second path of gossip.
    :ivar draining: None until a system has `connection_draining`. Stop it before this service.
    :ivar proofs: answers the challenges of a peer without gossip.
    :ivar gate: holds back announcements, and mutes VIPs, while this node has no quorum.
    """

    def __init__(
        self,
        clock: IReactorTime,
        host: HostAddresses,
        config: Config,
        reconciler: Reconciler,
        roster: Roster,
        *,
        protocol: GossipProtocol,
        rng: random.Random,
        events: ConditionLog,
        alarm: ReportAlarm,
        configs: Iterable[str] = (),
        held_vips: BootRecord | None = None,
        keys: Callable[[], Sequence[bytes]] = tuple,
        ask_witness: Callable[[float], bool] = lambda since: True,
        publish_subnets: Callable[[bytes, bytes], None] = lambda subnets, others: None,
        has_own_address: Callable[[], bool] = lambda: True,
        create_draining: Callable[[ViewHolder], ConnectionDraining] | None = None,
        partners: Partners | None = None,
        impaired: Callable[[], None] = lambda: None,
    ) -> None:
        kernel = host.kernel
        systems = host.systems
        managed = host.managed
        eligibility = reconciler.eligibility
        recovered = reconciler.retry_if_here  # retries the failed hooks of a system
        events = _IsolatedLog(isolated(events.warn), isolated(events.note))
        self.provider = host.provider
        self.guard = host.guard
        self.draining: ConnectionDraining | None = None
        self._create_draining = create_draining
        self._clock = clock
        self._host = host
        self._kernel = kernel
        self._managed = managed
        self._reconciler = reconciler
        self._roster = roster
        self._set_alarm = partial(set_address_alarm, alarm)
        self._timers = Timers(clock)
        self._view = view = ViewHolder(config, systems)
        self._left_muted: MutedVips | None = None
        self._permanent_prefixes: set[Address] = set()  # found at the start
        self._wanted = wanted = ReconcilerPoints(reconciler, host.detector)

        # Announcements, which all pass the gate.
        has_quorum = reconciler.readiness.check_quorum
        self.gate = gate = AnnouncementGate(clock, kernel, rng, has_quorum, view)
        self._announcer = announcer = Announcer(
            clock,
            gate,
            systems,
            holds=lambda address: managed.is_valid(address, clock.seconds()),
            disputed=self._disputed,
        )
        self._reminders = Reminders(clock, announcer, managed)
        self._mac_conflicts = MacConflicts(clock, kernel, self._peer_may_hold, alarm)
        self._virtual_macs = VirtualMacRefresh(
            clock, gate, managed, self._disputed, self._mac_conflicts.poll
        )

        # What keeps the addresses and their routes in place.
        self._order = OrderRepair(clock, kernel, managed, host.maintainer)
        self._repair = Repair(
            clock, kernel, managed, host.maintainer, observer=self, note=events.warn
        )
        self._restoration = Restoration(
            clock,
            kernel,
            held_vips or MemoryRecord(),
            managed,
            host.lifetimes.exemptions,
            reconciler.systems,
            has_quorum=has_quorum,
            assignment_of=wanted.assignment,
            look_for=gate.look_for,
        )
        route_failed = partial(self._set_alarm, AlarmCode.ROUTE_FAILED)
        self._routes = Routes(clock, kernel, systems, configs, note=events.warn, alarm=route_failed)

        # Checks of this host.
        unmanaged = partial(self._set_alarm, AlarmCode.ADDRESS_UNMANAGED)
        self._unmanaged = UnmanagedAddressCheck(clock, kernel, managed, unmanaged, view=view)
        self._shared_lease = SharedLeaseCheck(clock, kernel, host.lifetimes, alarm)
        self._detection = DetectionReport(eligibility, recovered, alarm)
        subnets = HostSubnets(kernel, roster, view, publish_subnets)
        self._subnet_mismatch = SubnetMismatchAlarm(clock, kernel, roster, view, alarm)
        self._links = LinkMonitor(
            clock,
            kernel,
            systems,
            eligibility,
            recovered,
            events=events,
            alarm=alarm,
            subnets=subnets,
            owns=lambda address: managed.owner(address) is not None,
            checked=self._subnet_mismatch.check,
        )
        self.networks = Networks(
            Surroundings(clock, kernel, rng, view, roster, protocol.send),
            protocol,
            eligibility,
            partners=partners or Partners(),
            held_systems=lambda: {system for system, _ in managed.by_point},
            recovered=recovered,
            announce=self._announce_on,
            events=events,
            changed=impaired,
        )

        # Other hosts that have, or probe, the same VIPs.
        self._lease_wait = LeaseWait(config, clock, roster, systems, wanted.mark_all)
        held = AnnouncedPoints(managed, announcer)
        self._conflicts = ConflictDetector(
            clock, gate, roster, systems, wanted=wanted, held=held, events=events
        )
        self.proofs = OwnerProofs(
            clock,
            kernel,
            rng,
            view,
            managed,
            reconciler,
            keys=keys,
            announce=announcer.announce,
            has_own_address=has_own_address,
        )
        self._yielding = Yielding(
            clock,
            rng,
            view,
            roster,
            reconciler.cluster_view,
            proofs=self.proofs,
            conflicts=self._conflicts,
            wanted=wanted,
            ask_witness=ask_witness,
            events=events,
        )
        self._probes = PeerProbes(
            clock,
            kernel,
            roster,
            protocol,
            view,
            managed,
            configured=wanted.configured,
            serves=self._serves,
            link_watch=self.networks.watch,
        )
        self._duplicates = DuplicateWatch(
            clock,
            kernel,
            managed,
            view=view,
            detector=self._conflicts,
            gate=gate,
            probes=self._probes,
            alarm=alarm,
            roster=roster,
        )
        # So that VIPs are not taken for the host's own addresses; `_switch_interfaces` updates it.
        kernel.expect_vips(view.current.vips)
        self._watch_vips()

    def start(self) -> None:
        """Connect to the kernel; provider calls are queued until that succeeds or fails."""
        kernel = self._kernel
        cluster_view = self._reconciler.cluster_view
        self.provider.cohosts = cluster_view.cohosts.configs
        self._unmanaged.served_by_cohost = cluster_view.cohosts.serve
        self._host.observe(self)
        self._probes.start()
        self._conflicts.on_duplicates(self._duplicates.report)
        self._yielding.start()
        self._roster.subscribe(self.networks.gossip.member_changed)
        for part in (self._lease_wait, self._conflicts):
            self._roster.subscribe(part.learn)
            cluster_view.add_obstacle(part.obstacle, part.concerns)
        self._reconciler.readiness.on_quorum(self.gate.evaluate)
        self._reconciler.readiness.on_quorum(self._restoration.quorum_changed)
        self.gate.observe(self._restoration)
        kernel.supervise_order(self._order.schedule)  # keeps VIPs behind the host's own addresses
        for observer in (
            self.gate,
            self._repair,
            self._host.detector,
            self.networks,
            self._links,
            self._unmanaged,
        ):
            kernel.observe(observer)
        self._connect_kernel()  # last, because the kernel may answer at once

    def switch(self, config: Config, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; held addresses stay until the reconciler releases them.

        Call `switched` once the reconciler has applied the configuration too.

        :param systems: this node's systems by name, including removed ones that still hold
            resources.
        """
        self._announcer.switch(systems)
        self._view.set(config, systems)
        self._host.switch(systems)
        self._switch_interfaces()  # needs the interfaces that the host has just detected
        self._lease_wait.switch(config, systems)
        self._conflicts.switch(systems)
        # These read the view that was set above.
        self._yielding.switch()
        self._watch_vips()
        self._probes.prune()
        self.networks.switch()

    def switched(self) -> None:
        """Finish a configuration change, after the reconciler has added or re-created systems."""
        if self.provider.ready:
            self._enable_systems()
            self._reminders.start(self._host.systems)

    @property
    def anchors(self) -> dict[str, str]:
        """The anchor address of each system with `shared_lease`."""
        return self._host.lifetimes.anchors

    def extend(self, until: float) -> Deferred[None]:
        """Make kernel leases last until the given time; exclusive systems stay bound by grants."""
        lifetimes = self._host.lifetimes
        lifetimes.until = until
        points = [point for point in self._managed.by_point if lifetimes.interval(point[0])]
        return self._host.maintainer.renew(points)

    def resume(self, anchors: Mapping[str, str], muted: MutedVips | None = None) -> None:
        """Keep the previous run's muting, and its anchors: changing one would interrupt VIPs."""
        self._left_muted = muted
        self.anchors.update({name: anchors[name] for name in self.anchors.keys() & anchors.keys()})

    def remembering(self) -> RememberingObjects:
        """Return the parts whose state survives a restart; they resume after `start`."""
        return {
            "conflicts": self._conflicts,
            "yielding": self._yielding,
            "lease wait": self._lease_wait,
            "links": self._links,
            "gossip address": self.networks.address,  # first, because the next two depend on it
            "link watch": self.networks.watch,
            "gossip network": self.networks.gossip,
            "interface detection": self._detection,
            "peer probes": self._probes,
            "virtual MAC conflicts": self._mac_conflicts,
            "subnet mismatches": self._subnet_mismatch,
        }

    def stop(self) -> None:
        """Stop all components; addresses stay until their valid lifetimes end, if they have any."""
        self._timers.stop()
        self._host.stop()
        self._repair.stop()
        self._restoration.stop()
        self._order.stop()
        self._announcer.stop()
        self.gate.stop()
        self._virtual_macs.stop()
        self._mac_conflicts.stop()
        self._unmanaged.stop()
        self._routes.stop()
        self._links.stop()
        self.networks.stop()
        self._shared_lease.stop()
        self._lease_wait.stop()
        self._conflicts.stop()
        self._yielding.stop()
        self._duplicates.stop()
        self._probes.stop()
        self._reminders.stop()
        self._kernel.stop()  # last, because the routes use it while they stop

    def defects(self) -> Defects:
        """Return the data points that are missing, contested, unanswered or unmanaged."""
        held = self._managed.by_point
        return Defects(
            missing=frozenset(
                point for point, managed_point in held.items() if managed_point.missing
            ),
            contested=frozenset(point for point in self._conflicts.duplicates if point in held),
            unanswered=frozenset(self._probes.unanswered),
            stray=self._unmanaged.points,
            unreachable=frozenset(link.point for link in self.silent_links()),
        )

    def on_conflicts(self, observer: Callable[[], None]) -> None:
        """Call `observer` whenever address conflicts are reported."""
        self._conflicts.on_duplicates(lambda _: observer())

    def blocked(self) -> list[Point]:
        """Return the data points that must not be acquired while another host answers for them."""
        conflicts = self._conflicts
        return [(name, datum) for name, datum in conflicts.answered if conflicts.concerns(name)]

    def without_route(self, systems: Mapping[str, System]) -> set[str]:
        """Return the systems of a future configuration for whose VIPs no route would exist."""
        return self._links.without_route(systems)

    def status(self, system: str, datum: str) -> dict[str, Any] | None:
        """Return a data point's address status, or None if it is neither held nor in conflict."""
        point = (system, datum)
        now = self._clock.seconds()
        held = self._managed.by_point.get(point)
        conflict = self._conflicts.answered.get(point)
        if held is None and conflict is None:
            return None
        ends = None if held is None else held.term.ends
        _, responder = conflict or (None, None)
        verified = self._probes.verified.get(point, {})
        return {
            "interface": None if held is None else held.assignment.addresses[0].interface,
            "left": None if ends is None else round(ends - now, 1),
            "missing": [] if held is None else sorted(address.ip for address in held.missing),
            "conflict": responder,
            "verified": {address.ip: round(now - when, 1) for address, when in verified.items()},
            "unanswered": sorted(address.ip for address in self._probes.unanswered.get(point, ())),
        }

    def draining_progress(self) -> DrainingProgress:
        """Return the connections that drain on this node, and those that it forwards."""
        return DrainingProgress() if self.draining is None else self.draining.progress()

    def unanswered(self) -> dict[str, list[str]]:
        """Return the VIPs for which peers get no answer, by system."""
        ips_by_system: dict[str, list[str]] = {}
        for (system, _), addresses in sorted(self._probes.unanswered.items()):
            ips_by_system.setdefault(system, []).extend(sorted(address.ip for address in addresses))
        return ips_by_system

    def silent_links(self) -> list[SilentLink]:
        """Return the links without neighbours, and the unwatched ones that have lost held VIPs."""
        return [
            *self.networks.verdicts.silent,
            *unwatched_losses(self._kernel, self._view, self._managed),
        ]

    def announce(self, points: Sequence[ManagedPoint]) -> None:
        """Start announcing data points."""
        self._announcer.announce(points)

    def _announce_on(self, interface: str) -> None:
        self.announce([held for held in self._managed if held.assignment.interface == interface])

    def acquired(self, points: Sequence[Point]) -> None:
        """Start refreshing the virtual MACs of data points, and checking for duplicates."""
        self._virtual_macs.acquired(points)
        self._conflicts.acquired(filter(self._has_one_owner, points))
        self._duplicates.sweep_soon()
        self.networks.watch.acquired()
        self._restoration.held_changed()
        if self._permanent_prefixes:
            self._repeat_narrowed(points)

    def _repeat_narrowed(self, points: Sequence[Point]) -> None:
        """Announce the adopted data points again whose first lease has replaced an address.

        Linux has then dropped what referred to it, such as the source of a route. An adoption runs
        no `on_acquire`, which would put that back, but an announcement does.
        """
        for held in filter(None, map(self._managed.by_point.get, points)):
            found = self._permanent_prefixes.intersection(held.assignment.addresses)
            self._permanent_prefixes -= found
            if found and held.term.ends is not None:
                system, datum = held.point
                self._reconciler.systems[system].announce((datum,))

    def released(self, point: Point) -> None:
        """Stop reporting another host that answers for a data point."""
        self._conflicts.discard_findings(point)
        self._restoration.held_changed()

    def lost(self, points: Sequence[Point]) -> None:
        """Report expired data points; with quorum, the reconciler decides what becomes of them."""
        self._repair.note_expiry(points)
        self._reconciler.lose(points)
        self._restoration.expired(points)

    def vanished(self, point: Point) -> None:
        """Count the loss of an address against this node's eligibility."""
        system, datum = point
        if system in self._host.systems:
            self._reconciler.systems[system].quarantine.lost(datum)

    def detected(self, moved: Sequence[Point]) -> None:
        """Follow the detected interfaces, and acquire the moved data points again there."""
        # First, so that the node is not eligible in between.
        self._detection.update(self._host.detector.problems)
        self._switch_interfaces()
        self.networks.evaluate()
        self._links.evaluate()
        self._unmanaged.evaluate()
        self._routes.evaluate()
        # Their next `alive` removes the address from the old interface, as a stale copy.
        for point in moved:
            self._managed.forget(point)
        if moved:
            self._reconciler.lose(moved)

    def _connect_kernel(self) -> None:
        opened = self._kernel.start().addCallbacks(
            lambda _: self._kernel_connected(), self._kernel_refused
        )
        opened.addErrback(
            lambda failure: _log.failure("addresses: unexpected error during startup", failure)
        )

    def _kernel_connected(self) -> None:
        if self._timers.stopped:
            return
        self._conflicts.ready = True
        self._enable_systems()
        if self._left_muted is not None:
            self.gate.resume(self._left_muted)
        self._set_alarm(AlarmCode.KERNEL_UNAVAILABLE, None)
        self._host.renewals.start()
        self._reminders.start(self._host.systems)
        self._permanent_prefixes = {
            address
            for address, assigned in self._kernel.addresses().items()
            if is_advertisable(address) and assigned.until is None
            if address.ip in self._view.current.vips
        }
        self._restoration.start()
        self.provider.open()  # last, so that the queued calls find everything else running

    def _kernel_refused(self, failure: Failure) -> None:
        if self._timers.stopped:
            return
        reason = failure.getErrorMessage()
        if self._host.systems:
            self._reconciler.eligibility.add(ExclusionCause.KERNEL, tuple(self._host.systems))
        self._set_alarm(AlarmCode.KERNEL_UNAVAILABLE, f"this node cannot manage VIPs: {reason}")
        self.provider.open(refusal=f"address: {reason}")
        self._timers.start(RETRY, self._connect_kernel)

    def _enable_systems(self) -> None:
        """Enable the systems and run the initial checks, once the kernel is available."""
        dry_run = AddressDryRun(self._kernel, self._wanted.configured)
        for name in self._host.systems:
            self._reconciler.eligibility.remove(ExclusionCause.KERNEL, name)
            self._reconciler.systems[name].quarantine.set_dry_run(partial(dry_run.run, name))
        self._host.detector.evaluate()  # calls `detected`, which evaluates the links and routes
        self.gate.evaluate()
        self._shared_lease.watch(self._host.systems)
        isolated(self._enable_draining)()  # VIPs must move even if this fails

    def _enable_draining(self) -> None:
        if self.draining is not None or self._create_draining is None:
            return
        if any(system.drains_connections for system in self._host.systems.values()):
            self.draining = self._create_draining(self._view)
            self.provider.draining = self.draining
            self.draining.start()

    def _watch_vips(self) -> None:
        """Listen for neighbours that announce or ask for the VIPs, or for the node's address."""
        view = self._view.current
        needs_own = any(map(uses_virtual_mac, view.systems.values()))
        ips = view.vips | {view.config.me.ip} if needs_own else view.vips
        self._kernel.overhear(ips, self._overheard)
        _ = view.cluster_vips  # built now, because peers ask for probes right after a failover

    def _overheard(self, interface: str, ip: str, claimed: bool) -> None:
        self._duplicates.heard(interface, ip, claimed)  # passes it on to the gate
        self.networks.overheard(interface, ip, claimed)

    def _switch_interfaces(self) -> None:
        """Give the systems, with their detected interfaces, to the components that need those."""
        systems = self._host.detector.systems
        self._view.set_detected(systems)
        self._kernel.expect_vips(self._view.detected.listings.keys())  # builds that index too
        self._routes.switch(systems)
        self._links.switch(systems)

    def _serves(self, address: Address) -> bool:
        """Return whether peers may probe an address: this node has quorum, and alone has it."""
        # A second host's reply to a peer would draw traffic to that host.
        held = self._managed.owner(address)
        if held is None or held.point in self._conflicts.answered:
            return False
        return self._reconciler.readiness.check_quorum() and not self._disputed(address)

    def _peer_may_hold(self, address: Address) -> bool:
        """Return whether a peer claims a held address, or may have it beyond a partition."""
        if all(self._roster.state(member.id) is State.ALIVE for member in self._roster):
            return self._disputed(address)
        return not self._serves(address)

    def _disputed(self, address: Address) -> bool:
        """Return whether a peer also claims to serve a held address that must have one owner."""
        held = self._managed.owner(address)
        if held is None or not self._has_one_owner(held.point):
            return False
        claims = self._reconciler.cluster_view.claims(*held.point)
        return any(phase in SERVING for phase in claims.values())

    def _has_one_owner(self, point: Point) -> bool:
        system, _ = point
        return system in self._view.current.single_owner


class _IsolatedLog(NamedTuple):
    """A `ConditionLog` whose errors do not reach the components."""

    warn: Callable[[EventKind, str], None]
    note: Callable[[EventKind, str], None]
