"""A cloud's API and its routes, which are outside a simulated cluster's network."""

from __future__ import annotations

import random
from collections.abc import Iterable
from functools import partial
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred

from flip.base.timers import Timers
from flip.cloud.worker.messages import Access, CloudReply, Verb
from flip.cluster.leases.lease import DRIFT
from flip.simulation.clock import Agenda
from flip.simulation.network import Network

LATENCY = 0.025  # seconds for a request, and for its reply
SLOWEST_CLOCK = 1 / (1 - DRIFT)  # a reply is delayed by the clock of its node
STRANGER = "a host outside the cluster"
NOBODY = "no host"


class CloudCall(NamedTuple):
    """A call that a node has made, at a time of the simulation."""

    time: float
    node: str
    verb: Verb
    address: str


class CloudWatcher:
    """Base class for the observers of a `SimulatedCloud`."""

    def called(self, call: CloudCall) -> None:
        """Handle the start of a call."""

    def answered(self, call: CloudCall, reply: CloudReply) -> None:
        """Handle the end of a call, just before its node does."""

    def rerouted(self, address: str, before: str | None) -> None:
        """Handle a change in `SimulatedCloud.routes`."""


class SimulatedCloud:
    """All that the nodes' links share. Its network follows its API without delay.

    :ivar routes: the host to which each address is routed; only `route` changes it.
    :ivar failing: by node, the probability that a call fails, as in an outage or when throttled.
    :ivar read_only: the nodes whose writes are refused.
    :ivar missing: the addresses that the cloud does not have.
    :ivar slow: by node, the seconds by which a write takes effect late, and any reply comes late.
    :ivar propagation: the seconds until an accepted assignment takes effect.
    :ivar quiet_at: when the last assignment so far has arrived and taken effect.
    :ivar answered_at: by when the last slow call so far has been answered.
    """

    def __init__(self, agenda: Agenda, network: Network, rng: random.Random) -> None:
        self.agenda = agenda
        self.network = network
        self.routes: dict[str, str] = {}
        self.failing: dict[str, float] = {}
        self.read_only: set[str] = set()
        self.missing: set[str] = set()
        self.slow: dict[str, float] = {}
        self.propagation = 0.0
        self.quiet_at = 0.0
        self.answered_at = 0.0
        self.watchers: list[CloudWatcher] = []
        self._rng = rng

    def route(self, address: str, host: str) -> None:
        """Send the traffic for an address to a host."""
        before = self.routes.get(address)
        if before != host:
            self.routes[address] = host
            for watcher in self.watchers:
                watcher.rerouted(address, before)

    def routes_all(self, addresses: Iterable[str], host: str) -> bool:
        """Return whether all of some addresses are routed to a host."""
        return all(self.routes.get(address) == host for address in addresses)

    def answer(self, access: Access, call: CloudCall) -> CloudReply:
        """Carry out a request that has arrived."""
        if self._rng.random() < self.failing.get(call.node, 0.0):
            return CloudReply(error="service unavailable")
        if call.verb == "read":
            here = [ip for ip in access.addresses if self.routes.get(ip) == call.node]
            return CloudReply(routed=here, faults=dict.fromkeys(self.missing, "no such address"))
        if call.verb == "strangers":
            taken = [ip for ip in access.addresses if self.routes.get(ip) == STRANGER]
            return CloudReply(strangers=dict.fromkeys(taken, "a different server"))
        if call.node in self.read_only:
            return CloudReply(error="forbidden", is_lasting=True)
        if call.address in self.missing:
            return CloudReply(error="no such address", is_lasting=True)
        if call.verb == "assign":
            self.agenda.after(self.propagation, partial(self.route, call.address, call.node))
            self.quiet_at = max(self.quiet_at, self.agenda.now + self.propagation)
        return CloudReply()


class SimulatedCloudLink:
    """A `flip.cloud.access.CloudLink`. A request arrives even if its node has given up or died."""

    def __init__(self, cloud: SimulatedCloud, reactor: Any, access: Access) -> None:
        self._cloud = cloud
        self._access = access
        self._timers = Timers(reactor)
        self._waiting: dict[Deferred[CloudReply], CloudCall] = {}

    def call(self, verb: Verb, address: str = "") -> Deferred[CloudReply]:
        """See `CloudLink.call`."""
        cloud, access = self._cloud, self._access
        call = CloudCall(cloud.agenda.now, access.node, verb, address)
        waiting: Deferred[CloudReply] = Deferred(self._forget)
        self._waiting[waiting] = call
        for watcher in cloud.watchers:
            watcher.called(call)
        # The worst case of both: a write is carried out late, and the answer to a read is old.
        delay = cloud.slow.get(access.node, 0.0)
        outward, back = (delay, 0.0) if verb == "assign" else (0.0, delay)
        if delay:
            due = call.time + SLOWEST_CLOCK * (delay + 2 * LATENCY)
            cloud.answered_at = max(cloud.answered_at, due)

        def arrive() -> None:
            reply = cloud.answer(access, call)
            if waiting in self._waiting:
                self._timers.start(LATENCY + back, lambda: self._finish(waiting, reply))

        if cloud.network.is_attached(access.ip):
            cloud.agenda.after(LATENCY + outward, arrive)
            if verb == "assign":
                cloud.quiet_at = max(cloud.quiet_at, call.time + LATENCY + outward)
        self._timers.start(access.timeout, self._time_out, waiting)
        return waiting

    def close(self) -> None:
        """See `CloudLink.close`."""
        self._timers.stop()
        self._waiting.clear()

    def _forget(self, waiting: Deferred[CloudReply]) -> None:
        self._timers.cancel(self._time_out, waiting)
        self._waiting.pop(waiting, None)

    def _time_out(self, waiting: Deferred[CloudReply]) -> None:
        self._finish(waiting, CloudReply(error="no answer: timed out"))

    def _finish(self, waiting: Deferred[CloudReply], reply: CloudReply) -> None:
        if (call := self._waiting.get(waiting)) is not None:
            self._forget(waiting)
            for watcher in self._cloud.watchers:
                watcher.answered(call, reply)
            waiting.callback(reply)
