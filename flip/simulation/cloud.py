"""A cloud's API and its routes, which are outside a simulated cluster's network."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred

from flip.base.timers import Timers
from flip.cloud.worker.messages import Access, CloudReply, Verb

LATENCY = 0.05  # seconds for one call


class CloudCall(NamedTuple):
    """A call that a node has made, at a time of the simulation."""

    time: float
    node: str
    verb: Verb
    address: str


@dataclass
class SimulatedCloud:
    """All that the nodes' links share.

    :ivar schedule: runs a function outside the nodes, after a delay in seconds.
    :ivar routes: the node to which each address is routed.
    :ivar failing: the nodes whose calls fail, as in an outage.
    :ivar read_only: those whose writes are refused.
    :ivar slow: the seconds that the requests of some nodes take to arrive.
    :ivar propagation: the seconds until an accepted assignment takes effect.
    """

    now: Callable[[], float]
    schedule: Callable[[float, Callable[[], None]], object]
    routes: dict[str, str] = field(default_factory=dict)
    calls: list[CloudCall] = field(default_factory=list)
    failing: set[str] = field(default_factory=set)
    read_only: set[str] = field(default_factory=set)
    slow: dict[str, float] = field(default_factory=dict)
    propagation: float = 0.0

    def answer(self, access: Access, verb: Verb, address: str) -> CloudReply:
        """Carry out a request that has arrived."""
        if access.node in self.failing:
            return CloudReply(error="service unavailable")
        if verb == "read":
            here = [one for one in access.addresses if self.routes.get(one) == access.node]
            return CloudReply(routed=here)
        if access.node in self.read_only:
            return CloudReply(error="forbidden", is_lasting=True)
        if verb == "assign":
            self.schedule(self.propagation, lambda: self.routes.update({address: access.node}))
        return CloudReply()


class SimulatedCloudLink:
    """A `flip.cloud.access.CloudLink`. A request arrives even if its node has given up or died."""

    def __init__(self, cloud: SimulatedCloud, reactor: Any, access: Access) -> None:
        self._cloud = cloud
        self._access = access
        self._timers = Timers(reactor)
        self._waiting: set[Deferred[CloudReply]] = set()

    def call(self, verb: Verb, address: str = "") -> Deferred[CloudReply]:
        """See `CloudLink.call`."""
        cloud, access = self._cloud, self._access
        cloud.calls.append(CloudCall(cloud.now(), access.node, verb, address))
        waiting: Deferred[CloudReply] = Deferred(self._waiting.discard)
        self._waiting.add(waiting)

        def arrive() -> None:
            reply = cloud.answer(access, verb, address)
            if waiting in self._waiting:
                self._timers.start(LATENCY / 2, lambda: self._finish(waiting, reply))

        cloud.schedule(cloud.slow.get(access.node, LATENCY / 2), arrive)
        self._timers.start(access.timeout, self._time_out, waiting)
        return waiting

    def close(self) -> None:
        """See `CloudLink.close`."""
        self._timers.stop()
        self._waiting.clear()

    def _time_out(self, waiting: Deferred[CloudReply]) -> None:
        self._finish(waiting, CloudReply(error="no answer: timed out"))

    def _finish(self, waiting: Deferred[CloudReply], reply: CloudReply) -> None:
        self._timers.cancel(self._time_out, waiting)
        if waiting in self._waiting:
            self._waiting.remove(waiting)
            waiting.callback(reply)
