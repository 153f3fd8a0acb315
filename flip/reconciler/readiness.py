"""When this node may take and let go (R1), and what it says of itself meanwhile."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.membership.service import Membership
from flip.reconciler.eligibility import Eligibility
from flip.reconciler.hook_queue import PassScheduler
from flip.wire.eligibility import EligibilityState
from flip.wire.messages import Status

CANNOT_SETTLE = "it has not caught up with a quorum"
INDULGENCE = 6  # times as long a slow node of a large cluster may take


class Readiness:
    """Follows membership's `in_touch` and `settled`.

    :param delay: seconds between settling and acting, so that what several nodes
        learn at a start becomes one plan.
    :param timeout: seconds out of touch after which a node counts as isolated.
    :param patience: seconds that a node in touch may take to settle before it says so.
    :param large: whether this is one of many. A move that is soon taken back costs all of them
        more than its data is worth: sixty nodes that start on one host would not come to rest.
    :param new: whether this node may be new: it has no memory of an earlier life.
    :param eligibility: where a node says that it cannot settle.
    :ivar open: whether this node may take and let go.
    :ivar isolated: whether it has been out of touch for long.
    :ivar leaving: whether it stops, and lets go of everything.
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
        self._new = new
        self._clock = clock
        self._membership = membership
        self.switch(delay=delay, timeout=timeout, patience=patience, large=large)
        self._turn = turn
        self._eligibility = eligibility
        self._timers: dict[str, IDelayedCall] = {}

    def switch(self, *, delay: float, timeout: float, patience: float, large: bool) -> None:
        """Go by other times; what waits already waits as it did."""
        self._delay = delay
        self._timeout = timeout
        self._patience = patience
        self._large = large

    @property
    def in_touch(self) -> bool:
        """Whether this node reaches a quorum."""
        return self._membership.in_touch

    def update(self) -> None:
        """Look at membership again."""
        if self._membership.in_touch:
            self._cancel("strangeness")
            self._cancel("isolation")
            self._set(isolated=False)
        else:
            self._after("isolation", self._timeout, lambda: self._set(isolated=True))
        if self._membership.settled:
            self._cancel("patience")
            self._new = False
            self._eligibility.admit(CANNOT_SETTLE)
            if not self.open:
                self._after("opening", self._delay, self.enter)
        else:
            self._cancel("opening")
            if self._membership.in_touch:
                self._wait("patience", self._patience)
            else:
                # Out of touch it cannot be helped: the others decide by their votes. But nobody
                # votes about a newcomer whom most files do not list yet.
                self._cancel("patience")
                if self._new:
                    self._wait("strangeness", self._timeout)
            self._say(Status.JOINING)
            self._set(open=False)

    def enter(self) -> None:
        """Act from now on, and say so: not sooner, for on this word others let go."""
        self._say(Status.ACTIVE)
        self._set(open=True)

    def leave(self) -> None:
        """From now on the status is for the departure to say."""
        self.leaving = True
        self._turn.ask()

    def stay(self) -> None:
        """It does not stop after all."""
        self.leaving = False
        self.update()
        self._turn.ask()

    def stop(self) -> None:
        """Cancel all timers."""
        for name in list(self._timers):
            self._cancel(name)

    def _say(self, status: Status) -> None:
        if not self.leaving:
            self._membership.amend(status=status)

    def _set(self, *, open: bool | None = None, isolated: bool | None = None) -> None:
        before = self.open, self.isolated
        self.open = self.open if open is None else open
        self.isolated = self.isolated if isolated is None else isolated
        if (self.open, self.isolated) != before:
            self._turn.ask()

    def _wait(self, name: str, seconds: float, times: int = 1) -> None:
        """Say that this node has not settled, if it does not within so many seconds."""
        self._after(name, seconds, partial(self._waited, name, seconds, times))

    def _waited(self, name: str, seconds: float, times: int) -> None:
        if self._large and times < INDULGENCE and not self._membership.health.keeps_up:
            self._cancel(name)
            self._wait(name, seconds, times + 1)
        else:
            self._eligibility.exclude(CANNOT_SETTLE, None, standing=EligibilityState.FAILING)

    def _after(self, name: str, seconds: float, call: Callable[[], None]) -> None:
        """Call once, unless that is pending or has happened since the last `_cancel`."""
        if name not in self._timers:
            self._timers[name] = self._clock.callLater(seconds, call)

    def _cancel(self, name: str) -> None:
        timer = self._timers.pop(name, None)
        if timer is not None and timer.active():
            timer.cancel()
