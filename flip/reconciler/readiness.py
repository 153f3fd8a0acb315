"""The gate for acquiring and releasing resources (R1), and the status that peers see."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.membership.service import Membership
from flip.reconciler.eligibility import Eligibility
from flip.reconciler.hook_queue import PassScheduler
from flip.wire.eligibility import ExclusionCause
from flip.wire.messages import Status

INDULGENCE = 6  # timeout multiplier for a slow or new node in a large cluster


class Readiness:
    """Tracks whether this node may act, from the membership's `in_touch` and `settled`.

    :param delay: seconds between becoming ready and acting, so that nodes that start together cause
        a single placement.
    :param timeout: seconds without quorum after which this node is isolated.
    :param patience: seconds that a node with quorum may take to become ready before it declares
        itself ineligible.
    :param large: whether the cluster is large. There, a move that is soon reverted costs more than
        it gains: sixty nodes that start on one host would never converge.
    :param new: whether this node may be new, because it has no state from a previous run.
    :param eligibility: receives the exclusion when this node does not become ready.
    :ivar open: whether this node may acquire and release resources.
    :ivar isolated: whether this node has been without quorum for `timeout`.
    :ivar leaving: whether this node is stopping and releasing everything.
    :ivar exiting: whether it is leaving because its process is about to exit.
    """

    def __init__(
        self,
        clock: IReactorTime,
        membership: Membership,
        turn: PassScheduler,
        eligibility: Eligibility,
        *,
        delay: float,
        timeout: float,
        patience: float,
        large: bool,
        new: bool = False,
    ) -> None:
        self.open = False
        self.isolated = False
        self.leaving = False
        self._vacating: set[str] = set()
        self._suspended = self.exiting = False
        self._new = new
        self._clock = clock
        self._membership = membership
        self.switch(delay=delay, timeout=timeout, patience=patience, large=large)
        self._turn = turn
        self._eligibility = eligibility
        self._timers: dict[str, IDelayedCall] = {}

    def switch(self, *, delay: float, timeout: float, patience: float, large: bool) -> None:
        """Apply new timeouts; running timers are not affected."""
        self._delay = delay
        self._timeout = timeout
        self._patience = patience
        self._large = large

    @property
    def in_touch(self) -> bool:
        """True while this node has quorum."""
        return self._membership.in_touch

    def has_quorum(self) -> bool:
        """Return `in_touch` after checking for a stall, for code that runs from its own timer."""
        self._membership.check_pulse()
        return self.in_touch

    def on_quorum(self, observer: Callable[[], None]) -> None:
        """Call `observer` whenever `in_touch` may have changed."""
        self._membership.on_touch(observer)

    def update(self) -> None:
        """Re-evaluate the quorum and readiness state."""
        if self._membership.in_touch:
            self._cancel("strangeness")
            self._cancel("isolation")
            self._set(isolated=False)
        else:
            self._after("isolation", self._timeout, lambda: self._set(isolated=True))
        if self._membership.settled:
            self._cancel("patience")
            self._new = False
            self._eligibility.remove(ExclusionCause.NOT_READY)
            if not self.open and not self._suspended:
                self._after("opening", self._delay, self.enter)
        else:
            self._cancel("opening")
            if self._membership.in_touch:
                self._wait("patience", self._patience)
            else:
                # Without quorum, the peers' failure votes decide. A new node is the exception,
                # because peers whose configuration does not list it yet cannot vote on it.
                self._cancel("patience")
                if self._new:
                    self._wait("strangeness", self._timeout)
            self._publish_status(Status.JOINING)
            self._set(open=False)

    def enter(self) -> None:
        """Start acting and publish the active status, on which peers release to this node."""
        self._publish_status(Status.ACTIVE)
        self._set(open=True)

    def leave(self, *, final: bool = False) -> None:
        """Begin leaving; from here on, the shutdown procedure sets the status.

        :param final: the process is about to exit, so `stay` has no effect.
        """
        self.exiting |= final
        self.leaving = True
        self._turn.ask()

    def vacate(self, system: str) -> None:
        """Release everything in one system, as if this node were leaving."""
        self._vacating.add(system)
        self._turn.ask()

    def reoccupy(self) -> None:
        """Undo `vacate` for all systems."""
        self._vacating.clear()
        self._turn.ask()

    def leaves(self, system: str) -> bool:
        """Return whether this node is releasing everything in a system in order to exit."""
        return self.leaving or system in self._vacating

    def suspend(self, suspended: bool) -> None:
        """Stop acting, so that peers release nothing to this node; or resume."""
        self._suspended = suspended
        if suspended:
            self._cancel("opening")
            self._publish_status(Status.JOINING)
            self._set(open=False)
        else:
            self.update()

    def stay(self) -> None:
        """Cancel `leave`."""
        self.leaving = self.exiting
        self.update()
        self._turn.ask()

    def stop(self) -> None:
        """Cancel all timers."""
        for name in list(self._timers):
            self._cancel(name)

    def _publish_status(self, status: Status) -> None:
        if not self.leaving:
            self._membership.amend(status=status)

    def _set(self, *, open: bool | None = None, isolated: bool | None = None) -> None:
        before = self.open, self.isolated
        self.open = self.open if open is None else open
        self.isolated = self.isolated if isolated is None else isolated
        if (self.open, self.isolated) != before:
            self._turn.ask()

    def _wait(self, name: str, seconds: float, times: int = 1) -> None:
        """Declare this node ineligible unless it becomes ready within `seconds`."""
        self._after(name, seconds, partial(self._waited, name, seconds, times))

    def _waited(self, name: str, seconds: float, times: int) -> None:
        excused = self._new or not self._membership.health.keeps_up
        if self._large and not self._has_active_peer():
            self._cancel(name)
            self._wait(name, seconds)  # no node could take over
        elif self._large and times < INDULGENCE and excused:
            self._cancel(name)
            self._wait(name, seconds, times + 1)
        else:
            self._eligibility.add(ExclusionCause.NOT_READY)

    def _has_active_peer(self) -> bool:
        roster = self._membership.roster
        records = (roster[id].record for id in roster.others if roster.present(id))
        return any(record and record.status == Status.ACTIVE for record in records)

    def _after(self, name: str, seconds: float, call: Callable[[], None]) -> None:
        """Schedule a call, unless the named timer is pending or has fired since `_cancel`."""
        if name not in self._timers:
            self._timers[name] = self._clock.callLater(seconds, call)

    def _cancel(self, name: str) -> None:
        timer = self._timers.pop(name, None)
        if timer is not None and timer.active():
            timer.cancel()
