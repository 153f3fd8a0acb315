"""The provider "address" of one node, on one page: its parts, and the kernel that they ask."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, NamedTuple

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall
from twisted.python.failure import Failure

from flip.addresses.announcer import Announcer
from flip.addresses.conflicts import ConflictDetector
from flip.addresses.dry_run import AddressDryRun
from flip.addresses.guard import KernelGuard
from flip.addresses.lease_wait import LeaseWait
from flip.addresses.lifetimes import Lifetimes
from flip.addresses.links import LinkMonitor
from flip.addresses.maintainer import AddressMaintainer
from flip.addresses.managed import ManagedAddresses
from flip.addresses.ordering import OrderRepair
from flip.addresses.provider import AddressProvider
from flip.addresses.renewals import RenewalScheduler
from flip.addresses.repair import Repair
from flip.addresses.routes import Routes
from flip.addresses.shared_lease import SharedLeaseCheck
from flip.addresses.unmanaged import UnmanagedAddressCheck
from flip.alarms import AlarmCode, ReportAlarm
from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.guard.interface import Point
from flip.kernel.interface import Address, Kernel
from flip.log import Logger
from flip.membership.repeat import repeating
from flip.membership.roster import Roster
from flip.reconciler.reconciler import Reconciler

RETRY = 5.0  # seconds between attempts to reach the kernel
UNREACHED = "its addresses cannot be put"  # the cause of being unfit without a kernel

_log = Logger()


class _Outside(NamedTuple):
    """What goes by more than the kernel: the plan, and what is known of others."""

    reconciler: Reconciler
    links: LinkMonitor
    orphans: LeaseWait
    conflicts: ConflictDetector


class AddressService:
    """Keeps the addresses of this node's systems with the provider "address".

    :param systems: by name, those of this server.
    :param recorded: the data points that an earlier life of this node held, by its journal.
    :param together: a context for many results at once: what they write becomes one write.
    :param note: called with what an operator may ask about: a kind, and a sentence.
    :param ended: called, in the same way, when something of that is over.
    :param trouble: raises and clears alarms.
    :param configs: of what that life held, as JSON.
    :ivar guard: of the exclusive ones among the systems.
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
        self._note = note
        self._ended = ended
        self._outside: _Outside | None = None
        self._keeping = ManagedAddresses()
        self._lifetimes = Lifetimes(systems, rng)
        self._announcer = Announcer(
            clock,
            kernel,
            systems,
            lambda address: self._keeping.lasts(address, clock.seconds()),
            self._disputed,
        )
        self.provider = AddressProvider(
            clock,
            kernel,
            self._keeping,
            self._lifetimes,
            self._announcer,
            recorded,
            together=together,
            taken=self._taken,
        )
        self._maintainer = AddressMaintainer(
            clock,
            kernel,
            self._keeping,
            self._lifetimes,
            restored=self._announcer.tell,
            lost=self._lost,
            trouble=lambda text: self._tell(AlarmCode.ADDRESS_NOT_RENEWED, text),
            refused=self._vanished,
        )
        self._renewals = RenewalScheduler(
            clock, systems, self._keeping, self._lifetimes, self._maintainer
        )
        self._order = OrderRepair(clock, kernel, self._keeping, self._maintainer)
        self._repair = Repair(
            clock,
            kernel,
            self._keeping,
            self._maintainer,
            restored=self._announcer.tell,
            note=note,
            vanished=self._vanished,
        )
        self._strangers = UnmanagedAddressCheck(
            clock,
            kernel,
            systems,
            self._keeping,
            lambda text: self._tell(AlarmCode.ADDRESS_UNMANAGED, text),
        )
        self._routes = Routes(
            clock,
            kernel,
            systems,
            configs,
            note=note,
            trouble=lambda text: self._tell(AlarmCode.ROUTE_FAILED, text),
        )
        self._sharing = SharedLeaseCheck(clock, kernel, self._lifetimes, trouble)
        self.guard = KernelGuard(self.provider, self._lifetimes, self._renewals)
        self._repeats = self._repeating(systems)

    def start(self, config: Config, reconciler: Reconciler, roster: Roster) -> None:
        """Ask the kernel; until it has answered, calls wait.

        :param reconciler: told for which systems an interface is down, what this node may not hold
            any more since it stood still, and what must not be taken yet.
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
        orphans = LeaseWait(
            config,
            self._clock,
            roster,
            self._systems,
            lambda name: reconciler.systems[name].mark_all(),
        )
        conflicts = ConflictDetector(
            self._clock,
            self._kernel,
            roster,
            self._systems,
            inherited=lambda name, member: reconciler.systems[name].division.inherited(member),
            pending=lambda name, datum: reconciler.systems[name].pending(datum),
            configured=lambda name, datum: reconciler.systems[name].configured(datum),
            mark=lambda name, datum: reconciler.systems[name].mark((datum,)),
            note=self._note,
            ended=self._ended,
            held=self._keeping.__contains__,
            remind=lambda point: self._announcer.remind(self._keeping[point].assignment.addresses),
        )
        self._outside = _Outside(reconciler, links, orphans, conflicts)
        roster.subscribe(orphans.learn)
        roster.subscribe(conflicts.learn)
        reconciler.cluster_view.hinder(orphans.obstacle, orphans.concerns)
        reconciler.cluster_view.hinder(conflicts.obstacle, conflicts.concerns)
        self._kernel.supervise_order(self._order.schedule)
        self._kernel.observe(self._repair)
        self._kernel.observe(links)
        self._kernel.observe(self._strangers)
        self._open()

    def switch(self, config: Config, systems: Mapping[str, System]) -> None:
        """Go by another configuration; what is here stays until the keeper says otherwise.

        When the keeper goes by it, too, `switched` has to follow.

        :param systems: by name, those of this server now, and those of which something is left.
        """
        self._systems = systems
        self._lifetimes.switch(systems)
        self._announcer.switch(systems)
        self._renewals.switch(systems)
        self._strangers.switch(systems)
        self._routes.switch(systems)
        if self._outside is not None:
            self._outside.links.switch(systems)
            self._outside.orphans.switch(config, systems)
            self._outside.conflicts.switch(systems)
        for _, loop in self._repeats:
            if loop.running:
                loop.stop()
        self._repeats = self._repeating(systems)

    def switched(self) -> None:
        """The keeper has them all now; some it has begun anew."""
        if self.provider.ready:
            self._begin(self._systems)
            self._remind()

    def stop(self) -> None:
        """Do nothing more; addresses stay until the kernel ends them, if it does."""
        self._stopped = True
        if self._again is not None and self._again.active():
            self._again.cancel()
        self.provider.stop()
        self._renewals.stop()
        self._maintainer.stop()
        self._repair.stop()
        self._order.stop()
        self._announcer.stop()
        self._strangers.stop()
        self._routes.stop()
        self._sharing.stop()
        if self._outside is not None:
            self._outside.orphans.stop()
            self._outside.conflicts.stop()
        for _, loop in self._repeats:
            if loop.running:
                loop.stop()
        self._kernel.stop()

    def status(self, system: str, datum: str) -> dict[str, Any] | None:
        """What status tells of one data point; None where there is nothing to tell."""
        point = system, datum
        kept = self._keeping.by_point.get(point)
        outside = self._outside
        found = None if outside is None else outside.conflicts.answered.get(point)
        if kept is None and found is None:
            return None
        ends = None if kept is None else kept.term.ends
        return {
            "interface": None if kept is None else kept.assignment.interface,
            "left": None if ends is None else round(ends - self._clock.seconds(), 1),
            "missing": [] if kept is None else sorted(address.ip for address in kept.missing),
            "conflict": None if found is None else found[1],
        }

    def _open(self) -> None:
        opened = self._kernel.start().addCallbacks(lambda _: self._opened(), self._refused)
        opened.addErrback(lambda failure: _log.failure("addresses: no start", failure))

    def _opened(self) -> None:
        if self._stopped:
            return
        if self._outside is not None:
            self._outside.conflicts.ready = True
        self._begin(self._systems)
        self._tell(AlarmCode.KERNEL_UNAVAILABLE, None)
        self._renewals.start()
        self._remind()
        self.provider.open()

    def _begin(self, systems: Iterable[str]) -> None:
        """The kernel can be asked, for these too."""
        if self._outside is not None:
            reconciler = self._outside.reconciler
            trial = AddressDryRun(
                self._kernel, lambda name, datum: reconciler.systems[name].configured(datum)
            )
            for name in systems:
                reconciler.eligibility.admit(UNREACHED, name)
                reconciler.systems[name].quarantine.try_with(partial(trial.run, name))
            self._outside.links.look()
        self._strangers.look()
        self._routes.look()
        self._sharing.watch(self._systems)

    def _refused(self, failure: Failure) -> None:
        if self._stopped:
            return
        reason = failure.getErrorMessage()
        if self._outside is not None and self._systems:
            self._outside.reconciler.eligibility.exclude(UNREACHED, None, tuple(self._systems))
        self._tell(AlarmCode.KERNEL_UNAVAILABLE, f"this node cannot put any: {reason}")
        self.provider.open(f"address: {reason}")
        self._again = self._clock.callLater(RETRY, self._open)

    def _lost(self, points: Sequence[Point]) -> None:
        if self._outside is not None:
            self._outside.reconciler.lose(points)

    def _taken(self, points: Sequence[Point]) -> None:
        if self._outside is not None:
            self._outside.conflicts.taken(point for point in points if self._has_one_owner(point))

    def _disputed(self, address: Address) -> bool:
        kept, outside = self._keeping.owner(address), self._outside
        if kept is None or outside is None or not self._has_one_owner(kept.point):
            return False
        return outside.reconciler.cluster_view.rivals(*kept.point).served

    def _has_one_owner(self, point: Point) -> bool:
        system = self._systems.get(point[0])
        return system is not None and TOPOLOGIES[system.type].single_owner

    def _vanished(self, point: Point) -> None:
        if self._outside is not None and point[0] in self._systems:
            self._outside.reconciler.systems[point[0]].quarantine.lost(point[1])

    def _tell(self, code: AlarmCode, trouble: str | None) -> None:
        self._trouble(code, trouble and f"addresses: {trouble}")

    def _repeating(self, systems: Mapping[str, System]) -> list[tuple[float, LoopingCall]]:
        """What announces addresses again and again, and the seconds in between."""
        return [
            (system.addressing.repeat, repeating(self._clock, self._reminding(name), "announcing"))
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.repeat
        ]

    def _remind(self) -> None:
        for seconds, loop in self._repeats:
            loop.start(seconds, now=False)

    def _reminding(self, system: str) -> Callable[[], None]:
        return lambda: self._announcer.remind(
            [
                address
                for kept in self._keeping
                if kept.point[0] == system
                for address in kept.assignment.addresses
            ]
        )
