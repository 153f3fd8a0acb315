"""Connects the addresses of one system in a cloud to its claims, eligibility and alarms.

docs/internals/design.md has the rules C1 to C5.
"""

from __future__ import annotations

import enum
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.base.raised_alarm import ReportAlarm
from flip.cloud.access import addresses_of
from flip.cloud.peers import CloudPeers
from flip.cloud.route import GRACE, MOST_REPAIRS, CloudRoute
from flip.cloud.session import CloudSession
from flip.cloud.standing import cloud_exclusion
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import System
from flip.reconciler.reconciler import Reconciler

SUBJECT = "cloud API"  # of its exclusions; no health check can have this name

# All in seconds.
FIRST_ANSWER = 5.0  # for which the placement waits for a node's first test of the API
TAKEOVER = 25.0  # for which a takeover is on schedule; less than `LINGER`
MAJORITY_WAIT = 5.0  # for the peers' answers, before a withheld repair is reported


class Withheld(enum.Enum):
    """Why a holder does not assign an address. A value completes its alarm, if it has one."""

    SILENTLY = ""  # it passes at once, or a different alarm explains it
    PAUSED = "the system is paused"
    NO_MAJORITY = "no majority of the nodes answers"
    CAPPED = f"it has done so {MOST_REPAIRS} times within an hour"


_REMEDIES = {
    Withheld.PAUSED: "Run 'flip resume'",
    Withheld.NO_MAJORITY: "Restore the peers, or run 'flip confirm-down' for one that is lost",
    Withheld.CAPPED: None,
}


@dataclass(frozen=True)
class NodeAccess:
    """The parts of a node that its cloud systems use."""

    clock: IReactorTime
    membership: Membership
    reconciler: Reconciler
    peers: CloudPeers
    alarm: ReportAlarm


class CloudSystem:
    """One system of a `CloudSession`, for one configuration.

    :param tested_by: the time by which the session should have passed its first test.
    :ivar data: the data point of each address.
    """

    def __init__(
        self, node: NodeAccess, system: System, session: CloudSession, tested_by: float
    ) -> None:
        self.name = system.name
        self.system = system
        self.session = session
        self.data = {address: datum for address, datum, _ in addresses_of(system)}
        self._node = node
        self._tested_by = tested_by
        self._routes = {address: session.state.routes[address] for address in self.data}
        self._failing_since: float | None = None  # since when `error` has been set
        self._servers: dict[str, set[str]] = {}  # the peers last seen serving, by address

    def routes_of(self, datum: str) -> list[CloudRoute]:
        """Return the state of each address of a data point."""
        return [self._routes[address] for address, own in self.data.items() if own == datum]

    def follow_claims(self) -> None:
        """Take note of what this node and its peers have acquired and released."""
        now = self._node.clock.seconds()
        claims = self._claims()
        for address, route in self._routes.items():
            datum = self.data[address]
            is_held = claims.get(datum) is Phase.HELD
            if is_held and not route.is_held:
                route.acquire(now, self._node.peers.absent_holders((self.name, datum)))
                self.session.stir()
            elif route.is_held and not is_held:
                route.release(now)
            self._follow_peers(address, route)

    def _follow_peers(self, address: str, route: CloudRoute) -> None:
        """Take the word of a peer that serves an address, unless this node has taken it from it."""
        peers = self._node.peers
        point = self.name, self.data[address]
        servers = peers.servers(point)
        route.superseded = {id for id in route.superseded if id in servers or peers.is_absent(id)}
        new = servers - self._servers.get(address, set())
        self._servers[address] = servers
        if new and route.is_held:
            self.session.stir()
        # A peer that was serving at the last read may be about to repair what that read has found.
        believed = new if route.is_held else new | (servers - peers.failing())
        is_blind = route.is_held and route.is_here and self.session.state.read_failure is not None
        if believed - route.superseded or (is_blind and peers.report_diversion(point)):
            route.lose_to_peer(self._node.clock.seconds())

    def announce(self, datum: str) -> None:
        """Read again, because a second owner may have existed unnoticed (R6)."""
        for route in self.routes_of(datum):
            if route.is_held:
                route.is_excused = True
                self.session.stir()

    def withheld(self, address: str) -> Withheld | None:
        """Return why this node must not assign an address that it holds; C1 and C4."""
        node = self._node
        route = self._routes[address]
        has_rival = bool(node.peers.holders((self.name, self.data[address])))
        if has_rival or not node.reconciler.readiness.check_quorum():
            return Withheld.SILENTLY
        if route.is_capped(node.clock.seconds()):
            return Withheld.CAPPED
        if not route.is_confirmed:
            return None
        if self.name in node.reconciler.pauses:
            return Withheld.PAUSED
        if route.missed_since is None or not node.membership.ready:
            return Withheld.SILENTLY
        return None if node.peers.has_majority(route.missed_since) else Withheld.NO_MAJORITY

    @property
    def error(self) -> str | None:
        """Why this node cannot be relied on to route the system's addresses to itself."""
        state = self.session.state
        if state.error:
            return state.error
        by_error = defaultdict[str, list[str]](list)
        for address, route in self._routes.items():
            if route.error:
                by_error[route.error].append(address)
        if by_error:
            error, addresses = next(iter(by_error.items()))
            return f"{few(addresses)}: {error}"
        if not state.is_tested and self._node.clock.seconds() >= self._tested_by:
            return "it has not answered yet"
        return None

    def publish(self) -> None:
        """Update this node's eligibility and alarms."""
        error = self.error
        if error is None:
            self._failing_since = None
        elif self._failing_since is None:
            self._failing_since = self._node.clock.seconds()
        has_fault = any(route.fault for route in self._routes.values())
        condition, remedy = "this node cannot use the cloud's API", None
        if self._is_partial or (has_fault and not self.session.state.error):
            condition = "the cloud cannot route a VIP to this node"
            remedy = "Correct that in the cloud, or run 'flip data remove'"
        message = error and f"{self.name}: {condition}: {error}"
        self._node.alarm(AlarmCode.CLOUD_API_FAILED, message, self.name, remedy)
        self._exclude(self._exclusion(is_failing=error is not None))
        self._report_withheld()

    def retract(self) -> None:
        """Undo `publish`."""
        self._exclude(None)
        self._node.alarm(AlarmCode.CLOUD_API_FAILED, None, self.name)
        self._node.alarm(AlarmCode.CLOUD_REPAIR_WITHHELD, None, self.name)

    def defects(self) -> Iterator[tuple[str, Point]]:
        """Yield each data point whose claim does not show its route, with its kind of defect."""
        claims = self._claims()
        for address, datum in self.data.items():
            is_diverted = self._routes[address].is_here and datum not in claims and not self.error
            if is_diverted and self._servers.get(address):
                yield "diverted", (self.name, datum)
        for datum, phase in claims.items():
            missing = [route for route in self.routes_of(datum) if not route.is_here]
            if phase is Phase.UNSURE or not missing:
                continue
            if all(map(self._is_unknown, missing)):
                yield "route_unknown", (self.name, datum)
            elif all(map(self._is_on_schedule, missing)):
                yield "routing", (self.name, datum)
            else:
                yield "unrouted", (self.name, datum)

    def _is_unknown(self, route: CloudRoute) -> bool:
        failure = self.session.state.read_failure
        cannot_confirm = route.may_arrive and failure is not None and failure.counts
        return route.is_here is None or cannot_confirm

    def _is_on_schedule(self, route: CloudRoute) -> bool:
        if route.error or self.session.state.error:
            return False
        if route.held_since is None:
            return True
        return not route.is_confirmed and self._node.clock.seconds() < route.held_since + TAKEOVER

    def _claims(self) -> dict[str, Phase]:
        reconciler = self._node.reconciler.systems.get(self.name)
        return {} if reconciler is None else dict(reconciler.claims())

    def _exclusion(self, *, is_failing: bool) -> ExclusionCause | None:
        routes = self._routes.values()
        holds = any(route.is_held for route in routes)
        if is_failing and not self._awaits_peer_reads():
            return cloud_exclusion(
                [self._prospect(route) for route in routes],
                self._node.peers.best_state(self.name, holds=holds),
                holds=holds,
                is_ready=self._node.membership.ready,
            )
        is_waiting = not self.session.state.is_tested or self._awaits_predecessor()
        return ExclusionCause.UNCHECKED if is_waiting and not holds else None

    def _awaits_peer_reads(self) -> bool:
        """Return whether some addresses have only just failed, as they may for the peers too."""
        since = self._failing_since
        is_recent = since is not None and self._node.clock.seconds() < since + GRACE
        return self.session.state.is_tested and self._is_partial and is_recent

    @property
    def _is_partial(self) -> bool:
        """Whether the `error` concerns some addresses, but not all."""
        has_errors = {bool(route.error) for route in self._routes.values()}
        return not self.session.state.error and has_errors == {True, False}

    def _prospect(self, route: CloudRoute) -> bool | None:
        """Return the last answer, or None if only a fault of a different address hinders this node.

        All nodes may share that fault, and then the healthy ones must still be preferred.
        """
        state = self.session.state
        has_failed = any(other.failure and not other.fault for other in self._routes.values())
        is_proven = route.is_confirmed and route.failure is None  # when the other one failed
        is_doubted = state.error or route.fault or (has_failed and not is_proven)
        is_assignable = state.is_tested and not is_doubted
        return None if is_assignable and not route.answer else route.answer

    def _awaits_predecessor(self) -> bool:
        """Return whether a preferred node may be about to pass its first test, and fail back."""
        node = self._node
        is_owned = any(node.peers.holders((self.name, datum)) for datum in self.system.data)
        is_here = all(route.is_here for route in self._routes.values())
        if is_owned or is_here or node.clock.seconds() >= self._tested_by:
            return False
        return not node.membership.ready or bool(node.peers.undecided_predecessors(self.name))

    def _exclude(self, wanted: ExclusionCause | None) -> None:
        eligibility = self._node.reconciler.eligibility
        messages = {
            ExclusionCause.CLOUD: ExclusionCause.CLOUD.message,
            ExclusionCause.UNCHECKED: "the cloud's API has not answered yet",
        }
        for cause, message in messages.items():
            is_set = (self.name, cause, SUBJECT) in eligibility.exclusions
            if cause is wanted and not is_set:
                eligibility.add(cause, [self.name], SUBJECT, message=message)
            elif is_set and cause is not wanted:
                eligibility.remove(cause, self.name, SUBJECT)

    def _report_withheld(self) -> None:
        now = self._node.clock.seconds()
        by_reason = defaultdict[Withheld, list[str]](list)
        for address, route in self._routes.items():
            if not route.wants_assignment or route.missed_since is None:
                continue
            reason = self.withheld(address)
            is_early = reason is Withheld.NO_MAJORITY and now < route.missed_since + MAJORITY_WAIT
            if reason in _REMEDIES and not is_early:
                by_reason[reason].append(address)
        message = remedy = None
        if by_reason:
            reason, addresses = next(iter(by_reason.items()))
            remedy = _REMEDIES[reason]
            message = (
                f"{self.name}: the cloud routes {few(addresses)} elsewhere, and this node does not"
                f" repair that, because {reason.value}"
            )
        self._node.alarm(AlarmCode.CLOUD_REPAIR_WITHHELD, message, self.name, remedy)
