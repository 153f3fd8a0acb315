"""The interface for running health check probes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred

from flip.config import Check
from flip.config.sections.checks import Port
from flip.kernel.interface import AddressObserver, Link


def by_probe(checks: Iterable[tuple[str, Check]]) -> list[list[tuple[str, Check]]]:
    """Group pairs of a system's name and a check, so that each group needs only one probe."""
    groups: dict[object, list[tuple[str, Check]]] = {}
    for system, check in checks:
        key = check.sharing_key or (system, check.name)
        groups.setdefault(key, []).append((system, check))
    return list(groups.values())


class LinkSource(Protocol):
    """The subset of `flip.kernel.interface.Kernel` that link checks use."""

    def start(self) -> Deferred[None]:
        """Read the current interfaces; fail with `AddressError` if that is impossible."""

    def stop(self) -> None:
        """Stop following changes."""

    def links(self) -> Mapping[str, Link]:
        """Return the interfaces by name."""

    def observe(self, observer: AddressObserver) -> None:
        """Register an observer of changes."""


class PortDeath(NamedTuple):
    """A local port that refuses connections, because its service has ended.

    :ivar is_stop: whether systemd was told to stop the service; otherwise it has crashed.
    """

    port: Port
    reason: str
    is_stop: bool = False


class DeadPortSource(Protocol):
    """Tells a `DeadPortObserver` when a local port refuses connections after a crash or a stop."""

    def watch(self, ports: Collection[Port], stops: Collection[Port] = ()) -> None:
        """Set the ports to report; none to stop.

        :param stops: those of them to report after a stop too.
        """


DeadPortObserver = Callable[[PortDeath], None]
DeadPortSourceFactory = Callable[[DeadPortObserver], DeadPortSource]


class Prober(Protocol):
    """Runs the configured health checks."""

    def probe(self, system: str, name: str = "") -> Deferred[None]:
        """Run one of the system's checks once.

        The result arrives at most a second or two after the check's `timeout`, unless the probe
        cannot be killed (a process in uninterruptible sleep). Cancelling the Deferred kills the
        probe's processes and closes its connections.

        :returns: fires if this node can serve the system; otherwise fails with `CheckFailed`, which
            gives the reason. That is a `CheckTimedOut` after a timeout, and a `StandbyAnswer` if
            the response matches the check's `standby`. A `NoReaction` counts as a failure only if
            the service has reacted before, so a single probe passes with it.
        """

    def links(self) -> LinkSource:
        """Return a new source of link states, which the caller starts and stops."""
