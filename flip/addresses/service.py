"""Wires together the components of one node's "address" provider."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.addresses import findings
from flip.addresses.announcer import Announcer
from flip.addresses.cluster_parts import ClusterParts
from flip.addresses.conflicts import ConflictDetector
from flip.addresses.detection import DetectionReport, InterfaceDetector
from flip.addresses.dry_run import AddressDryRun
from flip.addresses.duplicates import DuplicateWatch
from flip.addresses.gate import AnnouncementGate
from flip.addresses.guard import KernelGuard
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.lifetimes import Lifetimes
from flip.addresses.links import LinkMonitor
from flip.addresses.maintainer import AddressMaintainer
from flip.addresses.managed import ManagedAddresses
from flip.addresses.ordering import OrderRepair
from flip.addresses.peer_probes import PeerProbes
from flip.addresses.provider import AddressProvider
from flip.addresses.reminders import Reminders
from flip.addresses.renewals import RenewalScheduler
from flip.addresses.repair import Repair
from flip.addresses.routes import Routes
from flip.addresses.shared_lease import SharedLeaseCheck
from flip.addresses.unmanaged import UnmanagedAddressCheck
from flip.addresses.virtual_macs import VirtualMacRefresh
from flip.alarms import AlarmCode, ReportAlarm
from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.guard.interface import Point
from flip.kernel.interface import Address, Kernel
from flip.log import Logger
from flip.membership.datagram import GossipProtocol
from flip.membership.roster import Roster
from flip.observers import isolated
from flip.process.memories import Parts
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import MutedVips
from flip.wire.eligibility import ExclusionCause
from flip.wire.impairments import Defects

RETRY = 5.0  # seconds between attempts to reach the kernel

_log = Logger()


class AddressService:
    """Manages the VIPs of this node's systems that use the "address" provider.

    :param systems: this node's systems that use the provider, by name.
    :param recorded: the data points that the previous run held, according to the journal.
    :param together: returns a context in which the journal writes of many results become one.
    :param note: records an event for operators, given its kind and message.
    :param ended: records the end of such a condition, with the same arguments.
    :param trouble: raises and clears alarms.
    :param configs: the JSON configs of the data points in `recorded`.
    :ivar guard: the guard for the exclusive systems.
    :ivar gate: holds back announcements, and mutes VIPs, while this node has no quorum.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        recorded: Collection[Point],
        *,
        rng: random.Random,
        together: Callable[[], AbstractContextManager[None]],
        note: Callable[[str, str], None],
        ended: Callable[[str, str], None],
        trouble: ReportAlarm,
        configs: Iterable[str] = (),
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._systems = systems
        self._trouble = trouble
        self._again: IDelayedCall | None = None
        self._stopped = False
        self._left_muted: MutedVips | None = None
        self._note = note = isolated(note)
        self._ended = isolated(ended)
        self._cluster: ClusterParts | None = None
        self._managed = ManagedAddresses()
        self._detector = InterfaceDetector(clock, kernel, systems, self._managed, self._detected)
        self._lifetimes = Lifetimes(systems, rng)
        self.gate = AnnouncementGate(clock, kernel, rng, self._has_quorum)
        self._announcer = Announcer(
            clock,
            self.gate,
            systems,
            lambda address: self._managed.lasts(address, clock.seconds()),
            self._disputed,
        )
        self._virtual_macs = VirtualMacRefresh(clock, self.gate, self._managed, self._disputed)
        self.provider = AddressProvider(
            clock,
            kernel,
            self._managed,
            self._lifetimes,
            self._announcer,
            recorded,
            together=together,
            taken=self._taken,
            config_of=self._detector.config_of,
        )
        self._maintainer = AddressMaintainer(
            clock,
            kernel,
            self._managed,
            self._lifetimes,
            restored=self._announcer.tell,
            lost=self._lost,
            trouble=lambda text: self._set_alarm(AlarmCode.ADDRESS_NOT_RENEWED, text),
            refused=self._vanished,
        )
        self._renewals = RenewalScheduler(
            clock, systems, self._managed, self._lifetimes, self._maintainer
        )
        self._order = OrderRepair(clock, kernel, self._managed, self._maintainer)
        self._repair = Repair(
            clock,
            kernel,
            self._managed,
            self._maintainer,
            restored=self._announcer.tell,
            note=note,
            vanished=self._vanished,
        )
        self._unmanaged = UnmanagedAddressCheck(
            clock,
            kernel,
            systems,
            self._managed,
            lambda text: self._set_alarm(AlarmCode.ADDRESS_UNMANAGED, text),
        )
        self._routes = Routes(
            clock,
            kernel,
            systems,
            configs,
            note=note,
            trouble=lambda text: self._set_alarm(AlarmCode.ROUTE_FAILED, text),
        )
        self._shared_lease = SharedLeaseCheck(clock, kernel, self._lifetimes, trouble)
        self.guard = KernelGuard(self.provider, self._lifetimes, self._renewals)
        self._reminders = Reminders(clock, self._announcer, self._managed, systems)

    def start(
        self,
        config: Config,
        reconciler: Reconciler,
        roster: Roster,
        peers: GossipProtocol | None = None,
    ) -> None:
        """Connect to the kernel; provider calls are queued until that succeeds or fails.

        :param reconciler: notified of systems whose interface is down, of data points that expired
            during a stall, and of data points that must not be acquired yet.
        :param peers: carries the peer probes.
        """
        links = LinkMonitor(
            self._clock,
            self._kernel,
            self._systems,
            reconciler.eligibility,
            reconciler.retry_if_here,
            note=self._note,
            ended=self._ended,
            alarm=self._trouble,
        )
        lease_wait = LeaseWait(
            config,
            self._clock,
            roster,
            self._systems,
            lambda name: reconciler.systems[name].mark_all(),
        )
        configured = partial(self._configured, reconciler)
        probes = PeerProbes(
            self._clock, self._kernel, roster, self._managed, configured, self._serves
        )
        probes.switch(config, self._systems)
        if peers is not None:
            probes.start(peers)
        duplicates: DuplicateWatch = DuplicateWatch(
            self._clock,
            self._kernel,
            config,
            self._systems,
            self._managed,
            lambda: conflicts,
            self._trouble,
            self.gate.heard,
            swept=probes.sweep,
            expected=probes.expects,
        )
        conflicts = ConflictDetector(
            self._clock,
            self.gate,
            roster,
            self._systems,
            inherited=lambda name, member: reconciler.systems[name].placement.inherited(member),
            pending=lambda name, datum: reconciler.systems[name].pending(datum),
            configured=configured,
            mark=lambda name, datum: reconciler.systems[name].mark((datum,)),
            note=self._note,
            ended=self._ended,
            held=self._managed.__contains__,
            remind=lambda point: self._announcer.remind(self._managed[point].assignment.addresses),
            reclaim=lambda point: self._announcer.tell([self._managed[point]]),
            duplicated=duplicates.report,
        )
        report = DetectionReport(reconciler.eligibility, reconciler.retry_if_here, self._trouble)
        self._cluster = ClusterParts(
            reconciler, links, lease_wait, conflicts, duplicates, report, probes
        )
        self.provider.cohosts = reconciler.cluster_view.cohosts.configs
        self._unmanaged.served_by_cohost = reconciler.cluster_view.cohosts.serve
        roster.subscribe(lease_wait.learn)
        roster.subscribe(conflicts.learn)
        reconciler.cluster_view.add_obstacle(lease_wait.obstacle, lease_wait.concerns)
        reconciler.cluster_view.add_obstacle(conflicts.obstacle, conflicts.concerns)
        self.gate.switch(config, self._systems)
        reconciler.readiness.on_quorum(self.gate.look)
        self._kernel.observe(self.gate)
        self._kernel.supervise_order(self._order.schedule)
        self._kernel.observe(self._repair)
        self._kernel.observe(self._detector)
        self._kernel.observe(links)
        self._kernel.observe(self._unmanaged)
        self._open()

    def switch(self, config: Config, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; held addresses stay until the reconciler releases them.

        Call `switched` once the reconciler has applied the configuration too.

        :param systems: this node's systems by name, including removed ones that still hold
            resources.
        """
        self._systems = systems
        self._lifetimes.switch(systems)
        self._announcer.switch(systems)
        self.gate.switch(config, systems)
        self._renewals.switch(systems)
        self._detector.switch(systems)
        self._switch_interfaces()
        if self._cluster is not None:
            self._cluster.switch(config, systems)
        self._reminders.switch(systems)

    def switched(self) -> None:
        """Finish a configuration change, after the reconciler has added or re-created systems."""
        if self.provider.ready:
            self._begin(self._systems)
            self._reminders.start()

    @property
    def anchors(self) -> dict[str, str]:
        """The anchor address of each system with `shared_lease`."""
        return self._lifetimes.anchors

    def extend(self, until: float) -> Deferred[None]:
        """Make the kernel leases of non-exclusive systems last until the given time."""
        lifetimes = self._lifetimes
        lifetimes.until = until
        points = [point for point in self._managed.by_point if lifetimes.pause(point[0])]
        return self._maintainer.renew(points)

    def resume(self, anchors: Mapping[str, str], muted: MutedVips | None = None) -> None:
        """Keep the previous run's muting, and its anchors: changing one would interrupt VIPs."""
        self._left_muted = muted
        self.anchors.update({name: anchors[name] for name in self.anchors.keys() & anchors.keys()})

    def remembering(self) -> Parts:
        """Return the parts whose state survives a restart; they resume after `start`."""
        return {} if self._cluster is None else self._cluster.remembering()

    def stop(self) -> None:
        """Stop all components; addresses stay until their valid lifetimes end, if they have any."""
        self._stopped = True
        if self._again is not None and self._again.active():
            self._again.cancel()
        self.provider.stop()
        self._detector.stop()
        self._renewals.stop()
        self._maintainer.stop()
        self._repair.stop()
        self._order.stop()
        self._announcer.stop()
        self.gate.stop()
        self._virtual_macs.stop()
        self._unmanaged.stop()
        self._routes.stop()
        self._shared_lease.stop()
        if self._cluster is not None:
            self._cluster.stop()
        self._reminders.stop()
        self._kernel.stop()

    def defects(self) -> Defects:
        """Return the data points that are missing, contested, unanswered or unmanaged."""
        return findings.defects(self._managed, self._cluster)._replace(stray=self._unmanaged.points)

    def status(self, system: str, datum: str) -> dict[str, Any] | None:
        """Return a data point's address status, or None if it is neither held nor in conflict."""
        return findings.status((system, datum), self._managed, self._cluster, self._clock.seconds())

    def unanswered(self) -> dict[str, list[str]]:
        """Return the VIPs for which peers get no answer, by system."""
        return findings.unanswered(self._cluster)

    def _open(self) -> None:
        opened = self._kernel.start().addCallbacks(lambda _: self._opened(), self._refused)
        opened.addErrback(
            lambda failure: _log.failure("addresses: unexpected error during startup", failure)
        )

    def _opened(self) -> None:
        if self._stopped:
            return
        if self._cluster is not None:
            self._cluster.conflicts.ready = True
        self._begin(self._systems)
        if self._left_muted is not None:
            self.gate.resume(self._left_muted)
        self._set_alarm(AlarmCode.KERNEL_UNAVAILABLE, None)
        self._renewals.start()
        self._reminders.start()
        self.provider.open()

    def _begin(self, systems: Iterable[str]) -> None:
        """Enable systems and run the initial checks, once the kernel is available."""
        if self._cluster is not None:
            reconciler = self._cluster.reconciler
            dry_run = AddressDryRun(self._kernel, partial(self._configured, reconciler))
            for name in systems:
                reconciler.eligibility.remove(ExclusionCause.KERNEL, name)
                reconciler.systems[name].quarantine.set_dry_run(partial(dry_run.run, name))
        self._detector.look()
        self.gate.look()
        self._shared_lease.watch(self._systems)

    def _configured(
        self, reconciler: Reconciler, name: str, datum: str
    ) -> tuple[tuple[str, ...], str]:
        return self._detector.completed((name, datum), *reconciler.systems[name].configured(datum))

    def _switch_interfaces(self) -> None:
        """Give the systems, with their detected interfaces, to the components that need those."""
        systems = self._detector.systems
        self._unmanaged.switch(systems)
        self._routes.switch(systems)
        if self._cluster is not None:
            self._cluster.links.switch(systems)

    def _detected(self, moved: Sequence[Point]) -> None:
        if self._cluster is not None:  # first, so that the node is not eligible in between
            self._cluster.detection.update(self._detector.problems)
        self._switch_interfaces()
        if self._cluster is not None:
            self._cluster.links.look()
        self._unmanaged.look()
        self._routes.look()
        for point in moved:
            self._managed.forget(point)
        if moved:
            self._lost(moved)  # so that they are acquired again, on the new interface

    def _refused(self, failure: Failure) -> None:
        if self._stopped:
            return
        reason = failure.getErrorMessage()
        if self._cluster is not None and self._systems:
            self._cluster.reconciler.eligibility.add(ExclusionCause.KERNEL, tuple(self._systems))
        self._set_alarm(AlarmCode.KERNEL_UNAVAILABLE, f"this node cannot manage VIPs: {reason}")
        self.provider.open(f"address: {reason}")
        self._again = self._clock.callLater(RETRY, self._open)

    def _lost(self, points: Sequence[Point]) -> None:
        if self._cluster is not None:
            self._cluster.reconciler.lose(points)

    def _taken(self, points: Sequence[Point]) -> None:
        self._virtual_macs.taken(points)
        if self._cluster is not None:
            self._cluster.conflicts.taken(point for point in points if self._has_one_owner(point))
            self._cluster.duplicates.sweep_soon()

    def _has_quorum(self) -> bool:
        return self._cluster is not None and self._cluster.reconciler.readiness.check_quorum()

    def _serves(self, address: Address) -> bool:
        # A second host's reply to a peer would draw traffic to that host.
        kept, cluster = self._managed.owner(address), self._cluster
        if kept is None or cluster is None or kept.point in cluster.conflicts.answered:
            return False
        return self._has_quorum() and not self._disputed(address)

    def _disputed(self, address: Address) -> bool:
        kept, cluster = self._managed.owner(address), self._cluster
        if kept is None or cluster is None or not self._has_one_owner(kept.point):
            return False
        return cluster.reconciler.cluster_view.rivals(*kept.point).served

    def _has_one_owner(self, point: Point) -> bool:
        system = self._systems.get(point[0])
        return system is not None and TOPOLOGIES[system.type].single_owner

    def _vanished(self, point: Point) -> None:
        if self._cluster is not None and point[0] in self._systems:
            self._cluster.reconciler.systems[point[0]].quarantine.lost(point[1])

    def _set_alarm(self, code: AlarmCode, trouble: str | None) -> None:
        self._trouble(code, trouble and f"addresses: {trouble}")
