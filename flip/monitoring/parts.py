"""The parts of a running node that its status and its commands read."""

from __future__ import annotations

from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from flip.base.steps import Stepper
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.journal.journal import Journal
from flip.cluster.leases.hold_down import VoterHoldDown
from flip.cluster.leases.lease_client import LeaseClient
from flip.cluster.leases.lease_server import LeaseServer
from flip.cluster.membership.service import Membership
from flip.config import Config
from flip.guard.interface import Guard
from flip.monitoring.admission import Admission
from flip.monitoring.history.alarm_registry import AlarmRegistry
from flip.monitoring.history.events import EventLog
from flip.monitoring.history.incidents import Incidents
from flip.monitoring.history.membership_log import MembershipLogger
from flip.monitoring.movement.moves import MoveTracker
from flip.monitoring.unit_watch import UnitWatch
from flip.monitoring.unsafe_watch import UnsafeWatch
from flip.process.programs.queue import ProgramControl
from flip.reconciler.checks.health import HealthChecks
from flip.reconciler.exits.shutdown import Shutdown
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.supervision.acquire_failures import AcquireFailures
from flip.reconciler.supervision.state_hooks import StateHooks
from flip.reconciler.supervision.voter_watch import VoterWatch
lazy from flip.addresses.diagnosis.witness_routes import WitnessRoutes
lazy from flip.addresses.neighbours.hooked import HookedAddresses
lazy from flip.addresses.service import AddressService
lazy from flip.cloud.service import CloudRouting


class NodeParts(Protocol):
    """The parts of one running node.

    Only commands, the status, and the alarms and alerts that derive from it get all of them.

    :ivar started: the start time, on `clock`.
    :ivar moves: records move events in `events`.
    :ivar hold_down: this node's hold-down period as a lease voter.
    :ivar health: the health checks of this node's systems.
    :ivar consensus: agrees on configuration revisions; None if this node does not participate.
    :ivar adopted: whether this run adopted the resources of the previous one (R9).
    :ivar shutdown: knows what a stopping node waits for.
    :ivar notifiers: the notify scripts and, in a daemon, the notify programs.
    :ivar units: finds faulty and stray units.
    :ivar unsafe: finds unsafe set-ups.
    :ivar admission: keeps a new node from serving with one.
    :ivar hooked_addresses: in a daemon, what applies R10 to the VIPs of `ip_up`.
    :ivar voter_watch: knows which lease voters this node lacks.
    :ivar witness_routes: in a daemon, finds the witnesses that are behind a VIP or a peer.
    :ivar incidents: marks the events that a lasting failure repeats.
    :ivar stepper: runs the reports that are too long for one turn of the event loop.
    :ivar invited: whether this run began with only the file of an invitation.
    """

    clock: IReactorTime
    stepper: Stepper
    started: float
    journal: Journal
    membership: Membership
    reconciler: Reconciler
    state_hooks: StateHooks
    acquire_failures: AcquireFailures
    membership_log: MembershipLogger
    alarms: AlarmRegistry
    events: EventLog
    moves: MoveTracker
    lease_client: LeaseClient
    lease_server: LeaseServer
    hold_down: VoterHoldDown
    health: HealthChecks
    consensus: ConsensusService | None
    shutdown: Shutdown
    units: UnitWatch
    unsafe: UnsafeWatch
    admission: Admission
    voter_watch: VoterWatch
    incidents: Incidents
    witness_routes: WitnessRoutes | None
    adopted: bool
    invited: bool
    notifiers: list[ProgramControl]
    hooked_addresses: list[HookedAddresses]

    @property
    def config(self) -> Config:
        """The active configuration."""

    @property
    def guard(self) -> Guard | None:
        """The lease watchdog; None if no system needs one."""

    @property
    def addresses(self) -> AddressService | None:
        """The provider of VIPs; None until a system needs it."""

    @property
    def cloud(self) -> CloudRouting | None:
        """What has a cloud route this node's VIPs; None until a system needs that."""


class RunningNode(Protocol):
    """A node, for the services that are built before it has opened its state directory."""

    @property
    def parts(self) -> NodeParts:
        """The node's parts, from its start on."""
