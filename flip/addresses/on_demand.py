"""Builds the address provider only for a node that needs it, because it is slow to import.

The reconciler and the provider call each other, so the provider has two halves. `HostAddressLoader`
builds the one that the reconciler calls, and `OnDemandAddresses` then the one that calls it.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from functools import partial

from twisted.internet.interfaces import IReactorTime

from flip.addresses.dispatcher import HookDispatcher
from flip.addresses.vips.managed import with_addresses
from flip.base.boot_records import BootRecord
from flip.base.raised_alarm import ReportAlarm
from flip.cluster.journal.journal import Journal
from flip.cluster.membership.service import Membership
from flip.config import Config
from flip.guard.interface import Guard
from flip.kernel.interface import Kernel
from flip.process.part import Part
from flip.process.programs.call import Hook
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import MutedVips, RestartTicket
lazy from flip.addresses.draining.reports import DrainingLog
lazy from flip.addresses.draining.service import ConnectionDraining
lazy from flip.addresses.host_addresses import HostAddresses
lazy from flip.addresses.networks.gossip_network import Partners
lazy from flip.addresses.service import AddressService
lazy from flip.addresses.vips.view import ViewHolder


class HostAddressLoader:
    """Builds the `HostAddresses`, and gives their provider to the dispatcher.

    :param kernel: connects to the host's network stack.
    :param watch_expiry: tells the lease watchdog when exclusive VIPs may expire.
    :ivar host: None until a configuration has needed the provider.
    :ivar left_configs: the JSON configs of the VIPs that the previous run held.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Callable[[], Kernel],
        rng: random.Random,
        journal: Journal,
        dispatcher: HookDispatcher,
        alarm: ReportAlarm,
        watch_expiry: Callable[[float | None, float], None],
    ) -> None:
        self.host: HostAddresses | None = None
        self.left_configs: set[str] = set()
        self._clock = clock
        self._kernel = kernel
        self._rng = rng
        self._journal = journal
        self._dispatcher = dispatcher
        self._alarm = alarm
        self._watch_expiry = watch_expiry

    def load(self, config: Config, hooks: Mapping[str, Mapping[str, Hook]]) -> Guard | None:
        """Build `host` if it is needed, and return its guard for VIPs.

        It is needed if a system uses the provider, or if a previous run has left addresses.
        """
        systems = with_addresses(config, hooks)
        records = self._journal.held()
        self.left_configs = {
            record.config for record in records if Hook.of_record(record.down).provided
        }
        if not (systems or self.left_configs):
            return None
        self.host = HostAddresses(
            self._clock,
            self._kernel(),
            systems,
            {(record.system, record.datum) for record in records},
            rng=self._rng,
            batch=self._journal.batch,
            alarm=self._alarm,
            watch_expiry=self._watch_expiry,
        )
        self._dispatcher.provider = self.host.provider
        return self.host.guard


class OnDemandAddresses(Part):
    """The address provider of a node, from the first configuration that needs one.

    It switches in two steps: `prepare` before the reconciler, and `switched` after it.

    :param held_vips: tells the next run which VIPs it may restore without quorum.
    :param conflicts_changed: called shortly after a probe has found an address conflict.
    :param impaired: called when the peers must learn of a new impairment at once.
    :ivar service: None until a configuration has needed the provider.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        rng: random.Random,
        loader: HostAddressLoader,
        reconciler: Reconciler,
        membership: Membership,
        ticket: RestartTicket,
        *,
        held_vips: BootRecord | None,
        events: DrainingLog,
        alarm: ReportAlarm,
        conflicts_changed: Callable[[], None],
        impaired: Callable[[], None],
    ) -> None:
        self.service: AddressService | None = None
        self._config = config
        self._clock = clock
        self._rng = rng
        self._loader = loader
        self._reconciler = reconciler
        self._membership = membership
        self._ticket = ticket
        self._held_vips = held_vips
        self._events = events
        self._alarm = alarm
        self._conflicts_changed = conflicts_changed
        self._impaired = impaired

    def start(self) -> None:
        """Start the provider if the first configuration needs it; see `AddressService.resume`."""
        self._start_service(self._ticket.anchors, self._ticket.muted)

    def prepare(self, config: Config, hooks: Mapping[str, Mapping[str, Hook]]) -> Guard | None:
        """Apply a configuration before the reconciler does; return the guard for VIPs, if any."""
        self._config = config
        if self.service is None:
            return self._loader.load(config, hooks)
        self.service.switch(config, with_addresses(config, hooks))
        return self.service.guard

    def switched(self) -> None:
        """Finish a configuration change, after the reconciler has applied it."""
        if self.service is None:
            self._start_service(anchors={}, muted=None)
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

    def _start_service(self, anchors: Mapping[str, str], muted: MutedVips | None) -> None:
        host = self._loader.host
        if host is None:
            return
        membership = self._membership
        self.service = AddressService(
            self._clock,
            host,
            self._config,
            self._reconciler,
            membership.roster,
            protocol=membership.protocol,
            rng=self._rng,
            events=self._events,
            alarm=self._alarm,
            configs=self._loader.left_configs,
            held_vips=self._held_vips,
            keys=membership.keys,
            ask_witness=membership.ask_witness,
            has_own_address=membership.own_address.is_present,
            publish_subnets=lambda subnets, others: membership.own.amend(
                subnets=subnets, other_subnets=others
            ),
            create_draining=partial(self._draining, host.kernel),
            partners=Partners(
                membership.quorum_tracker.is_cut,
                self._witness_replies,
                membership.detector.rounds_began,
            ),
            impaired=self._impaired,
        )
        self.service.networks.is_restart = self._ticket.keeps
        self.service.on_conflicts(self._conflicts_changed)
        self.service.resume(anchors, muted)
        self.service.start()

    def _witness_replies(self) -> Mapping[str, float]:
        witness = self._membership.witness
        return {} if witness is None else witness.last

    def _draining(self, kernel: Kernel, view: ViewHolder) -> ConnectionDraining:
        membership = self._membership
        return ConnectionDraining(
            self._clock,
            kernel,
            self._reconciler,
            membership.roster,
            view,
            log=self._events,
            publish=lambda offers: membership.own.amend(draining=offers),
        )
