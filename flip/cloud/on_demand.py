"""Builds the routing of VIPs in a cloud only for a node that needs it."""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar

import msgspec
from twisted.internet.interfaces import IReactorTime

from flip.addresses.on_demand import OnDemandAddresses
from flip.base.log import Logger
from flip.base.raised_alarm import ReportAlarm
from flip.cluster.journal.journal import Journal
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import RESTART_GRACE
from flip.config import Config
from flip.config.sections.cloud import uses_cloud
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part
from flip.reconciler.reconciler import Reconciler
lazy from flip.cloud.access import CloudLinkFactory
lazy from flip.cloud.peers import CloudPeers
lazy from flip.cloud.service import CloudRouting
lazy from flip.cloud.session import SessionState
lazy from flip.cloud.system import NodeAccess

_log = Logger()


class CloudMemory(Memory, frozen=True):
    """The last answers of the clouds, as `CloudRouting.states` in JSON.

    :ivar saved_at: when the run ended.
    """

    lasting: ClassVar[bool] = True

    states: str = "{}"
    saved_at: float = 0.0


class OnDemandCloud(Part):
    """The routing of a node's VIPs, from the first configuration that needs it.

    :param changed: publishes this node's impairments.
    :ivar routing: None until then.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        journal: Journal,
        membership: Membership,
        reconciler: Reconciler,
        addresses: OnDemandAddresses,
        *,
        alarm: ReportAlarm,
        connect: CloudLinkFactory,
        changed: Callable[[], None],
    ) -> None:
        self.routing: CloudRouting | None = None
        self._config = config
        self._clock = clock
        self._journal = journal
        self._membership = membership
        self._reconciler = reconciler
        self._addresses = addresses
        self._alarm = alarm
        self._connect = connect
        self._changed = changed
        self._memory = CloudMemory()

    def start(self) -> None:
        """Follow the first configuration."""
        self.switch(self._config)

    def switch(self, config: Config) -> None:
        """Follow a configuration."""
        self._config = config
        if self.routing is None and uses_cloud(config):
            self.routing = self._load()
        if self.routing is not None:
            service = self._addresses.service
            self.routing.switch(config, None if service is None else service.provider.lingering)

    def stop(self) -> None:
        """End the workers, if there are any."""
        if self.routing is not None:
            self.routing.stop()

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"cloud": self}

    def memory(self) -> CloudMemory:
        """Return the state for the next run."""
        if self.routing is None:
            return self._memory
        return CloudMemory(msgspec.json.encode(self.routing.states).decode(), self._clock.seconds())

    def resume(self, memory: CloudMemory) -> None:
        """Keep the previous run's answers."""
        self._memory = memory

    def _load(self) -> CloudRouting:
        peers = CloudPeers(self._membership, self._reconciler.cluster_view)
        node = NodeAccess(self._clock, self._membership, self._reconciler, peers, self._alarm)
        try:
            states = msgspec.json.decode(self._memory.states, type=dict[str, SessionState])
        except msgspec.DecodeError as error:
            _log.warn("cannot resume the previous run's cloud: {error}", error=error)
            states = {}
        if self._clock.seconds() > self._memory.saved_at + RESTART_GRACE:
            for state in states.values():
                for route in state.routes.values():
                    route.doubt()
        return CloudRouting(node, self._journal, self._connect, states, self._changed)
