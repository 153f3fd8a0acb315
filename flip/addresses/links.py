"""Makes this node ineligible for systems whose interface is down, missing, or a port."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from twisted.internet.interfaces import IReactorTime

from flip.alarms import AlarmCode, ReportAlarm
from flip.config import System
from flip.kernel.interface import Address, Assigned, Kernel, Link, link_problem
from flip.process.memories import Memory
from flip.reconciler.eligibility import Eligibility
from flip.wire.eligibility import ExclusionCause


class LinksMemory(Memory, frozen=True):
    """The interfaces that have a problem.

    :ivar causes: the system, interface and message of each exclusion.
    :ivar problems: the interface, problem and beginning of each that was reported.
    """

    causes: tuple[tuple[str, str, str], ...] = ()
    problems: tuple[tuple[str, str, float], ...] = ()


class LinkMonitor:
    """A `flip.kernel.interface.AddressObserver` that derives eligibility from link state.

    :param systems: the systems that use this provider, by name.
    :param recovered: called with a system whose interface has recovered, so that failures during
        the outage no longer count.
    :param note: records an interface problem for operators, given the event kind and message.
    :param ended: records the end of such a problem, with the same arguments.
    :param alarm: raises and clears the alarm about a bridge or bond port.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        eligibility: Eligibility,
        recovered: Callable[[str], None],
        *,
        note: Callable[[str, str], None],
        ended: Callable[[str, str], None],
        alarm: ReportAlarm = lambda code, message, subject="": None,
    ) -> None:
        self._alarm = alarm
        self._systems = systems
        self._ports: set[str] = set()  # interfaces with an alarm
        self._clock = clock
        self._kernel = kernel
        self._interfaces = {name: interfaces(system) for name, system in systems.items()}
        self._eligibility = eligibility
        self._recovered = recovered
        self._note = note
        self._ended = ended
        self._known: dict[str, Link] = {}
        self._initialized = False
        self._causes: dict[tuple[str, str], str] = {}  # by system and interface
        self._problems: dict[str, tuple[str, float]] = {}  # problem and its start, by interface

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        self._interfaces = {name: interfaces(system) for name, system in systems.items()}
        self._systems = systems
        for name in list(self._ports):
            self._report_port(name)
        for system, name in list(self._causes):
            if name not in self._interfaces.get(system, ()):
                self._update_eligibility((system, name), None)

    def memory(self) -> LinksMemory:
        """Return the current state."""
        return LinksMemory(
            tuple((*key, cause) for key, cause in self._causes.items()),
            tuple((name, *problem) for name, problem in self._problems.items()),
        )

    def resume(self, memory: LinksMemory) -> None:
        """Stay ineligible until the first `look`, or peers would see this node recover."""
        if self._initialized:
            return
        self._problems = {name: (problem, since) for name, problem, since in memory.problems}
        for system, name, cause in memory.causes:
            if system in self._systems:  # a detected interface is not known yet
                self._update_eligibility((system, name), cause)

    def look(self) -> None:
        """Evaluate all interfaces from the initial snapshot and the changes reported since.

        The kernel's current state is not used: after a brief link flap observers get no
        notification, so a link seen as down here would never be reported as up again.
        """
        if not self._initialized:
            self._known, self._initialized = dict(self._kernel.links()), True
        for name in sorted({one for some in self._interfaces.values() for one in some}):
            self.link_changed(name, self._known.get(name))

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Ignore the new address; only links matter here."""

    def vanished(self, address: Address) -> None:
        """Ignore the removed address; only links matter here."""

    def link_changed(self, name: str, link: Link | None) -> None:
        """Update eligibility after an interface was added, removed, came up or went down."""
        if link is None:
            self._known.pop(name, None)
        else:
            self._known[name] = link
        cause = link_problem(name, link)
        if self._is_used(name):
            self._report_link(name, cause)
        self._report_port(name)
        for system, names in self._interfaces.items():
            if name in names:
                self._update_eligibility((system, name), cause or self._port_cause(system, link))

    def _is_used(self, name: str) -> bool:
        return any(name in names for names in self._interfaces.values())

    def _port_cause(self, system: str, link: Link | None) -> str | None:
        """Return why a port cannot serve a system. For IPv4, the master device answers ARP."""
        if link and link.port and link.name in interfaces(self._systems[system], version=6):
            return f"{link.name} is a {link.port} port"
        return None

    def _report_port(self, name: str) -> None:
        link = self._known.get(name)
        if link and link.port and self._is_used(name):
            self._ports.add(name)
            message = (
                f"{name} is a {link.port} port: IPv6 addresses on it do not answer, and IPv4"
                " addresses only with arp_ignore 0"
            )
            self._alarm(AlarmCode.INTERFACE_IS_PORT, message, name)
        elif name in self._ports:
            self._ports.remove(name)
            self._alarm(AlarmCode.INTERFACE_IS_PORT, None, name)

    def _report_link(self, name: str, problem: str | None) -> None:
        """Record link failures and recoveries, because even a brief flap can cause a failover."""
        before, since = self._problems.get(name, (None, self._clock.seconds()))
        if problem is None:
            if before is not None:
                del self._problems[name]
                seconds = self._clock.seconds() - since
                self._ended("link", f"link up again: {name}, after {seconds:.1f} s")
        elif problem != before:
            self._problems[name] = problem, since
            self._note("link", problem)

    def _update_eligibility(self, key: tuple[str, str], problem: str | None) -> None:
        system, interface = key
        before = self._causes.pop(key, None)
        if problem is not None:
            self._causes[key] = problem
            if problem != before:
                self._eligibility.add(ExclusionCause.LINK, (system,), interface, message=problem)
        elif before is not None:
            self._eligibility.remove(ExclusionCause.LINK, system, interface)
            self._recovered(system)


def interfaces(system: System, version: int | None = None) -> frozenset[str]:
    """Return the interfaces of a system's addresses, optionally of one IP version only."""

    def selected(members: Iterable[str]) -> bool:
        return any(version in (None, 6 if ":" in one else 4) for one in members)

    configs = [point.config for point in system.special.values() if selected(point.members)]
    if not system.data or selected(one for one in system.data if one not in system.special):
        configs.append(system.config)
    return frozenset(config["interface"] for config in configs if "interface" in config)
