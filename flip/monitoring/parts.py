"""The parts of a running node that its control socket speaks about."""

from __future__ import annotations

from dataclasses import dataclass

from twisted.internet.interfaces import IReactorTime

from flip.addresses.service import AddressService
from flip.checks.health import HealthChecks
from flip.config import Config
from flip.consensus.service import ConsensusService
from flip.exclusive.hold_down import VoterHoldDown
from flip.exclusive.lease_client import LeaseClient
from flip.exclusive.lease_server import LeaseServer
from flip.guard.interface import Guard
from flip.journal.journal import Journal
from flip.membership.service import Membership
from flip.monitoring.alarm_registry import AlarmRegistry
from flip.monitoring.events import EventLog
from flip.monitoring.membership_log import MembershipLogger
from flip.monitoring.moves import MoveTracker
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.state_hooks import StateHooks


@dataclass(frozen=True)
class NodeParts:
    """One node.

    :ivar started: when it started, on `clock`.
    :ivar events: what happened, for all who want to hear of it.
    :ivar moves: what notes there which data moved, and why.
    :ivar guard: of exclusive systems, None without one.
    :ivar addresses: what flip keeps itself, without hooks; None where there is nothing.
    :ivar consensus: what all servers agree on; None where this node takes no part.
    :ivar health: the health checks of this server's systems.
    """

    config: Config
    clock: IReactorTime
    started: float
    journal: Journal
    membership: Membership
    reconciler: Reconciler
    state_hooks: StateHooks
    membership_log: MembershipLogger
    alarms: AlarmRegistry
    events: EventLog
    moves: MoveTracker
    grants: LeaseClient
    lease_server: LeaseServer
    silence: VoterHoldDown
    guard: Guard | None
    addresses: AddressService | None
    health: HealthChecks
    consensus: ConsensusService | None
