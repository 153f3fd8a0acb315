"""Detects the interface of each VIP whose `config` names none, and follows the host's network.

The configuration and the state database never contain a detected name, so they stay valid on every
host and after the network has changed.

`detect` is the rule: a VIP belongs on the interface that has its subnet or, in a cloud, its route.
`InterfaceDetector` applies it after each change of the network, and `DetectionReport` makes the
node ineligible for a system in which it fails.

An interface that is not known has one of three forms. The addresses of a configured route have an
empty name, and its `dev` is `UNDETECTED`. The config of a provider call gets `NOWHERE`.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.managed import ManagedAddresses, placed
from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import System, values
from flip.config.sections.address_settings import UNDETECTED
from flip.errors import HookFailed, InterfaceUndetected
from flip.kernel.interface import Address, Assigned, Kernel, Link, link_problem
from flip.kernel.subnets import Subnets, attaches, subnets_of
from flip.process.memories import Memory
from flip.process.programs.call import HookCall
from flip.reconciler.candidacy.eligibility import Eligibility

GRACE = 2.0  # seconds for which a subnet may be missing, as while DHCP or networkd reconfigures it
RECHECK = 2.0  # seconds between route lookups while the result depends on one that may change
LOGGED = 25  # lines about one detection; a thousand would stall the event loop
NOWHERE = "(no interface)"  # Linux allows no such name

_log = Logger()


class DetectedInterfaces(NamedTuple):
    """The result of detecting the interfaces of one system.

    :ivar interfaces: the detected interface, by data point.
    :ivar problem: why the host cannot serve the whole system, or None.
    """

    interfaces: Mapping[str, str]
    problem: str | None


def without_interface(system: System) -> Iterator[str]:
    """Yield the data points whose interface each host has to detect."""
    if system.provider is None:
        return
    named = {datum for datum, point in system.special.items() if "interface" in point.config}
    # Only `with_interfaces` can give a system an interface that one of its groups lacks.
    candidates = system.special if "interface" in system.config else system.data
    yield from (datum for datum in candidates if datum not in named)


def vips_of(systems: Iterable[System]) -> frozenset[str]:
    """Return all VIPs of the provider's systems, or none if no interface has to be detected."""
    systems = [system for system in systems if system.provider is not None]
    if not any(any(without_interface(system)) for system in systems):
        return frozenset()
    return frozenset(_ip(member) for system in systems for member in _members(system))


def _members(system: System) -> Iterator[str]:
    yield from (datum for datum in system.data if datum not in system.special)
    for point in system.special.values():
        yield from point.members


def routed_vips(systems: Iterable[System]) -> frozenset[str]:
    """Return those among `vips_of` that a cloud routes, and that thus need no subnet."""
    return vips_of(system for system in systems if system.cloud)


def detect(
    system: System, subnets: Subnets, known: Mapping[Point, str] = frozendict()
) -> DetectedInterfaces:
    """Detect the interfaces that a system's configuration omits.

    :param known: earlier results that are still valid.
    """
    interfaces = {}
    problems = []
    for datum in without_interface(system):
        try:
            name = known.get((system.name, datum))
            interfaces[datum] = name or subnets.interface(system.points[datum].members)
        except InterfaceUndetected as error:
            problems.append(error.details)
    if interfaces and not problems:
        problems = [
            f"the route to {entry.words['to']} needs dev, because the VIPs are on several"
            " interfaces"
            for entry in _routes_and_rules(system, interfaces)
            if entry.words.get("dev") == UNDETECTED
        ]
    return DetectedInterfaces(interfaces, few(problems, 1) if problems else None)


def with_interfaces(system: System, interfaces: Mapping[str, str]) -> System:
    """Return a system as if its configuration named these interfaces, by data point."""
    if system.addressing is None or not any(without_interface(system)):
        return system
    special = dict(system.special)
    common = {name: {**system.config, "interface": name} for name in {*interfaces.values()}}
    # If all plain data points share an interface, they stay plain, which is much cheaper to use.
    of_plain = {interfaces.get(datum) for datum in system.data if datum not in system.special}
    shared = of_plain.pop() if len(of_plain) == 1 else None
    for datum, name in interfaces.items():
        if point := system.special.get(datum):
            special[datum] = replace(point, config={**point.config, "interface": name})
        elif shared is None:
            special[datum] = values.Point(datum, (datum,), None, common[name])
    config = system.config if shared is None else common[shared]
    if not system.addressing.routes_and_rules:
        return replace(system, config=config, special=special)
    usable = (
        entry
        for entry in _routes_and_rules(system, interfaces)
        if entry.words.get("dev") != UNDETECTED
    )
    addressing = replace(system.addressing, routes_and_rules=tuple(usable))
    return replace(system, config=config, special=special, addressing=addressing)


def _routes_and_rules(
    system: System, interfaces: Mapping[str, str]
) -> Iterator[values.RouteOrRule]:
    """Yield a system's routes and rules; a route keeps `UNDETECTED` if its device is unclear."""
    if system.addressing is None or not system.addressing.routes_and_rules:
        return
    interface_by_ip = {
        _ip(member): name
        for datum, name in interfaces.items()
        for member in system.points[datum].members
    }
    for entry in system.addressing.routes_and_rules:
        addresses = frozenset(
            (name or interface_by_ip.get(ip, UNDETECTED), ip) for name, ip in entry.addresses
        )
        words = entry.words
        names = {name for name, _ in addresses}
        if words.get("dev") == UNDETECTED and len(names) == 1:
            words = {**words, "dev": names.pop()}
        yield entry._replace(words=words, addresses=addresses)


def _ip(member: str) -> str:
    """Return a member's IP address in canonical form, without a prefix length."""
    return placed(member, NOWHERE, prefix=None).ip if ":" in member else member.partition("/")[0]


class InterfaceDetector:
    """A `flip.kernel.interface.AddressObserver` that keeps the detected interfaces up to date.

    A held data point keeps its interface until it is released, or until its subnet is on a
    different one.

    :param systems: the systems that use this provider, by name.
    :param changed: called after `systems` or `problems` has changed because of the network, with
        the held data points that now belong on a different interface.
    :ivar systems: the systems with the detected interfaces filled in.
    :ivar problems: why this node cannot serve a system, by name.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        managed: ManagedAddresses,
        changed: Callable[[Sequence[Point]], None],
    ) -> None:
        self.systems: Mapping[str, System] = {}
        self.problems: Mapping[str, str] = {}
        self._kernel = kernel
        self._managed = managed
        self._changed = changed
        self._subnets: Subnets | None = None  # None until the kernel is available
        self._detected: dict[Point, str] = {}
        # Detected interfaces that have been up. Their subnets still count without a carrier,
        # because Linux keeps routing through them.
        self._relied_on: set[str] = set()
        # The interfaces that the last configuration change has set in place of detected ones. A
        # data point that is held on a different one has to move.
        self._newly_configured: dict[Point, str] = {}
        self._configured: Mapping[str, System] = {}
        self._timers = Timers(clock)
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; the caller must call `evaluate` afterwards."""
        before = self._configured
        kept = {name for name, system in systems.items() if system is before.get(name)}
        self._newly_configured = {}
        for name in (before.keys() & systems.keys()) - kept:
            if "interface" not in systems[name].config and not systems[name].special:
                continue
            for datum in without_interface(before[name]):
                new_point = systems[name].points.get(datum)
                if new_point and "interface" in new_point.config:
                    self._newly_configured[name, datum] = new_point.config["interface"]
        self._configured = systems
        self._vips = vips_of(systems.values())
        self._routed = routed_vips(systems.values())
        subnets = None if self._subnets is None else self._read_subnets()
        if subnets != self._subnets:
            self._adopt(subnets)
            return
        grouped = {  # a group can get different members under the same name
            (name, datum)
            for configured in (before, systems)
            for name, system in configured.items()
            for datum in system.special
        }
        known = {point: name for point, name in self._detected.items() if point not in grouped}
        self._adopt(subnets, known, kept - self.problems.keys())

    def evaluate(self) -> None:
        """Detect the interfaces now; call only once the kernel is available."""
        subnets = self._read_subnets()
        self._restart_timers(subnets)
        if subnets != self._subnets:
            self._adopt(subnets)
        self._report_change()

    def stop(self) -> None:
        """Cancel the timers."""
        self._timers.stop()

    def config_of(self, call: HookCall) -> str:
        """Return the config of a provider call, with an interface.

        A release needs no detection: the provider removes flip's address from any interface.

        :raises HookFailed: the call is an `alive`, and the interface cannot be detected.
        """
        point = call.system, call.datum
        if not _lacks_interface(call.config):
            return call.config
        name = self._interface(point)
        if call.event == "alive" and self._subnets is not None:
            try:
                name = name or self._subnets.interface(call.members)
            except InterfaceUndetected as error:
                raise HookFailed(f"address: {error.details}") from None
        return _with_interface(call.config, name or NOWHERE)

    def completed(
        self, point: Point, members: tuple[str, ...], config: str
    ) -> tuple[tuple[str, ...], str]:
        """Return a data point's members, and its config with an interface."""
        if _lacks_interface(config):
            config = _with_interface(config, self._interface(point) or NOWHERE)
        return members, config

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Schedule a detection if the address may add a subnet."""
        if attaches(address, assigned, self._vips) or self._breaks_tie(address):
            self._check_soon()

    def vanished(self, address: Address) -> None:
        """Schedule a detection if the address stood for a subnet."""
        if (self._subnets and address in self._subnets.addresses) or self._breaks_tie(address):
            self._check_soon()

    def link_changed(self, name: str, link: Link | None) -> None:
        """Schedule a detection, because the interface may have a new name, MAC address or state."""
        self._check_soon()

    def _breaks_tie(self, address: Address) -> bool:
        """Return whether an address is a VIP while several interfaces share a subnet."""
        return bool(self._subnets and self._subnets.shared) and address.ip in self._vips

    def _interface(self, point: Point) -> str | None:
        """Return the interface on which a data point is held, or else the detected one."""
        held = self._managed.by_point.get(point)
        return self._detected.get(point) if held is None else held.assignment.interface

    def _check_soon(self) -> None:
        if self._vips and self._subnets is not None:
            self._timers.ensure(0, self._check)

    def _check(self) -> None:
        """Detect the interfaces after a network event; a new problem gets `GRACE` to end."""
        subnets = self._read_subnets()
        unchanged = subnets == self._subnets
        if not unchanged and self._has_new_problem(subnets):
            self._timers.ensure(GRACE, self.evaluate)
            return
        self._restart_timers(subnets)
        if not unchanged:
            self._adopt(subnets)
            self._report_change()

    def _read_subnets(self) -> Subnets:
        """Return the subnets that the host has now."""
        if not self._vips:
            return Subnets()
        kernel = self._kernel
        addresses = kernel.addresses()
        links = kernel.links()
        return subnets_of(
            addresses, links, self._vips, kernel.outgoing, self._relied_on, self._routed
        )

    def _restart_timers(self, subnets: Subnets) -> None:
        """End any grace period, and poll if the routes matter; no observer hears of them."""
        self._timers.clear()
        # Linux may route a contested subnet through either interface.
        if subnets.diverted or None in subnets.exits.values():
            self._timers.start(RECHECK, self._check_soon)

    def _report_change(self) -> None:
        """Call `changed` with the held data points that belong on a different interface."""
        wanted = self._detected | self._newly_configured
        self._newly_configured = {}
        held = (point for point in wanted if point in self._managed)
        moved = [point for point in held if wanted[point] != self._interface(point)]
        self._changed(moved)

    def _has_new_problem(self, subnets: Subnets) -> bool:
        unaffected = (
            system for name, system in self._configured.items() if name not in self.problems
        )
        return any(detect(system, subnets).problem for system in unaffected)

    def _adopt(
        self,
        subnets: Subnets | None,
        known: Mapping[Point, str] = frozendict(),
        kept: Container[str] = (),
    ) -> None:
        """Detect the interfaces from these subnets; None means that they are not known yet.

        :param known: see `detect`.
        :param kept: the systems whose whole result is still valid.
        """
        before = self._detected
        self._detected = {point: name for point, name in before.items() if point[0] in kept}
        self._subnets = subnets
        systems = {}
        problems = {}
        for name, system in self._configured.items():
            if name in kept:
                systems[name] = self.systems[name]
                continue
            detected = (
                DetectedInterfaces({}, problem=None)
                if subnets is None
                else detect(system, subnets, known)
            )
            self._detected |= {
                (name, datum): interface for datum, interface in detected.interfaces.items()
            }
            # A held data point keeps its routes and its link monitoring without its subnet.
            is_complete = subnets is not None and detected.problem is None
            current = {} if is_complete else self._current_interfaces(name, system)
            systems[name] = with_interfaces(system, {**current, **detected.interfaces})
            if detected.problem is not None:
                problems[name] = detected.problem
        self.systems = systems
        self.problems = problems
        self._relied_on = {
            name
            for name in set(self._detected.values())
            if name in self._relied_on or not link_problem(name, self._kernel.links().get(name))
        }
        _log_detected(
            {
                key: interface
                for key, interface in self._detected.items()
                if before.get(key) != interface
            }
        )

    def _current_interfaces(self, name: str, system: System) -> dict[str, str]:
        """Return the held or detected interface of a system's data points that name none."""
        interfaces = {}
        for datum in without_interface(system):
            interface = self._interface((name, datum))
            if interface is not None:
                interfaces[datum] = interface
        return interfaces


class DetectionMemory(Memory, frozen=True):
    """Each system whose interface is undetected, with the problem."""

    problems: tuple[tuple[str, str], ...] = ()


class DetectionReport:
    """Raises an alarm, and makes this node ineligible, for systems with an undetected interface.

    :param recovered: called with a system whose problem has ended, so that failures caused by it
        no longer count.
    """

    def __init__(
        self, eligibility: Eligibility, recovered: Callable[[str], None], alarm: ReportAlarm
    ) -> None:
        self._eligibility = eligibility
        self._recovered = recovered
        self._alarm = alarm
        self._problems: Mapping[str, str] | None = None  # before the first detection

    def memory(self) -> DetectionMemory:
        """Return the current state."""
        return DetectionMemory(tuple((self._problems or {}).items()))

    def resume(self, memory: DetectionMemory) -> None:
        """Stay ineligible until the first detection, or peers would see this node recover."""
        if self._problems is None:
            self.update(dict(memory.problems))

    def update(self, problems: Mapping[str, str]) -> None:
        """Report the current problems, by system, and withdraw all others."""
        before = self._problems or {}
        self._problems = problems
        for name, problem in problems.items():
            if problem != before.get(name):
                self._eligibility.add(ExclusionCause.UNDETECTED, (name,), message=problem)
                self._alarm(AlarmCode.INTERFACE_UNDETECTED, f"{name}: {problem}", name)
        for name in before:
            if name not in problems:
                self._eligibility.remove(ExclusionCause.UNDETECTED, name)
                self._alarm(AlarmCode.INTERFACE_UNDETECTED, None, name)
                self._recovered(name)


def _log_detected(interfaces: Mapping[Point, str]) -> None:
    grouped: dict[tuple[str, str], list[str]] = {}
    for (system, datum), name in interfaces.items():
        grouped.setdefault((system, name), []).append(datum)
    for (system, name), data in islice(grouped.items(), LOGGED):
        _log.info(
            "{system}: detected interface {name} for {data}",
            system=system,
            name=name,
            data=few(data),
        )
    if len(grouped) > LOGGED:
        _log.info("detected further interfaces; 'flip status' shows that of each held VIP")


@lru_cache(maxsize=256)
def _lacks_interface(config: str) -> bool:
    with suppress(ValueError):  # `assignment` reports an invalid config
        settings = json.loads(config)
        return isinstance(settings, dict) and "interface" not in settings
    return False


@lru_cache(maxsize=256)
def _with_interface(config: str, name: str) -> str:
    return json.dumps(json.loads(config) | {"interface": name})
