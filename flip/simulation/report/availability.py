"""The record of where each data point was active in a simulated run, and answered its clients.

Three series describe a data point on a machine. With hooks, they are true in these periods:

===========================  ======  =========  ====
period                       served  answering  live
===========================  ======  =========  ====
`alive` is running           yes     no         no
`alive` has succeeded        yes     yes        yes
the service fails its check  yes     no         yes
the daemon has been killed   yes     yes        no
`down` is running            yes     no         no
a cloud routes it elsewhere  yes     no         no
it lingers, and is routed    no      yes        no
===========================  ======  =========  ====
"""

from __future__ import annotations

from collections.abc import Container

from flip.base.points import Point
from flip.process.programs.call import HookCall
from flip.simulation.cloud import CloudWatcher
from flip.simulation.health import service_fails
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.placement import provided
from flip.simulation.report.series import Series
from flip.simulation.services import SimulatedUnit
from flip.simulation.world import World


class AvailabilityRecorder(WorldObserver, CloudWatcher):
    """An observer that records these series; times are on the world's clock.

    :param restarts: the time and machine of each exit that is part of a graceful restart.
    :ivar served: by machine and data point, true from the start of `alive` to the end of `down`.
    :ivar live: like `served`, but true only while the resource is certainly active: from the
        success of `alive` until `down` starts or the process exits other than for a graceful
        restart, except while a link is down.
    :ivar answering: like `live`, but as a client sees it, so the process need not still run.
    :ivar failing: true while `answering` is false only because the service fails.
    :ivar asked: by single-owner data point, the machine that receives its traffic: the last one to
        announce it or to complete `alive`.
    """

    def __init__(self, world: World, restarts: Container[tuple[float, str]]) -> None:
        self.served: dict[tuple[str, Point], Series[bool]] = {}
        self.live: dict[tuple[str, Point], Series[bool]] = {}
        self.answering: dict[tuple[str, Point], Series[bool]] = {}
        self.failing: dict[tuple[str, Point], Series[bool]] = {}
        self.asked: dict[Point, Series[str | None]] = {}
        self._world = world
        self._restarts = restarts
        # The input of `live`: the machines and data points whose `alive` has succeeded, until
        # `down` starts or the process exits other than for a graceful restart.
        self._confirmed_live: set[tuple[str, Point]] = set()
        # The input of `answering`: the same, but an entry survives any exit of the process.
        self._activated: set[tuple[str, Point]] = set()
        self._offered: set[tuple[str, Point]] = set()  # either `answering` or `failing`
        self._services_stale = False  # a fault or a change in this step may affect `failing`
        self._by_hooks: set[str] = set()  # the systems without the address provider
        self._follow_providers()
        world.observe(self)
        world.cloud.watchers.append(self)

    def owners(self, point: Point, at: float) -> list[str]:
        """Return the machines that served a data point at time `at`."""
        return [
            id
            for (id, served_point), series in self.served.items()
            if served_point == point and series.at(at)
        ]

    def _follow_providers(self) -> None:
        for name, system in self._world.base.systems.items():
            _set_membership(self._by_hooks, name, not provided(system))

    def reconfigured(self, machine: Machine) -> None:
        self._follow_providers()
        self._services_stale = True
        for point in sorted(machine.resources.served):
            if (
                machine.resources.is_in_cloud(point) or self._world.cloud.routes
            ):  # it may be new, or gone
                self._update_live(machine, point)

    def fault(self, text: str, began: bool) -> None:
        self._services_stale = True

    def process_changed(self, machine: Machine) -> None:
        """End `live` on a machine whose process has exited, until the next one confirms it."""
        exits_for_restart = (self._world.now, machine.id) in self._restarts
        if machine.node is not None or exits_for_restart:
            return
        for id, point in list(self._confirmed_live):
            if id == machine.id:
                self._set_confirmed_live(machine, point, confirmed_live=False)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        point = call.system, call.datum
        if call.event == "down":
            self._activated.discard((machine.id, point))
            self._set_confirmed_live(machine, point, confirmed_live=False)

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        point = call.system, call.datum
        # Where a hook starts a service beside the address provider, the provider's own `alive`
        # follows its success, and only that second call makes the data point live.
        beside_provider = call.system not in self._by_hooks and not call.hook.provided
        vips_follow = beside_provider and good
        if call.event == "alive" and not vips_follow:
            _set_membership(self._activated, (machine.id, point), good)
            self._set_confirmed_live(machine, point, good and machine.node is not None)
            if good and call.system in self._by_hooks:
                self.announced(machine, point)  # a hook is assumed to attract the traffic

    def announced(self, machine: Machine, point: Point) -> None:
        """Direct the data point's traffic to this machine; the latest announcement wins."""
        if machine.resources.is_routed(point):
            self.asked.setdefault(point, Series(None)).set(self._world.now, machine.id)

    def rerouted(self, address: str, before: str | None) -> None:
        for machine in self._world.machines.values():
            for point in sorted(machine.resources.served.union(machine.resources.lingering)):
                if address in machine.resources.ips_of(point):
                    self._update_live(machine, point)

    def lingered(self, machine: Machine, point: Point) -> None:
        self._update_live(machine, point)

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        self._record_flag(self.served, machine, point, serves)
        system, _ = point
        if not serves and system in self._by_hooks:
            self._activated.discard((machine.id, point))
        self._update_live(machine, point)

    def addressed_changed(self, machine: Machine, point: Point, has: bool) -> None:
        self._update_live(machine, point)

    def unit_changed(
        self, machine: Machine, unit: SimulatedUnit, point: Point | None, call: HookCall | None
    ) -> None:
        if point is not None:
            self._update_live(machine, point)

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        for point in sorted(machine.resources.served):
            self._update_live(machine, point)

    def stepped(self, now: float) -> None:
        if self._services_stale:
            self._services_stale = False
            for id, point in sorted(self._offered):
                self._update_service(self._world.machines[id], point)

    def _set_confirmed_live(self, machine: Machine, point: Point, confirmed_live: bool) -> None:
        _set_membership(self._confirmed_live, (machine.id, point), confirmed_live)
        self._update_live(machine, point)

    def _update_live(self, machine: Machine, point: Point) -> None:
        """Record whether a data point is now `live` and `answering` on a machine."""
        key = (machine.id, point)
        system, _ = point
        is_present = point in machine.resources.served or point in machine.resources.lingering
        is_whole = (
            is_present and machine.resources.whole(point) and machine.resources.is_routed(point)
        )
        if is_whole and machine.resources.is_in_cloud(point):
            self.announced(machine, point)
        self._record_flag(self.live, machine, point, is_whole and key in self._confirmed_live)
        # The kernel responds on an address as soon as it is added.
        is_activated = key in self._activated or system not in self._by_hooks
        _set_membership(self._offered, key, is_whole and is_activated)
        self._update_service(machine, point)

    def _update_service(self, machine: Machine, point: Point) -> None:
        """Record whether a data point is now `answering` or `failing` on a machine."""
        is_offered = (machine.id, point) in self._offered
        fails = is_offered and service_fails(machine, point)
        self._record_flag(self.answering, machine, point, is_offered and not fails)
        self._record_flag(self.failing, machine, point, fails)

    def _record_flag(
        self,
        by_machine_and_point: dict[tuple[str, Point], Series[bool]],
        machine: Machine,
        point: Point,
        value: bool,
    ) -> None:
        """Record a value; a series is created only when it first becomes true."""
        key = machine.id, point
        if key in by_machine_and_point or value:
            by_machine_and_point.setdefault(key, Series(False)).set(self._world.now, value)


def _set_membership[T](members: set[T], member: T, included: bool) -> None:
    if included:
        members.add(member)
    else:
        members.discard(member)
