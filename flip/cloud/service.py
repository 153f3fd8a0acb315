"""Keeps the sessions with a node's clouds in step with its configuration and its cluster."""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from flip.addresses.assignment.lingering import LingeringVips
from flip.base.abbreviation import few
from flip.base.points import Point
from flip.base.timers import Timers
from flip.cloud.access import CloudKey, CloudLinkFactory, access_for, addresses_of, systems_by_cloud
from flip.cloud.old_owner import CloudHandover
from flip.cloud.route import CloudRoute
from flip.cloud.session import CloudSession, SessionState
from flip.cloud.system import FIRST_ANSWER, CloudSystem, NodeAccess
from flip.cloud.worker.messages import Access
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.impairments import Defects
from flip.config import Config, System

TICK = 0.25  # seconds between reviews while an address is not where it belongs


class _Open(NamedTuple):
    """A session, with what its worker was told, and when its first test is overdue."""

    session: CloudSession
    access: Access
    tested_by: float


class CloudRouting:
    """Has each cloud route the VIPs that this node holds. It follows ownership, and delays none.

    :param states: those of the previous run, by `name_of` their key.
    :param changed: called when `defects` or `is_failing` may have changed.
    """

    def __init__(
        self,
        node: NodeAccess,
        journal: Journal,
        connect: CloudLinkFactory,
        states: Mapping[str, SessionState],
        changed: Callable[[], None],
    ) -> None:
        self._node = node
        self._journal = journal
        self._connect = connect
        self._inherited = dict(states)
        # Only this answer outlasts a stop, because no peer routes a VIP to a node that is down.
        self._stored_elsewhere = frozenset(journal.run_file.previous.routed_elsewhere)
        self._changed = changed
        self._timers = Timers(node.clock)
        self._open: dict[CloudKey, _Open] = {}
        self._systems: dict[str, CloudSystem] = {}
        self._old_owner: CloudHandover | None = None
        self._failing_peers: set[str] = set()
        self._was_routed: dict[str, bool] = {}  # by held address, at the last review
        node.membership.roster.subscribe(lambda change: self.review_soon())
        node.membership.on_quorum_change(self.review_soon)
        node.reconciler.pauses.on_change(self.review_soon)
        node.reconciler.ownership.subscribe(self._ownership_changed)

    @property
    def states(self) -> dict[str, SessionState]:
        """What the next run needs."""
        return {name_of(key): entry.session.state for key, entry in self._open.items()}

    @property
    def is_failing(self) -> bool:
        """Whether this node cannot use the API for some system."""
        return any(system.error for system in self._systems.values())

    @property
    def switching(self) -> list[Point]:
        """The released data points whose clients may still need this host."""
        return [] if self._old_owner is None else self._old_owner.switching

    def defects(self) -> Defects:
        """Return the data points whose claims do not show where the cloud routes them."""
        by_kind = defaultdict[str, set[Point]](set)
        for system in self._systems.values():
            for kind, point in system.defects():
                by_kind[kind].add(point)
        if self._old_owner is not None:
            by_kind["lingering"].update(self._old_owner.still_routed() - by_kind["diverted"])
        return Defects(**{kind: frozenset(points) for kind, points in by_kind.items()})

    def switch(self, config: Config, vips: LingeringVips | None) -> None:
        """Follow a configuration. Answers and failures stay for the addresses that it keeps.

        :param vips: None if this node cannot manage addresses.
        """
        if self._old_owner is None and vips is not None:
            self._old_owner = CloudHandover(self._node, self._systems, vips)
        wanted = systems_by_cloud(config)
        former = dict(self._systems)
        self._systems.clear()
        for key in self._open.keys() - wanted.keys():
            self._open.pop(key).session.close()
        for key, systems in wanted.items():
            entry = self._open[key] = self._session_for(config, key, systems)
            for system in systems:
                self._systems[system.name] = CloudSystem(
                    self._node, system, entry.session, entry.tested_by
                )
        self._inherited = {}
        self._stored_elsewhere = frozenset()
        if self._old_owner is not None:
            self._old_owner.switch(config, former)
        for name in sorted(former.keys() - self._systems.keys()):
            former[name].retract()
        self._review()

    def stop(self) -> None:
        """End the workers."""
        self._timers.stop()
        for entry in self._open.values():
            entry.session.close()

    def retry(self, system: str | None) -> None:
        """Forget the failures and repairs in the cloud of one system, or in all."""
        for name, cloud_system in self._systems.items():
            if system in (None, name):
                cloud_system.session.retry()
        self.review_soon()

    def review_soon(self) -> None:
        """Review as soon as the present work has ended."""
        if self._systems:
            self._timers.by(self._node.clock.seconds(), self._review)

    def _session_for(self, config: Config, key: CloudKey, systems: Sequence[System]) -> _Open:
        access = access_for(config, key, systems)
        interval = min(system.cloud.interval for system in systems if system.cloud)
        before = self._open.get(key)
        if before is not None and before.access == access:
            before.session.interval = interval
            return before
        clock = self._node.clock
        if before is None:
            state = self._inherited.get(name_of(key)) or SessionState()
        else:
            before.session.close()
            state = before.session.state
        stored = {address: CloudRoute(is_here=False) for address in self._stored_elsewhere}
        known = stored | state.routes
        state.routes = {address: known.get(address, CloudRoute()) for address in access.addresses}
        session = CloudSession(clock, self._connect(access), state, interval, self.review_soon)
        session.read_now()  # which starts the worker
        if before is not None:
            return _Open(session, access, before.tested_by)
        return _Open(session, access, clock.seconds() + (0 if state.is_tested else FIRST_ANSWER))

    def _ownership_changed(self, name: str, members: Sequence[str]) -> None:
        if (system := self._systems.get(name)) is None:
            return
        held = self._node.reconciler.ownership.held
        for _, datum, member in addresses_of(system.system):
            if member in members and (name, member) in held:
                system.announce(datum)
        self.review_soon()

    def _review(self) -> None:
        self._timers.clear()
        systems = self._systems.values()
        self._follow_peer_failures()
        for system in systems:
            system.follow_claims()
        for entry in self._open.values():
            entry.session.advance(self._is_permitted)
        # The reason comes first, so that no peer takes this node for able to use the API.
        self._changed()
        for system in systems:
            system.publish()
            self._note_moves(system)
        if self._old_owner is not None:
            self._old_owner.review()
        self._journal.run_file.store_routed_elsewhere(
            address
            for entry in self._open.values()
            for address, route in entry.session.state.routes.items()
            if route.answer is False
        )
        now = self._node.clock.seconds()
        lingers = self._old_owner is not None and self._old_owner.points
        if lingers or not all(_is_settled(entry, now) for entry in self._open.values()):
            self._timers.ensure(TICK, self._review)

    def _is_permitted(self, address: str) -> bool:
        system = next(system for system in self._systems.values() if address in system.data)
        return system.withheld(address) is None

    def _follow_peer_failures(self) -> None:
        """Test the API when a peer begins or ceases to fail, because the cause may be shared."""
        failing = self._node.peers.failing()
        if failing != self._failing_peers:
            for entry in self._open.values():
                entry.session.read_now()
        self._failing_peers = failing

    def _note_moves(self, system: CloudSystem) -> None:
        """Record an event when held addresses arrive, and when they are found elsewhere."""
        arrived, lost = [], []
        for address in system.data:
            route = system.session.state.routes[address]
            was_routed = self._was_routed.pop(address, None)
            if not route.is_held:
                continue
            self._was_routed[address] = bool(route.is_here)
            if route.is_here and was_routed is False:
                arrived.append(address)
            elif was_routed and route.is_here is False:
                lost.append(address)
        about = EventDetails(system.name)
        if arrived:
            text = f"{system.name}: the cloud routes {few(arrived)} to this node"
            self._journal.note_event("routed", text, about)
        if lost:
            text = f"{system.name}: the cloud no longer routes {few(lost)} to this node"
            self._journal.note_event("unrouted", text, about)


def name_of(key: CloudKey) -> str:
    """Return the name of a session in a restart ticket; it omits a program's secret arguments."""
    program = key.run[0] if isinstance(key.run, tuple) else key.run
    return json.dumps([key.api, program, key.interface])


def _is_settled(entry: _Open, now: float) -> bool:
    state = entry.session.state
    routes = state.routes.values()
    has_error = state.error or any(route.error for route in routes)
    is_decided = state.is_tested and not has_error and now >= entry.tested_by
    return is_decided and all(route.is_here for route in routes if route.is_held)
