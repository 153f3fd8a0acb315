"""Watches the host's links, routes and kernel settings for what would keep VIPs from answering.

`LinkMonitor` makes this node ineligible for a system while one of its interfaces is unusable, or
while a setting or a missing route keeps its VIPs from working. A lesser problem is a warning, which
only raises an alarm. `SharedLeaseCheck` watches the settings that `shared_lease` depends on.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping
from contextlib import suppress

from twisted.internet.interfaces import IReactorTime

from flip.addresses.diagnosis.host_needs import HostNeeds
from flip.addresses.diagnosis.host_subnets import HostSubnets
from flip.addresses.diagnosis.reply_routes import ReplyRoutes, RouteNeed, route_needs
from flip.addresses.neighbours.conflicts import ConditionLog
from flip.addresses.vips.lifetimes import Lifetimes
from flip.addresses.vips.managed import assignment
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.membership.repeat import repeating
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import System
from flip.errors import HookFailed
from flip.kernel.interface import (
    Address,
    Assigned,
    InterfaceVips,
    Kernel,
    Link,
    Macvlan,
    link_problem,
)
from flip.process.memories import Memory
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.local.acquisitions import as_json

INTERVAL = 2.0  # seconds; Linux sends no notification when these settings change


class SharedLeaseCheck:
    """Raises an alarm while `shared_lease` has no effect, and suspends it if it silences VIPs."""

    def __init__(
        self, clock: IReactorTime, kernel: Kernel, lifetimes: Lifetimes, alarm: ReportAlarm
    ) -> None:
        self._kernel = kernel
        self._lifetimes = lifetimes
        self._alarm = alarm
        self._interfaces: dict[str, frozenset[str]] = {}
        self._vips: dict[str, list[InterfaceVips]] = {}
        self._loop = repeating(clock, self._check, "checking shared leases")

    def watch(self, systems: Mapping[str, System]) -> None:
        """Check these systems from now on."""
        self.stop()
        sharing = self._lifetimes.anchors
        for name in self._interfaces.keys() - sharing.keys():
            self._alarm(AlarmCode.LEASE_NOT_SHARED, None, name)
        self._interfaces = {name: interfaces(systems[name], version=4) for name in sharing}
        self._vips = {name: vips_by_interface(systems[name]) for name in sharing}
        self._lifetimes.unshared &= sharing.keys()
        if sharing:
            self._loop.start(INTERVAL)

    def stop(self) -> None:
        """Stop polling."""
        self._loop.stop()

    def _check(self) -> None:
        for name, anchor in self._lifetimes.anchors.items():
            present = sorted(self._kernel.links().keys() & self._interfaces.get(name, ()))
            obstacles = (self._kernel.anchor_obstacle(interface, anchor) for interface in present)
            reason = self._update_suspension(name) or _first(obstacles)
            message = None
            if reason:
                message = (
                    f"{name}: shared_lease is not in effect because {reason}; each address is"
                    " renewed separately"
                )
            self._alarm(AlarmCode.LEASE_NOT_SHARED, message, name)

    def _update_suspension(self, name: str) -> str | None:
        """Keep a system from using its anchor if a VIP would not answer then, and return why."""
        obstacles = map(self._kernel.sharing_obstacle, self._vips.get(name, ()))
        reason = _first(obstacles)
        if reason is None:
            self._lifetimes.unshared.discard(name)
        else:
            self._lifetimes.unshared.add(name)
        return reason


class LinksMemory(Memory, frozen=True):
    """The interfaces that have a problem.

    It is the state of `LinkMonitor` that survives a graceful restart.

    :ivar causes: the system, interface and message of each exclusion.
    :ivar problems: the interface, problem and beginning of each that was reported.
    :ivar obstacles: the system and message of each exclusion for a host setting.
    :ivar lost: each interface that was up before it went down, and when it did.
    :ivar subnets: see `HostSubnets.known`.
    """

    causes: tuple[tuple[str, str, str], ...] = ()
    problems: tuple[tuple[str, str, float], ...] = ()
    obstacles: tuple[tuple[str, str], ...] = ()
    lost: tuple[tuple[str, float], ...] = ()
    subnets: tuple[str, ...] = ()


class _HostSettings:
    """The part of `LinkMonitor` that finds what is wrong with the host's settings and routes.

    The arguments are those of `LinkMonitor`.

    :ivar exclusion_reasons: the message of each system from which an obstacle excludes this node.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        eligibility: Eligibility,
        recovered: Callable[[str], None],
        *,
        events: ConditionLog,
        alarm: ReportAlarm,
        subnets: HostSubnets | None,
        owns: Callable[[Address], bool],
    ) -> None:
        self._kernel = kernel
        self._systems = systems
        self._eligibility = eligibility
        self._recovered = recovered
        self._events = events
        self._alarm = alarm
        self._subnets = subnets
        self._reply_routes = ReplyRoutes(clock, kernel, subnets.known if subnets else (), owns)
        self.exclusion_reasons: dict[str, str] = {}
        self._warnings: dict[str, str] = {}  # the warning of each system that has an alarm
        # Two caches, which `check` fills and `switch` invalidates.
        self._vips: dict[str, list[InterfaceVips]] = {}
        self._needs: HostNeeds | None = None

    def switch(self, systems: Mapping[str, System]) -> None:
        """Forget the systems that were removed; the next `check` examines the others."""
        self._vips = {  # keep the cached VIPs of the unchanged systems
            name: vips
            for name, vips in self._vips.items()
            if systems.get(name) == self._systems[name]
        }
        self._systems = systems
        self._needs = None
        for system in self.exclusion_reasons.keys() - systems.keys():
            self.update_exclusion(system, None)
        for system in self._warnings.keys() - systems.keys():
            self._update_warning(system, None)

    def without_route(self, systems: Mapping[str, System]) -> set[str]:
        """Return the systems of a future configuration for whose VIPs no route would exist."""
        provided = {name: system for name, system in systems.items() if system.provider}
        vips = {name: self._vips_of(system) for name, system in provided.items()}
        needs = route_needs(provided, vips)
        with self._kernel.cached_settings():
            return {name for name in needs if self._reply_routes.would_exclude(needs[name])}

    def _vips_of(self, system: System) -> list[InterfaceVips]:
        """Return `vips_by_interface` of a future system, from the cache if it is unchanged."""
        name = system.name
        is_cached = name in self._vips and self._systems[name] == system
        return self._vips[name] if is_cached else vips_by_interface(system)

    def check(self) -> None:
        """Update each system's exclusion and warning from the host's settings and routes."""
        needs = self.current_needs()
        if self._subnets is not None:
            self._subnets.update(needs)
        may_recover = {*self.exclusion_reasons, *self._warnings, *self._reply_routes.waiting()}
        with self._kernel.cached_settings(), self._eligibility.batch():
            for name in sorted(needs.doubtful(self._kernel) | may_recover):
                if name in self._systems:
                    self._judge(name, needs.routes[name])

    def current_needs(self) -> HostNeeds:
        """Return what the VIPs of the active configuration need from the host."""
        if self._needs is None:
            for name, system in self._systems.items():
                if name not in self._vips:
                    self._vips[name] = vips_by_interface(system)
            self._needs = HostNeeds(self._systems, self._vips)
        return self._needs

    def _judge(self, name: str, needs: list[RouteNeed]) -> None:
        """Update the exclusion and the warning of one system."""
        system = self._systems[name]
        no_route = self._reply_routes.exclusion_reason(
            system, needs, excluded=name in self.exclusion_reasons
        )
        obstacles = map(self._kernel.setting_obstacle, self._vips[name])
        self.update_exclusion(name, _first(obstacles) or no_route)
        warnings = map(self._kernel.setting_warning, self._vips[name])
        route_warning = self._reply_routes.warning(system, needs)
        self._update_warning(name, _first(warnings) or route_warning)

    def _update_warning(self, system: str, warning: str | None) -> None:
        """Raise a system's alarm for a warning, or clear it for None."""
        if warning != self._warnings.pop(system, None):
            self._alarm(
                AlarmCode.HOST_SETTING, f"{system}: {warning}" if warning else warning, system
            )
        if warning is not None:
            self._warnings[system] = warning

    def update_exclusion(self, system: str, obstacle: str | None) -> None:
        """Exclude this node from a system because of an obstacle, or end that for None."""
        if obstacle == self.exclusion_reasons.get(system):
            return
        if obstacle is not None:
            self.exclusion_reasons[system] = obstacle
            report = self._events.note if self._systems[system].disabled else self._events.warn
            report("link", f"{system}: {obstacle}")
            self._eligibility.add(ExclusionCause.SETTING, (system,), message=obstacle)
        else:
            del self.exclusion_reasons[system]
            self._eligibility.remove(ExclusionCause.SETTING, system)
            if system in self._systems:
                self._events.note(
                    "link", f"{system}: the host's settings and routes suit its VIPs again"
                )
                self._recovered(system)


class LinkMonitor:
    """A `flip.kernel.interface.AddressObserver` that derives eligibility from links and settings.

    A link that goes down counts after the longest `fall_after` of the system's checks of that link,
    or they could not ride out a flap. It counts as up at once; the checks impose `rise_after`.

    The first `evaluate` starts the monitor, and another must follow each `switch`. After a graceful
    restart, `resume` is called once. That is before the first `evaluate`, unless the kernel has
    delivered its snapshot at once.

    :param systems: the systems that use this provider, by name.
    :param recovered: called with a system whose interface has recovered, so that failures during
        the outage no longer count.
    :param alarm: raises and clears the alarms about a bridge or bond port, and a host setting.
    :param subnets: without it, a missing route never makes this node ineligible.
    :param owns: returns whether this node has acquired a VIP, even if the kernel lacks it now.
    :param checked: called after each poll of the host's settings, with the systems from which this
        monitor excludes the node.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        eligibility: Eligibility,
        recovered: Callable[[str], None],
        *,
        events: ConditionLog,
        alarm: ReportAlarm,
        subnets: HostSubnets | None = None,
        owns: Callable[[Address], bool] = lambda address: False,
        checked: Callable[[HostNeeds, Container[str]], None] = lambda needs, excluded: None,
    ) -> None:
        self._checked = checked
        self._alarm = alarm
        self._systems = systems
        self._clock = clock
        self._kernel = kernel
        self._users = _users(systems)
        self._eligibility = eligibility
        self._recovered = recovered
        self._events = events
        self._subnets = subnets
        self._settings = _HostSettings(
            clock,
            kernel,
            systems,
            eligibility,
            recovered,
            events=events,
            alarm=alarm,
            subnets=subnets,
            owns=owns,
        )
        self._timers = Timers(clock)
        self._evaluated = False  # `evaluate` has run
        self._resumed_first = False  # `resume` ran before the first `evaluate`
        # By interface. A problem is logged at once, but may cause an exclusion only after a delay.
        self._links: dict[str, Link] = {}  # as of the last notification
        self._lost_at: dict[str, float] = {}  # when a link that was up went down; starts the delay
        self._logged_problems: dict[str, tuple[str, float]] = {}  # the message, and since when
        self._ports: set[str] = set()  # the bridge and bond ports that have an alarm
        # By system and interface: the message of each exclusion that is in force.
        self._exclusions: dict[tuple[str, str], str] = {}

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration, and end the exclusions and alarms that it makes obsolete.

        New systems and interfaces are not examined here: the caller must call `evaluate` later.
        """
        if systems is self._systems:
            return
        disabled = [name for name, system in self._systems.items() if system.disabled]
        self._users = _users(systems)
        self._systems = systems
        self._settings.switch(systems)
        for name in list(self._ports):
            self._report_port(name)
        for system, name in list(self._exclusions):
            if system not in self._users.get(name, ()):
                self._update_eligibility((system, name), None)
        for system in disabled:
            if system in systems and not systems[system].disabled:
                self._warn_of_exclusions(system)

    def _warn_of_exclusions(self, system: str) -> None:
        """Report the problems that drew no warning while a system was disabled."""
        problems = [problem for (name, _), problem in self._exclusions.items() if name == system]
        for problem in filter(None, [*problems, self._settings.exclusion_reasons.get(system)]):
            self._events.warn("link", f"{system}: {problem}")

    def memory(self) -> LinksMemory:
        """Return the current state."""
        return LinksMemory(
            causes=tuple((*key, cause) for key, cause in self._exclusions.items()),
            problems=tuple((name, *problem) for name, problem in self._logged_problems.items()),
            obstacles=tuple(self._settings.exclusion_reasons.items()),
            lost=tuple(self._lost_at.items()),
            subnets=tuple(sorted(map(str, self._subnets.known))) if self._subnets else (),
        )

    def resume(self, memory: LinksMemory) -> None:
        """Restore the exclusions until the first `evaluate`, or peers would see this node recover.

        If `evaluate` has already run, its results stand, and only the subnets are restored.
        """
        if self._subnets is not None:
            self._subnets.restore(memory.subnets)
        if self._evaluated:
            self._settings.check()  # again, now that these subnets are known
            return
        self._resumed_first = True
        self._lost_at = dict(memory.lost)
        self._logged_problems = {name: (problem, since) for name, problem, since in memory.problems}
        for system, name, cause in memory.causes:
            if system in self._systems:  # a detected interface is not known yet
                self._update_eligibility((system, name), cause)
        for system, obstacle in memory.obstacles:
            if system in self._systems:
                self._settings.update_exclusion(system, obstacle)

    def stop(self) -> None:
        """Cancel the pending delays."""
        self._timers.stop()
        if self._subnets is not None:
            self._subnets.stop()

    def evaluate(self) -> None:
        """Evaluate all interfaces from the initial snapshot and the changes reported since.

        The kernel's current state is not used: after a brief link flap observers get no
        notification, so a link seen as down here would never be reported as up again.
        """
        if not self._evaluated:
            self._links = dict(self._kernel.links())
            self._evaluated = True
            self._kernel.watch_settings(self._poll)
            if self._subnets is not None:
                self._subnets.start(self._settings.check)
            self._lost_at = self._restore_lost() if self._resumed_first else {}
        self._settings.check()
        for name in sorted(self._users):
            self._evaluate_link(name)

    def _poll(self) -> None:
        self._settings.check()
        excluded = {
            system for system, _ in self._exclusions
        } | self._settings.exclusion_reasons.keys()
        self._checked(self._settings.current_needs(), excluded)

    def _restore_lost(self) -> dict[str, float]:
        """Return since when each link is down, from the restored memory and the first snapshot.

        A link that the previous run reported, but never saw up, is left out: it gets no delay.
        """
        lost_at = {}
        for name, link in self._links.items():
            if link.up:
                continue
            if name in self._lost_at:
                lost_at[name] = self._lost_at[name]
            elif name not in self._logged_problems:  # presumably it was up until the restart
                lost_at[name] = self._clock.seconds()
        return lost_at

    def without_route(self, systems: Mapping[str, System]) -> set[str]:
        """Return the systems of a future configuration for whose VIPs no route would exist."""
        return self._settings.without_route(systems)

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Ignore the new address; only links matter here."""

    def vanished(self, address: Address) -> None:
        """Ignore the removed address; only links matter here."""

    def link_changed(self, name: str, link: Link | None) -> None:
        """Update eligibility after an interface was added, removed, came up or went down."""
        before = self._links.pop(name, None)
        if link is not None:
            self._links[name] = link
        if link is None or link.up:
            self._lost_at.pop(name, None)
        elif before is not None and before.up:
            self._lost_at[name] = self._clock.seconds()
        if name in self._users:
            self._settings.check()  # first, so that the node is not eligible in between
        self._evaluate_link(name)

    def _evaluate_link(self, name: str) -> None:
        """Report the state of an interface, and apply it to the systems that use it."""
        if name in self._users:
            self._report_link(name, link_problem(name, self._links.get(name)))
        self._report_port(name)
        with self._eligibility.batch():
            for system in self._users.get(name, ()):
                self._apply_link_state(system, name)

    def _apply_link_state(self, system: str, name: str) -> None:
        """Update a system's eligibility for the state of an interface, once that counts."""
        self._timers.cancel(self._apply_link_state, system, name)
        if system not in self._users.get(name, ()):
            return
        link = self._links.get(name)
        cause = link_problem(name, link)
        if link is not None and is_unwatched(self._systems[system], name):
            cause = None
        elif name in self._lost_at and (system, name) not in self._exclusions:  # it may be a flap
            counts_at = self._lost_at[name] + self._systems[system].fall_after(name)
            left = counts_at - self._clock.seconds()
            if left > 0:
                self._timers.start(left, self._apply_link_state, system, name)
                cause = None
        self._update_eligibility((system, name), cause or self._port_cause(system, link))

    def _port_cause(self, system: str, link: Link | None) -> str | None:
        """Return why a bridge or bond port cannot serve IPv6 VIPs; its master answers ARP."""
        if link and link.port and link.name in interfaces(self._systems[system], version=6):
            return f"{link.name} is a {link.port} port"
        return None

    def _report_port(self, name: str) -> None:
        link = self._links.get(name)
        if link and link.port and name in self._users:
            self._ports.add(name)
            message = (
                f"{name} is a {link.port} port: IPv6 addresses on it do not answer, and IPv4"
                " addresses only with arp_ignore 0"
            )
            self._alarm(AlarmCode.INTERFACE_IS_PORT, message, detail=name)
        elif name in self._ports:
            self._ports.remove(name)
            self._alarm(AlarmCode.INTERFACE_IS_PORT, None, detail=name)

    def _report_link(self, name: str, problem: str | None) -> None:
        """Record link failures and recoveries, because even a brief flap can cause a failover."""
        before, since = self._logged_problems.get(name, (None, self._clock.seconds()))
        if problem is None:
            if before is not None:
                del self._logged_problems[name]
                seconds = self._clock.seconds() - since
                self._events.note("link", f"link up again: {name}, after {seconds:.1f} s")
        elif problem != before:
            self._logged_problems[name] = problem, since
            is_needed = any(not self._systems[user].disabled for user in self._users[name])
            report = self._events.warn if is_needed else self._events.note
            report("link", problem)

    def _update_eligibility(self, key: tuple[str, str], problem: str | None) -> None:
        """Exclude this node from a system for an interface's problem, or end that for None."""
        system, interface = key
        before = self._exclusions.pop(key, None)
        if problem is not None:
            self._exclusions[key] = problem
            if problem != before:
                self._eligibility.add(ExclusionCause.LINK, (system,), interface, message=problem)
        elif before is not None:
            self._eligibility.remove(ExclusionCause.LINK, system, interface)
            self._recovered(system)


def _first(problems: Iterable[str | None]) -> str | None:
    """Return the first problem that is present, or None."""
    return next(filter(None, problems), None)


def _users(systems: Mapping[str, System]) -> dict[str, dict[str, None]]:
    """Return the names of the systems that use each interface, in order."""
    users: dict[str, dict[str, None]] = {}
    for name, system in systems.items():
        for interface in interfaces(system):
            users.setdefault(interface, {})[name] = None
    return users


def interfaces(system: System, version: int | None = None) -> frozenset[str]:
    """Return the interfaces of a system's addresses, optionally of one IP version only."""
    if version is None and not system.special and "interface" in system.config:
        return frozenset([system.config["interface"]])

    def selected(members: Iterable[str]) -> bool:
        versions = (6 if ":" in member else 4 for member in members)
        return any(version in (None, member_version) for member_version in versions)

    # Only the data points in `special` have their own members or config.
    configs = [point.config for point in system.special.values() if selected(point.members)]
    plain = (datum for datum in system.data if datum not in system.special)
    if not system.data or selected(plain):
        configs.append(system.config)
    return frozenset(config["interface"] for config in configs if "interface" in config)


def is_unwatched(system: System, interface: str) -> bool:
    """Return whether a system stays on a node while the link of this interface is down."""
    return interface in system.config.get("unwatched_links", ())


def vips_by_interface(system: System) -> list[InterfaceVips]:
    """Return a system's VIPs by interface and macvlan, except those whose interface is unknown."""
    plain = tuple(datum for datum in system.data if datum not in system.special)
    groups = [(point.members, point.config) for point in system.special.values()]
    by_place: dict[tuple[str, Macvlan | None], list[Address]] = {}
    for members, config in ((plain, system.config), *groups):
        with suppress(HookFailed):  # the acquisition reports it
            if members and "interface" in config:
                parsed = assignment(members, as_json(config))
                by_place.setdefault((parsed.interface, parsed.macvlan), []).extend(parsed.addresses)
    return [InterfaceVips(*place, addresses) for place, addresses in by_place.items()]
