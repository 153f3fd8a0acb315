"""Builds the address provider only for a node that needs it, because it is slow to import."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from importlib import import_module
from typing import Protocol

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.vips.managed import with_addresses
from flip.base.alarms import ReportAlarm
from flip.cluster.journal.journal import Journal
from flip.cluster.membership.service import Membership
from flip.config import Config
from flip.config.values import VERIFY_NAME
from flip.errors import CheckFailed, HookFailed
from flip.guard.interface import Guard
from flip.kernel.interface import Kernel
from flip.process.programs.call import PROBE, Hook, HookCall, HookResult, no_executable
from flip.process.programs.runner import HookProcesses, Provider
from flip.process.programs.services import run_with_service
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import MutedVips
lazy from flip.addresses.assignment.provider import Results
lazy from flip.addresses.draining.reports import DrainingLog
lazy from flip.addresses.draining.service import ConnectionDraining
lazy from flip.addresses.host_addresses import HostAddresses
lazy from flip.addresses.service import AddressService
lazy from flip.addresses.vips.view import ViewHolder


def import_provider() -> None:
    """Import what `OnDemandAddresses` will need, while a failure is still harmless."""
    import_module("flip.addresses.host_addresses")
    import_module("flip.addresses.service")


class OnDemandAddresses:
    """The address provider of a node, from the first configuration that needs one.

    The reconciler and the provider call each other, so the provider has two halves. `prepare`
    builds the one that the reconciler calls, and `start` or `switched` the one that calls it.
    The node calls `prepare`, then builds or switches the reconciler, and then calls `start` for its
    first configuration, or `switched` for a later one.

    :param kernel: connects to the host's network stack; None if this node cannot manage addresses.
    :param processes: runs the hooks that are programs.
    :param watch_expiry: tells the lease watchdog when exclusive VIPs may expire.
    :ivar dispatcher: runs all hooks, for the reconciler.
    :ivar service: None until a configuration has needed the provider.
    :ivar conflicts_changed: called shortly after a probe has found an address conflict.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Callable[[], Kernel] | None,
        rng: random.Random,
        journal: Journal,
        processes: HookProcesses,
        *,
        events: DrainingLog,
        alarm: ReportAlarm,
        watch_expiry: Callable[[float | None, float], None],
    ) -> None:
        self.dispatcher = HookDispatcher(processes)
        self.service: AddressService | None = None
        self.conflicts_changed: Callable[[], None] = lambda: None
        self._clock = clock
        self._kernel = kernel
        self._rng = rng
        self._journal = journal
        self._events = events
        self._alarm = alarm
        self._watch_expiry = watch_expiry
        self._host: HostAddresses | None = None
        # The JSON configs of the VIPs that the previous run held; `prepare` reads them for `start`.
        self._configs: set[str] = set()

    def prepare(self, config: Config, hooks: Mapping[str, Mapping[str, Hook]]) -> Guard | None:
        """Apply a configuration before the reconciler does, and return the guard for VIPs, if any.

        The provider is needed if a system uses it, or if a previous run has left addresses.
        """
        systems = with_addresses(config, hooks)
        if self.service is not None:
            self.service.switch(config, systems)
            return self.service.guard
        records = self._journal.held()
        self._configs = {
            record.config for record in records if Hook.of_record(record.down).provided
        }
        if self._kernel is None or not (systems or self._configs):
            return None
        self._host = HostAddresses(
            self._clock,
            self._kernel(),
            systems,
            {(record.system, record.datum) for record in records},
            rng=self._rng,
            batch=self._journal.batch,
            alarm=self._alarm,
            watch_expiry=self._watch_expiry,
        )
        self.dispatcher.provider = self._host.provider
        return self._host.guard

    def start(
        self,
        config: Config,
        reconciler: Reconciler,
        membership: Membership,
        anchors: Mapping[str, str],
        muted: MutedVips | None,
    ) -> None:
        """Start the provider, if `prepare` has found it needed; see `AddressService.resume`."""
        if self._host is None:
            return
        self.service = AddressService(
            self._clock,
            self._host,
            config,
            reconciler,
            membership.roster,
            protocol=membership.protocol,
            rng=self._rng,
            events=self._events,
            alarm=self._alarm,
            configs=self._configs,
            keys=membership.keys,
            ask_witness=membership.ask_witness,
            has_own_address=membership.own_address.is_present,
            publish_subnets=lambda subnets, others: membership.own.amend(
                subnets=subnets, other_subnets=others
            ),
            create_draining=partial(self._draining, self._host.kernel, reconciler, membership),
        )
        self.service.on_conflicts(self.conflicts_changed)
        self.service.resume(anchors, muted)
        self.service.start()

    def switched(self, config: Config, reconciler: Reconciler, membership: Membership) -> None:
        """Finish a configuration change, after the reconciler has applied it."""
        if self.service is None:
            self.start(config, reconciler, membership, anchors={}, muted=None)
        else:
            self.service.switched()

    async def stop(self) -> None:
        """Stop the provider, if there is one."""
        if self.service is None:
            return
        try:
            if self.service.draining is not None:
                await self.service.draining.stop()
        finally:
            self.service.stop()

    def _draining(
        self, kernel: Kernel, reconciler: Reconciler, membership: Membership, view: ViewHolder
    ) -> ConnectionDraining:
        return ConnectionDraining(
            self._clock,
            kernel,
            reconciler,
            membership.roster,
            view,
            log=self._events,
            publish=lambda offers: membership.own.amend(draining=offers),
        )


class _Prober(Protocol):
    def probe(self, system: str, name: str) -> Deferred[None]: ...


def _probe_failed(failure: Failure) -> HookResult:
    """Raise a failed check as a failed hook, and any other error as it is."""
    error = failure.value
    if isinstance(error, CheckFailed):
        raise HookFailed(error.details)
    failure.raiseException()


class HookDispatcher:
    """A `flip.process.programs.runner.HookProcesses` that routes provider calls to a provider.

    :ivar provider: None while no system of this node needs one.
    :ivar prober: returns the object that runs `verify` in the form of a TCP or HTTP check.
    """

    def __init__(self, processes: HookProcesses, provider: Provider | None = None) -> None:
        self.prober: Callable[[], _Prober] | None = None
        self.provider = provider
        self._processes = processes

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a call with the provider or as a process; fail with `HookFailed`."""
        if call.hook is PROBE and self.prober is not None:
            probe = self.prober().probe(call.system, VERIFY_NAME)
            return probe.addCallbacks(lambda _: HookResult(duration=0.0), _probe_failed)
        if call.hook.provided and self.provider is not None:
            return run_with_service(call, self._processes.run, self.provider.run)
        return self._processes.run(call)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Run several calls with the provider."""
        if self.provider is None:
            return succeed([HookFailed(no_executable(call), clean=True) for call in calls])
        return self.provider.run_all(calls)

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Return the provider's data points that may be missing."""
        return list(data) if self.provider is None else self.provider.doubtful(system, data)

    def has_expired(self, system: str, datum: str) -> bool:
        """Return whether a held data point of the provider has expired unnoticed."""
        return self.provider is not None and self.provider.has_expired(system, datum)

    def end_former(self) -> None:
        """Kill the hook processes that a previous run left behind."""
        self._processes.end_former()

    def end_all(self) -> Deferred[None]:
        """Terminate running hook processes; the provider starts none."""
        return self._processes.end_all()
