"""Makes the parts of a `NodeEnvironment` that use the real host. Each is imported on demand."""

from __future__ import annotations

import os
import random
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred

from flip.addresses.hook_watch import AddressPresence
from flip.base import log, volatile
from flip.cluster.membership.witness import Echo
from flip.config import Config
from flip.guard.fence import RECORD
from flip.kernel.interface import Kernel
from flip.process.programs.runner import HookRunner
from flip.reconciler.checks.prober import DeadPortObserver, DeadPortSource
from flip.units.findings import CrashObserver, CrashSource, StopObserver
lazy from flip.addresses.presence import NetlinkPresence, PolledPresence
lazy from flip.cloud.access import CloudLink
lazy from flip.cloud.environment import WithheldCredentials
lazy from flip.cloud.link import WorkerLink
lazy from flip.cloud.worker.messages import Access
lazy from flip.cluster.membership.ping import Pinger
lazy from flip.guard.device import LinuxWatchdog, device_path
lazy from flip.guard.fencing import DeviceAccess
lazy from flip.guard.lock import GuardLock
lazy from flip.guard.remote import RemoteGuard
lazy from flip.kernel.linux import LinuxKernel
lazy from flip.monitoring.alerts.destinations.addresses import AddressBook
lazy from flip.monitoring.alerts.destinations.configured import destinations_of
lazy from flip.monitoring.alerts.report import Destination
lazy from flip.reconciler.checks.dead_ports import DeadPorts
lazy from flip.units.bus import system_socket
lazy from flip.units.crashes import CrashListener
lazy from flip.units.query import BusUnitQuery

GUARD_LOCK = "guard"  # in the state directory

_log = log.Logger()


def make_guard(reactor: Any, runner: HookRunner, config: Config, longest: float) -> RemoteGuard:
    """Return the lease watchdog, imported lazily because only exclusive systems need it.

    :param longest: the longest hook timeout of those systems, in seconds.
    """
    # Not lazy, because its first use can be during a failover, which must import nothing.
    from flip.guard.link import ProcessLink

    lock = str(config.state_dir / GUARD_LOCK)
    arguments = [config.id, lock]  # of the watchdog's process
    if config.realtime:
        arguments.append(str(config.realtime))
    # `daemon` is the PID of the daemon for which a watchdog holds the lock; this is the daemon.
    guard_lock = GuardLock(
        lock, lambda text: _log.warn("lease watchdog: {text}", text=text), daemon=None
    )
    device = DeviceAccess(
        LinuxWatchdog(str(config.state_dir)), partial(device_path, environ=os.environ)
    )
    return RemoteGuard(
        reactor,
        # Starts the process. After startup it writes no bytecode, in case the disk is frozen.
        lambda received, lost: ProcessLink(
            reactor, arguments, os.environ, received, lost, writes_bytecode=not reactor.running
        ),
        runner,
        guard_lock,
        longest,
        device,
    )


def left_armed(config: Config) -> bool:
    """Return whether an earlier run has left the watchdog device armed."""
    paths = volatile.VolatileFile(config.state_dir / RECORD).for_reading()
    if not any(map(os.path.exists, paths)):
        return False
    return LinuxWatchdog(str(config.state_dir)).recorded() is not None


def make_address_presence(reactor: Any) -> AddressPresence:
    """Return the view of this host's addresses, for the systems that run `ip_up`."""
    return NetlinkPresence(reactor) if sys.platform == "linux" else PolledPresence(reactor)


def make_kernel(reactor: Any) -> Kernel:
    """Return the kernel interface, imported lazily because only the address provider needs it."""
    return LinuxKernel(reactor)


def make_destinations(
    reactor: Any, runner: HookRunner, config: Config, addresses: AddressBook
) -> list[Destination]:
    """Return the destinations of the setting `alert`, imported lazily."""
    return destinations_of(config, reactor, runner, os.environ, addresses)


def make_cloud_link(reactor: Any, credentials: WithheldCredentials, access: Access) -> CloudLink:
    """Return a link to a cloud's worker, imported lazily."""
    return WorkerLink(reactor, credentials.complete, access)


def make_echo(reactor: Any) -> Echo:
    """Return a pinger for the witnesses, imported lazily."""
    return Pinger(reactor, random.SystemRandom())


def make_crash_source(
    reactor: Any, state: str, crashed: CrashObserver, stopping: StopObserver | None = None
) -> CrashSource:
    """Return a listener on the system bus, imported lazily; see `CrashListener` for `state`."""
    return CrashListener(reactor, system_socket(os.environ), crashed, state, stopping)


def make_unit_query(reactor: Any) -> BusUnitQuery:
    """Return a connection for queries over the system bus, imported lazily."""
    return BusUnitQuery(reactor, system_socket(os.environ))


def make_dead_ports(
    reactor: Any,
    in_thread: Callable[..., Deferred[Any]],
    query: Callable[[], BusUnitQuery],
    died: DeadPortObserver,
) -> DeadPortSource:
    """Return the watch for ports whose service has ended, imported lazily."""
    failures = partial(make_crash_source, reactor, "failed")
    return DeadPorts(reactor, in_thread, query, failures, died)
