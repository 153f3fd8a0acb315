"""Builds the routing of VIPs in a cloud only for a node that needs it."""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar

import msgspec

from flip.base.log import Logger
from flip.cluster.wire.messages import RESTART_GRACE
from flip.config.sections.cloud import uses_cloud
from flip.monitoring.parts import NodeParts
from flip.process.memories import Memory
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


class OnDemandCloud:
    """Sets `NodeParts.cloud`, from the first configuration that needs it.

    :param changed: publishes this node's impairments.
    """

    def __init__(
        self, parts: NodeParts, connect: CloudLinkFactory, changed: Callable[[], None]
    ) -> None:
        self._parts = parts
        self._connect = connect
        self._changed = changed
        self._memory = CloudMemory()

    def switch(self) -> None:
        """Follow the active configuration."""
        parts = self._parts
        if parts.cloud is None and uses_cloud(parts.config):
            self._load()
        if parts.cloud is not None:
            vips = None if parts.addresses is None else parts.addresses.provider.lingering
            parts.cloud.switch(parts.config, vips)

    def stop(self) -> None:
        """End the workers, if there are any."""
        if self._parts.cloud is not None:
            self._parts.cloud.stop()

    def memory(self) -> CloudMemory:
        """Return the state for the next run."""
        cloud = self._parts.cloud
        if cloud is None:
            return self._memory
        return CloudMemory(msgspec.json.encode(cloud.states).decode(), self._parts.clock.seconds())

    def resume(self, memory: CloudMemory) -> None:
        """Keep the previous run's answers."""
        self._memory = memory

    def _load(self) -> None:
        parts = self._parts
        peers = CloudPeers(parts.membership, parts.reconciler.cluster_view)
        node = NodeAccess(parts.clock, parts.membership, parts.reconciler, peers, parts.alarms.set)
        try:
            states = msgspec.json.decode(self._memory.states, type=dict[str, SessionState])
        except msgspec.DecodeError as error:
            _log.warn("cannot resume the previous run's cloud: {error}", error=error)
            states = {}
        if parts.clock.seconds() > self._memory.saved_at + RESTART_GRACE:
            for state in states.values():
                for route in state.routes.values():
                    route.doubt()
        parts.cloud = CloudRouting(node, parts.journal, self._connect, states, self._changed)
