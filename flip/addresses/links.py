"""Makes this node ineligible for systems whose interface is down, missing, or a port."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from flip.alarms import AlarmCode, ReportAlarm
from flip.config import System
from flip.kernel.interface import Address, Assigned, Kernel, Link
from flip.wire.eligibility import UnhealthyReason


class EligibilityReporter(Protocol):
    """Of `flip.reconciler.eligibility.Eligibility` what is needed here."""

    def exclude(
        self,
        cause: str,
        seconds: float | None,
        systems: Iterable[str] = ...,
        *,
        ailment: UnhealthyReason = ...,
    ) -> None:
        """Become ineligible."""

    def admit(self, cause: str | None = None, system: str | None = None) -> None:
        """Take that back."""


class LinkMonitor:
    """An observer of the kernel (`flip.kernel.interface.AddressObserver`).

    :param systems: by name, those with this provider.
    :param recovered: called with a system that an interface is back for: what failed meanwhile
        says nothing any more.
    :param note: called with what is wrong with an interface: a kind, and a sentence.
    :param ended: called, in the same way, when that is over.
    :param alarm: raises and clears the alarm about a bridge or bond port.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        eligibility: EligibilityReporter,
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
        self._looked = False
        self._causes: dict[tuple[str, str], str] = {}  # by system and interface
        self._troubles: dict[str, tuple[str, float]] = {}  # by interface, and since when

    def switch(self, systems: Mapping[str, System]) -> None:
        """Go by another configuration."""
        self._interfaces = {name: interfaces(system) for name, system in systems.items()}
        self._systems = systems
        for name in list(self._ports):
            self._report_port(name)
        for system, name in list(self._causes):
            if name not in self._interfaces.get(system, ()):
                self._judge((system, name), None)

    def look(self) -> None:
        """Judge all interfaces by what was there at first, and what was told since.

        Not by what is there now: of a link that is back a moment later observers are told nothing.
        """
        if not self._looked:
            self._known, self._looked = dict(self._kernel.links()), True
        for name in sorted({one for some in self._interfaces.values() for one in some}):
            self.link_changed(name, self._known.get(name))

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """It says nothing about links."""

    def vanished(self, address: Address) -> None:
        """It says nothing about links."""

    def link_changed(self, name: str, link: Link | None) -> None:
        """An interface appeared, went, came up or went down."""
        if link is None:
            self._known.pop(name, None)
        else:
            self._known[name] = link
        cause = None
        if link is None:
            cause = f"there is no interface {name}"
        elif not link.up:
            cause = f"link down: {name}"
        if self._is_used(name):
            self._tell(name, cause)
        self._report_port(name)
        for system, names in self._interfaces.items():
            if name in names:
                self._judge((system, name), cause or self._port_cause(system, link))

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

    def _tell(self, name: str, trouble: str | None) -> None:
        """A cable that is out for a second may move data: the log has to say why."""
        before, since = self._troubles.get(name, (None, self._clock.seconds()))
        if trouble is None:
            if before is not None:
                del self._troubles[name]
                seconds = self._clock.seconds() - since
                self._ended("link", f"link up again: {name}, after {seconds:.1f} s")
        elif trouble != before:
            self._troubles[name] = trouble, since
            self._note("link", trouble)

    def _judge(self, key: tuple[str, str], cause: str | None) -> None:
        before = self._causes.pop(key, None)
        if cause is not None:
            self._causes[key] = cause
            if cause != before:
                self._eligibility.exclude(cause, None, (key[0],), ailment=UnhealthyReason.LINK)
        if before is not None and before != cause:
            self._eligibility.admit(before, key[0])
            if cause is None:
                self._recovered(key[0])


def interfaces(system: System, version: int | None = None) -> frozenset[str]:
    """Return the interfaces of a system's addresses, optionally of one IP version only."""

    def selected(members: Iterable[str]) -> bool:
        return any(version in (None, 6 if ":" in one else 4) for one in members)

    configs = [point.config for point in system.special.values() if selected(point.members)]
    if not system.data or selected(one for one in system.data if one not in system.special):
        configs.append(system.config)
    return frozenset(config["interface"] for config in configs if "interface" in config)
