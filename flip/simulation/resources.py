"""The resources that are really active on one machine, whatever its node believes.

A `Point` is a pair of a system's name and a data point's ID. Its members are the resources that it
groups; a plain data point is its own only member.

A data point's service is its systemd units, or its hooks if it also has VIPs. Such hooks are
simulated as one unit with the data point's name. Hooks alone activate a plain resource.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.base.points import Point
from flip.kernel.interface import Address
from flip.process.programs.call import HookCall
from flip.simulation.clock import Clock
from flip.simulation.environment import ConfiguredMachine, Environment
from flip.simulation.placement import Placement, units_of
from flip.simulation.services import Services, SimulatedUnit, UnitState
from flip.simulation.stack import Stack


class ActiveResources[M: ConfiguredMachine]:
    """The data points that a machine serves, as its hooks, its kernel and its units have left them.

    Three collections describe what is active here, and only `serve`, `cease` and a change of a unit
    update them. A data point is in `addressed` exactly while it has an entry in `_members` that is
    not empty. It is in `served` exactly while it is in `addressed` or a unit runs for it.

    :param current_hooks: the machine's running hooks, by data point.
    :ivar served: the data points that are at least partly active.
    :ivar addressed: those with an address in the kernel, or, for plain hooks, from the start of
        `alive` to the end of `down`.
    :ivar lingering: those that are released, but whose addresses stay while a cloud switches; since
        when, by the machine's clock.
    """

    def __init__(
        self,
        machine: M,
        world: Environment[M],
        clock: Clock,
        stack: Stack,
        placement: Placement,
        services: Services,
        current_hooks: Mapping[Point, HookCall],
    ) -> None:
        self.served: set[Point] = set()
        self.addressed: set[Point] = set()
        self.lingering: dict[Point, float] = {}
        self._members: dict[Point, set[str]] = {}  # the active members of each data point
        self._machine = machine
        self._world = world
        self._clock = clock
        self._stack = stack
        self._placement = placement
        self._services = services
        self._current_hooks = current_hooks

    def serve(self, point: Point, member: str | None = None) -> None:
        """Mark a data point, or one of its members, as served, as an `alive` hook does."""
        _, datum = point
        self._members.setdefault(point, set()).add(datum if member is None else member)
        if point not in self.addressed:
            self.addressed.add(point)
            self._addressed_changed(point)

    def cease(self, point: Point, member: str | None = None) -> None:
        """Mark a data point, or one of its members, as no longer served, as after `down`."""
        members = self._members.get(point, set())
        if member is None:
            members.clear()
        else:
            members.discard(member)
        if point in self.addressed and not members:
            self.addressed.discard(point)
            self._addressed_changed(point)

    def release_failed(self, point: Point) -> None:
        """Mark a lingering data point as served again, because its release has not ended."""
        if point in self.lingering:
            del self.lingering[point]
            self.serve(point)

    def _addressed_changed(self, point: Point) -> None:
        self._update_served(point)
        for addressed_changed in self._world.observers.addressed_changed:
            addressed_changed(self._machine, point, point in self.addressed)

    def unit_changed(
        self, unit: SimulatedUnit, before: Point | None, call: HookCall | None
    ) -> None:
        """Handle a change of a unit, which ran for the data point `before` until now."""
        self._world.note(
            f"{self._machine.id}: {unit.name} is {'hung' if unit.hung else unit.state.value}"
        )
        for point in filter(None, (before, unit.point)):
            self._update_served(point)
        for unit_changed in self._world.observers.unit_changed:
            unit_changed(self._machine, unit, unit.point or before, call)

    def _update_served(self, point: Point) -> None:
        serves = point in self.addressed or bool(self._services.of(point))
        if serves != (point in self.served):
            if serves:
                self.served.add(point)
            else:
                self.served.discard(point)
            for served_changed in self._world.observers.served_changed:
                served_changed(self._machine, point, serves)

    def _units(self, point: Point) -> list[SimulatedUnit]:
        system_name, datum = point
        system = self._machine.config.systems.get(system_name)
        return [self._services[name] for name in units_of(system, datum)] if system else []

    def service_works(self, point: Point) -> bool:
        """Return whether all configured units of a data point work."""
        return all(unit.works for unit in self._units(point))

    def service_is_whole(self, point: Point) -> bool:
        """Return `service_works`, apart from failures that flip is not configured to notice."""
        system_name, _ = point
        system = self._machine.config.systems.get(system_name)
        if system is None or system.verify or system.verify_check:
            return self.service_works(point)
        # Without `verify`, flip cannot see that a unit hangs, so only the states count.
        states = {unit.state for unit in self._units(point)}
        if system.units:
            return states <= {UnitState.ACTIVE}
        return states <= {UnitState.ACTIVE, UnitState.FAILED}  # flip cannot see this crash either

    def is_service(self, call: HookCall) -> bool:
        """Return whether a call is for a service, rather than for VIPs or plain resources."""
        if call.hook.provided:  # the address provider's own call
            return False
        if call.hook.units:
            return True
        point = call.system, call.datum
        if call.event == "down":
            return self._stops_service(point)
        return bool(self._units(point))

    def _stops_service(self, point: Point) -> bool:
        """Return whether a user's `down` hook stops a service.

        The hook may belong to an earlier configuration, so what is active here decides first.
        """
        is_plain_resource = point in self.addressed and self._placement.gone(point)
        if is_plain_resource:  # a hook has activated it, and it has no address
            return False
        _, datum = point
        return datum in self._services.units or bool(self._units(point))

    def whole(self, point: Point) -> bool:
        """Return whether all members of a data point are active and reachable on this machine."""
        if self._services.units and not self.service_is_whole(point):
            return False
        if self._placement.addresses_of(point):
            return self._placement.whole(point)
        system_name, datum = point
        system = self._machine.config.systems.get(system_name)
        if system is None or datum not in system.points or system.units:
            return True  # no member can be missing
        return self._members.get(point, set()).issuperset(system.points[datum].members)

    def has(self, point: Point, member: str) -> bool:
        """Return whether a hook has activated this member of a data point on this machine."""
        return member in self._members.get(point, ())

    def take_away(self, point: Point) -> None:
        """Remove a data point's resources without flip's involvement, as an operator might."""
        for address in self._placement.addresses_of(point):
            self._stack.remove(address)
        if not self._placement.addresses_of(point):
            self._services.crash(self._services.of(point))
        self.cease(point)

    def announce(self, address: Address) -> None:
        """Announce an address to the neighbours, which always receive the announcement."""
        point = self._placement.point_of(address)
        if point is not None:
            for announced in self._world.observers.announced:
                announced(self._machine, point)

    def assigned(self, address: Address) -> None:
        """Mark an added address's data point as served, even if the link is down."""
        point = self._placement.point_of(address)
        if point is None:
            return
        if self._is_releasing_in_cloud(point):
            self.lingering[point] = self._clock.seconds()
            self.cease(point)
            return
        if point in self.lingering:  # it is acquired again, perhaps under a different name
            self._placement.vacate(address)
            if self._placement.point_of(address) == point or self._placement.gone(point):
                self._end_lingering(point)
        self.serve(self._placement.point_of(address) or point)

    def _is_releasing_in_cloud(self, point: Point) -> bool:
        call = self._current_hooks.get(point)
        is_releasing = call is not None and call.event == "down" and bool(call.hook.provided)
        return is_releasing and self.is_in_cloud(point)

    def is_in_cloud(self, point: Point) -> bool:
        """Return whether a data point's system has the setting `cloud` on this machine."""
        system = self._machine.config.systems.get(point[0])
        return system is not None and system.cloud is not None

    def ips_of(self, point: Point) -> list[str]:
        """Return the IP addresses of a data point."""
        return [address.ip for address in self._placement.addresses_of(point)]

    def is_routed(self, point: Point) -> bool:
        """Return whether a data point's cloud, if it has one, routes all of it to this machine."""
        in_cloud = self.is_in_cloud(point)
        return not in_cloud or self._world.cloud.routes_all(self.ips_of(point), self._machine.id)

    def _end_lingering(self, point: Point) -> None:
        if self.lingering.pop(point, None) is not None:
            for lingered in self._world.observers.lingered:
                lingered(self._machine, point)

    def vanished(self, address: Address) -> None:
        """Mark a data point as no longer served once its last address is gone."""
        point = self._placement.vacate(address)
        if point is not None and self._placement.gone(point):
            self._end_lingering(point)
            self.cease(point)

    def lapsing(self, address: Address) -> None:
        """Tell observers that the kernel is about to remove an address whose lifetime has ended."""
        if (point := self._placement.point_of(address)) is not None:
            for lapsed in self._world.observers.lapsed:
                lapsed(self._machine, point)
