"""The ways in which a running node ends: it leaves, it restarts, or it yields to a duplicate."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from msgspec import Raw
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.addresses.on_demand import OnDemandAddresses
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import ReportAlarm
from flip.cluster.leases.voter import Voter
from flip.cluster.membership.service import Membership
from flip.process.part import Part
from flip.process.programs.queue import ProgramControl
from flip.process.programs.runner import HookProcesses
from flip.reconciler.candidacy.lifecycle import Departure
from flip.reconciler.exits.restart import GracefulRestart
from flip.reconciler.exits.shutdown import RetryPolicy, Shutdown
from flip.reconciler.exits.voter_exit import VoterExit
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.restart_ticket import RestartTicket


class NodeExit:
    """Releases or keeps a node's resources at the end of its run.

    :param programs: the state hooks and notify scripts, which must finish before the node leaves.
    :param memories: returns what the node's parts remember, for the next run.
    :param failed: called when this node must exit, after it has released its resources.
    :param report_exit: sends the last alerts, given the systems that the node has released.
    :param in_cutover: returns whether `flip cutover` runs on this host.
    """

    def __init__(
        self,
        clock: IReactorTime,
        membership: Membership,
        reconciler: Reconciler,
        addresses: OnDemandAddresses,
        voter: Voter,
        shutdown: Shutdown,
        restart: GracefulRestart,
        *,
        programs: Sequence[ProgramControl],
        alarm: ReportAlarm,
        memories: Callable[[], dict[str, Raw]],
        failed: Callable[[], None],
        report_exit: Callable[[Sequence[str]], Awaitable[None]],
        in_cutover: Callable[[], bool],
    ) -> None:
        self._clock = clock
        self._membership = membership
        self._reconciler = reconciler
        self._addresses = addresses
        self._voter = voter
        self._shutdown = shutdown
        self._restart = restart
        self._programs = programs
        self._alarm = alarm
        self._memories = memories
        self._failed = failed
        self._report_exit = report_exit
        self._in_cutover = in_cutover

    async def leave(self) -> RestartTicket | None:
        """Leave the cluster, or keep the resources if a graceful restart has set a deadline.

        :return: the ticket for the next run, or None if the process exits.
        """
        deadline = self._restart.deadline
        if deadline is None:
            return await self._hand_over()
        return await self._keep_resources(deadline)

    async def _hand_over(self) -> RestartTicket | None:
        """Release everything and leave. If the process restarts, keep only the memories."""
        held = self._held_until_stop()
        voter_exit = None
        if not self._restart.stage.replaces:  # the process exits
            self._restart.cancel()
            voter_exit = VoterExit(self._clock, self._membership, self._voter)
        await self._shutdown.leave(self._programs, voter_exit)
        if self._restart.stage.replaces:  # the process executes the installed version
            return RestartTicket(deadline=0.0, memories=self._memories())
        # A cutover keeps the VIPs served, until keepalived has them or flip has started again.
        if not self._in_cutover():
            await self._report_exit(held)
        return None

    def _held_until_stop(self) -> list[str]:
        """Return the systems with claims, and those that an early handover may have released."""
        reconciler = self._reconciler
        handed_over = filter(reconciler.eligibility.is_about_to_stop, reconciler.systems)
        return [*reconciler.claims(), *handed_over]

    async def _keep_resources(self, deadline: float) -> RestartTicket:
        """Return the ticket with which the next run adopts the resources until `deadline`."""
        addresses = self._addresses.service
        if addresses is not None:
            await addresses.extend(deadline)
        return self._restart.ticket(
            deadline,
            anchors=addresses.anchors if addresses else {},
            muted=addresses.gate.leave_muted() if addresses else None,
            memories=self._memories(),
        )

    def duplicate_found(self, younger: bool) -> None:
        """Report a second process with this node's ID; exit if this one is the younger."""
        prefix = f"duplicate node ID {self._membership.roster.me}"
        if not younger:
            message = f"{prefix}: the other process started later and must exit"
            self._alarm(AlarmCode.DUPLICATE_ID, message)
            return
        message = f"{prefix}: this process started later, so it releases its resources and exits"
        self._alarm(AlarmCode.DUPLICATE_ID, message)
        self._shutdown.policy = RetryPolicy.BOUNDED  # it is mute, so its claims protect nothing
        released = self._shutdown.release(Departure.DUPLICATE)
        Deferred.fromCoroutine(released).addBoth(lambda _: self._failed())


class UnfinishedHooks(Part):
    """Keeps the hooks of this run from undoing the work of the next one."""

    def __init__(self, runner: HookProcesses, shutdown: Shutdown) -> None:
        self._runner = runner
        self._shutdown = shutdown

    async def stop(self) -> None:
        """Kill the hooks that still run, unless the node has left the cluster in order."""
        if not self._shutdown.left:
            await self._runner.end_all()
