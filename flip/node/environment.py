"""What a node needs from its host. The daemon and the simulator each provide one environment."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred, succeed

from flip.addresses.hook_watch import AddressPresence
from flip.base.boot_records import BootRecord
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.consensus.history import RevisionHistory
from flip.cluster.consensus.host import HostAccess
from flip.cluster.journal.disk import Disk
from flip.cluster.membership.witness import Echo
from flip.cluster.wire.seal import Cipher, Ciphers
from flip.config import Config
from flip.kernel.interface import Kernel, RouteLookup
from flip.monitoring.alerts.on_demand import DestinationFactory
from flip.process.programs.runner import HookProcesses
from flip.reconciler.checks.freezes import FreezeTest
from flip.reconciler.checks.prober import DeadPortSourceFactory, Prober
from flip.reconciler.per_system.active_units import UnitQuery
from flip.units.findings import CrashSourceFactory
lazy from flip.cloud.access import CloudLinkFactory
lazy from flip.guard.remote import RemoteGuard


@dataclass(frozen=True, kw_only=True)
class NodeEnvironment:
    """Everything that differs between a real host and a simulated one.

    :ivar reactor: provides time, UDP and TCP; the simulator's runs on virtual time.
    :ivar wall: returns the wall clock in seconds, for numbers that must increase over restarts.
    :ivar failed: called when the node must exit, after it has released its resources.
    :ivar sync: runs a durable write in a thread.
    :ivar write: runs a write of the state database in a thread.
    :ivar in_thread: runs other blocking work in a thread.
    :ivar host: reads the configuration file, and finds programs and interfaces.
    :ivar runner: runs hooks, except those of exclusive systems.
    :ivar kernel: connects to the host's network stack. Called only if the node manages addresses,
        or a previous run left some behind.
    :ivar ciphers: makes the cipher for a cluster key.
    :ivar crash_source: makes the listener for units that systemd restarts after a failure.
    :ivar dead_ports: makes the watch for ports whose service has crashed or was stopped.
    :ivar unit_query: asks systemd which units are active.
    :ivar primary_exemptions: tells the next run whether this one has just served as a primary.
    :ivar held_vips: tells the next run which VIPs it may restore without quorum.
    :ivar address_presence: makes the view of the addresses that hooks have added.
    :ivar guard: makes the lease watchdog, given the configuration and its longest hook timeout.
    :ivar left_armed: returns whether an earlier run has left the watchdog device armed.
    :ivar history: keeps the committed revisions, if they are kept.
    :ivar switching: surrounds each change of configuration. An error on entry prevents the change.
    :ivar before_switch: waits until `switching` would not block.
    :ivar prober: makes the object that runs the health checks of a configuration.
    :ivar echo: makes the pinger for the witnesses.
    :ivar cloud: makes the link to a cloud's API.
    :ivar is_frozen: tests the services behind VIPs during a stay.
    :ivar route_lookup: returns the host's route to a witness.
    :ivar destinations: makes the destinations of the setting `alert`.
    :ivar apprise: returns why a URL of `send` is unusable, or ""; may block.
    :ivar in_cutover: returns whether `flip cutover` runs on this host.
    """

    reactor: Any
    rng: random.Random
    wall: Callable[[], float]
    disk: Disk
    sync: Callable[..., Deferred[Any]]
    in_thread: Callable[..., Deferred[Any]]
    host: HostAccess
    runner: HookProcesses
    kernel: Callable[[], Kernel]
    guard: Callable[[Config, float], RemoteGuard]
    prober: Callable[[ActiveConfig], Prober]
    echo: Callable[[], Echo]
    cloud: CloudLinkFactory
    failed: Callable[[], None]
    ciphers: Ciphers = Cipher
    history: RevisionHistory | None = None
    left_armed: Callable[[Config], bool] = lambda config: False
    switching: Callable[[ActiveConfig], AbstractContextManager[object]] = nullcontext
    crash_source: CrashSourceFactory | None = None
    dead_ports: DeadPortSourceFactory | None = None
    unit_query: UnitQuery | None = None
    primary_exemptions: BootRecord | None = None
    held_vips: BootRecord | None = None
    address_presence: Callable[[], AddressPresence] | None = None
    before_switch: Callable[[ActiveConfig], Awaitable[None]] | None = None
    write: Callable[..., Deferred[Any]] = maybeDeferred
    is_frozen: FreezeTest = lambda addresses: succeed(False)
    route_lookup: RouteLookup | None = None
    destinations: DestinationFactory = lambda config, addresses: ()
    apprise: Callable[[str], str] = lambda url: ""
    in_cutover: Callable[[], bool] = lambda: False
