"""Graceful restart (R9): the node exits without releasing, and its next run adopts the resources.

The peers are told first, and do not vote against the node for `RESTART_GRACE` seconds. Resources
whose safety depends on a lease that the restart could outlast are handed over instead.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.config import System
from flip.errors import CannotRestart
from flip.journal.journal import Journal
from flip.log import few
from flip.membership.service import Membership
from flip.process.memories import Memories
from flip.reconciler.notify_scripts import NotifyScriptRunner
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.releases import RetryPolicy, awaited_releases
from flip.reconciler.restart_ticket import MutedVips, RestartTicket
from flip.reconciler.state_hooks import StateHooks
from flip.reconciler.verification import CHECK
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState, ExclusionCause
from flip.wire.messages import RESTART_GRACE, RestartState

PREPARE_LIMIT = 30.0  # seconds to wait for an idle moment; slow releases extend it
AFTER_RELEASE = 5.0  # seconds of that wait that remain after a slow release
ACK_LIMIT = 3.0  # seconds for the peers to acknowledge the announcement
TCP_LIMIT = 0.5  # seconds of that time for telling the peers that answer no pings
BACKOFF = 1.0  # maximum seconds to wait after two nodes have announced a restart at once
POLL = 0.02  # seconds


def must_hand_over(system: System) -> bool:
    """Return whether a system promises a single owner by a lease that a restart could outlast.

    The grants of an exclusive system belong to one run, so they never cover a restart.
    """
    addressing = system.addressing
    if addressing is not None and addressing.wait_for_lease:
        return system.exclusive or addressing.kernel_lease < RESTART_GRACE
    return system.exclusive


class GracefulRestart:
    """Brings a node into a state in which it can exit without releasing its resources.

    :ivar begun: whether `prepare` has been called.
    :ivar deadline: the end of the announced grace period, once `prepare` has succeeded.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: random.Random,
        membership: Membership,
        reconciler: Reconciler,
        state_hooks: StateHooks,
        journal: Journal,
        notify_scripts: NotifyScriptRunner,
    ) -> None:
        self.deadline: float | None = None
        self._clock = clock
        self._rng = rng
        self._membership = membership
        self._reconciler = reconciler
        self._state_hooks = state_hooks
        self._journal = journal
        self._notify_scripts = notify_scripts
        self.begun = self._cancelled = False
        self._began = self._limit = 0.0
        self._sleep: Deferred[None] | None = None

    async def prepare(self) -> str | None:
        """Announce the restart to the peers. The caller must then stop the node.

        :returns: None on success, or the reason why the node must hand over everything instead.
        :raises CannotRestart: the node is already restarting, or is stopping.
        """
        if self.begun or self._cancelled:
            raise CannotRestart("It is already restarting or stopping.")
        self.begun = True
        self._began = self._clock.seconds()
        self._limit = self._began + PREPARE_LIMIT
        while (reason := self._obstacle()) is None:
            if (reason := await self._wait(self._busy)) is not None:
                break
            announced = self._clock.seconds()
            self._publish(RestartState.RESTARTING)
            await self._tell_silent_peers()
            if (reason := await self._acknowledged(announced)) is not None:
                break
            if self._busy() is None and self._obstacle() is None:
                self.deadline = announced + RESTART_GRACE
                return None
            self._publish(RestartState.SUPPORTED)
            await self._pause(self._rng.uniform(POLL, BACKOFF))
        self._publish(RestartState.SUPPORTED)
        return reason

    def cancel(self) -> None:
        """Abandon the restart, because the node stops."""
        self._cancelled, self.deadline = True, None
        self._membership.own.amend(restart=RestartState.SUPPORTED)
        if self._sleep is not None:
            self._sleep.cancel()

    def ticket(
        self,
        deadline: float,
        anchors: Mapping[str, str],
        muted: MutedVips | None = None,
        memories: Memories | None = None,
    ) -> RestartTicket:
        """Return the node's current state, for its next run."""
        systems, standing = self._reconciler.systems, self._reconciler.eligibility.standing
        holdings = (one for system in systems.values() for one in system.holdings.values())
        unsure = frozenset(one for one in systems if Phase.UNSURE in systems[one].claims().values())
        return RestartTicket(
            deadline,
            frozenset(name for name in systems if standing(name) is EligibilityState.FIT),
            unsure,
            dict(anchors),
            reannounce=any(one.again or one.running == "alive" for one in holdings),
            state_hooks_pending=not self._state_hooks.idle or bool(unsure),
            penalized={name: self._reconciler.eligibility.penalized(name) for name in systems},
            roles=self._notify_scripts.reported,
            muted=muted,
            memories=dict(memories or {}),
        )

    def _peers(self) -> list[str]:
        """Return the peers that could vote against this node while it restarts."""
        roster, reachable = self._membership.roster, self._membership.quorum_tracker.reachable
        return [id for id in roster.others if roster.present(id) and reachable.get(id, True)]

    def _obstacle(self) -> str | None:
        """Return why a graceful restart is impossible, or None."""
        if self._journal.error is not None or not self._journal.locked:
            return "the state database cannot be written"
        records = (self._membership.roster[id].record for id in self._peers())
        older = [one.member for one in records if one is not None and not one.restart]
        return f"the version on {few(older)} is too old" if older else None

    def _busy(self) -> str | None:
        """Start the necessary handovers; return what the restart has to wait for, or None."""
        if others := [id for id in self._peers() if id in self._membership.detector.grace]:
            return f"{few(others)} is restarting"
        for name, system in self._reconciler.systems.items():
            if must_hand_over(system.system) and system.claims():
                self._hand_over(name)
                return f"{name} has not been released"
            if any(one.running not in (None, CHECK) for one in system.holdings.values()):
                return f"a hook of {name} is running"
        if self._notify_scripts.running:
            return "a notify script is running"
        return "a state hook is running" if self._state_hooks.running else None

    def _hand_over(self, system: str) -> None:
        eligibility = self._reconciler.eligibility
        if not eligibility.has(ExclusionCause.RESTARTING, system):
            self._reconciler.readiness.vacate(system)
            eligibility.add(ExclusionCause.RESTARTING, (system,))

    def _publish(self, state: RestartState) -> None:
        self._reconciler.readiness.suspend(state is RestartState.RESTARTING)
        self._membership.own.amend(restart=state)
        self._membership.push_to_all()

    async def _tell_silent_peers(self) -> None:
        """Try TCP, because only this daemon's answers keep such a peer from using its witness."""
        membership, limit = self._membership, self._clock.seconds() + TCP_LIMIT
        outvoted = membership.witness is not None and membership.in_touch
        silent = membership.quorum_tracker.unreachable() if outvoted else []
        for id in silent:
            membership.sync.begin(id)
        while silent and membership.sync.busy and self._clock.seconds() < limit:
            await self._pause(POLL)

    async def _acknowledged(self, announced: float) -> str | None:
        """Wait until every peer has answered a ping with the announcement; else return why not."""
        last_ack = self._membership.quorum_tracker.last_ack
        while silent := [id for id in self._peers() if last_ack.get(id, -1.0) <= announced]:
            if self._clock.seconds() >= announced + ACK_LIMIT:
                return f"{few(silent)} did not acknowledge the announcement"
            await self._pause(POLL)
            await gatherResults([self._membership.consult(id) for id in silent])
            self._check_cancelled()
        return None

    async def _wait(self, reason: Callable[[], str | None]) -> str | None:
        """Wait until there is no reason; return the remaining one if the limit passes first."""
        while (found := reason()) is not None and self._clock.seconds() < self._limit:
            if self._releasing():
                self._limit = max(self._limit, self._clock.seconds() + AFTER_RELEASE)
            await self._pause(POLL)
        if found is None and self._clock.seconds() >= self._limit:
            found = "the node did not become idle"
        return found and f"{found} after {self._limit - self._began:.0f} s"

    def _releasing(self) -> bool:
        """Return whether a system that must be handed over has a release that is still in time."""
        reconciler, now = self._reconciler, self._clock.seconds()
        releases = awaited_releases(reconciler, RetryPolicy.BOUNDED, self._began, now)
        return any(reconciler.readiness.leaves(one.system) for one in releases)

    async def _pause(self, seconds: float) -> None:
        self._sleep = deferLater(self._clock, seconds)
        await self._sleep.addErrback(lambda cancelled: None)
        self._sleep = None
        self._check_cancelled()

    def _check_cancelled(self) -> None:
        if self._cancelled:
            raise CannotRestart("It was told to stop.")
