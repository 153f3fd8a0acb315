"""R3: who could not hold what it was given stays out until something shows that it can.

To try again costs those whom others serve well: each try is a handoff to a server that fails,
and one back. So time alone lets nobody in where others serve. What does:

- it held data of the system well for `CALM` before: that earns one more try, of one `alive`,
  after `retry_after`;
- nobody else serves what it failed at, after `retry_after`. Where others serve the rest, which
  a division without this node would move, that time doubles with each failure;
- what the system's provider can try without anybody's noticing fails no more;
- a health check passes again, or a link is back: once each, for what comes and goes says nothing
  about a hook that fails;
- a new start, unless the last ones ended the same way: the journal knows, and who is restarted
  every minute would silence others every minute;
- the hook's program or the configuration is not the one that failed;
- an operator's `flip retry`;
- `alive` ended well after all: when all servers have failed, all are tried (`eligibility`).
"""

from __future__ import annotations

import math
import os
from collections.abc import Callable, Iterable
from functools import cached_property
from zlib import crc32

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.config import System
from flip.config.declarations import ONE_OWNER
from flip.errors import HookFailed
from flip.journal.journal import EventDetails, Held, Journal, QuarantineRecord
from flip.log import Logger
from flip.reconciler.cluster_view import ClusterView
from flip.reconciler.eligibility import Eligibility
from flip.reconciler.resource_table import ResourceTable
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState

FAILING = "its alive hook kept failing"
VANISHING = "what it held kept vanishing"
CALM = 60.0  # seconds for which data has to be held well for that to count
LOSSES = 3  # times that a data point vanishes, each within `CALM` of the last, until it goes
BRIEF = 1.5  # seconds in which several are one: somebody restarts the host's network
SOONEST = 1.0  # seconds, at least, between two looks at what others serve
LONGEST = 64  # times `retry_after` that are waited at most
PROVEN, DISTRUSTED = 1, -2  # of what the journal remembers; a start is no reason below the latter

Trial = Callable[[str], Deferred[None]]  # of what would be needed for a data point

_log = Logger()


class Quarantine:
    """Keeps this node out of one system.

    :ivar given_up: what it failed to bring up and let go of, and why.
    """

    def __init__(
        self,
        resource_table: ResourceTable,
        clock: IReactorTime,
        eligibility: Eligibility,
        cluster_view: ClusterView,
        journal: Journal,
    ) -> None:
        self.given_up: dict[str, str] = {}
        self._resource_table = resource_table
        self._clock = clock
        self._eligibility = eligibility
        self._cluster_view = cluster_view
        self._journal = journal
        self._cause: str | None = None
        self._earned = False  # one more try
        self._trying = False  # that is under way
        self._failed: set[str] = set()
        self._nothing_held = False  # when it gave up: whatever comes up now is a change
        self._looks = 0  # since then, or since it let go
        self._in_the_way = False  # it has not yet
        self._unfit: set[str] = set()  # what else kept it out at the last turn
        self._mended: set[str] = set()  # what of that let it in since it last held data well
        self._losses: dict[str, tuple[int, float]] = {}  # how often in a row, the last time
        self._trial: Trial | None = None
        self._refused: bool | None = None  # whether a trial has failed since it gave up
        self._stopped = False
        self._look: IDelayedCall | None = None
        self._calm: IDelayedCall | None = None

    def try_with(self, trial: Trial) -> None:
        """Find out by this whether data could be held: it fails with `HookFailed` if not."""
        self._trial = trial

    def start(self, recorded: Iterable[Held]) -> None:
        """Stay out where the last lives ended so.

        :param recorded: what the last one held of this system, by its journal.
        """
        if self._trust == 0 and any(held.phase is Phase.HELD for held in recorded):
            self._trust = PROVEN
        elif self._trust <= DISTRUSTED:
            self._keep_out(FAILING, "alive kept failing after the last starts")

    def switch(self) -> None:
        """Go by another configuration, as the book does: what is another one now did not fail."""
        configured = self._system.points
        self.given_up = {one: why for one, why in self.given_up.items() if one in configured}
        self._failed = {one for one in self._failed if one in configured}
        before = self.__dict__.pop("_version", None)
        if self._cause is not None and before is not None and self._version != before:
            self._let_in("its hook is another one now")

    def retire(self) -> None:
        """Leave its system to another keeper, for which that is a new start.

        What this one said nobody else would take back.
        """
        self._let_in("the system is run in another way now")

    def stop(self) -> None:
        """Cancel all timers."""
        self._stopped = True
        for call in (self._look, self._calm):
            if call is not None:
                call.cancel()
        self._look = self._calm = None

    @property
    def _system(self) -> System:
        return self._resource_table.system

    @property
    def alarm(self) -> str:
        """What an operator has to know, empty while this node is not kept out."""
        if self._cause is None:
            return ""
        return f"{self._system.name}: {self._cause}, so others serve its data; {self._prospect()}"

    @property
    def lasts(self) -> bool:
        """Whether this node is kept out, and not let in while others serve and nothing changes."""
        return self._cause is not None and not self._earned

    @property
    def attempts(self) -> int:
        """How often `alive` may fail in a row before others take over."""
        return 1 if self._trying else self._system.alive_attempts

    def gave_up(self, datum: str, error: str) -> None:
        """`alive` failed too often: others take over, if there are any."""
        if not self._can_yield():
            return
        if self._cause is None:
            self._distrust()
            self._keep_out(FAILING, "alive kept failing here")
        self.given_up[datum] = error

    def lost(self, datum: str) -> None:
        """What was held was not here any more, and is put back.

        Who cannot keep it yields, if there is anybody to yield to. When all are equally bad the
        last one keeps it.
        """
        now = self._clock.seconds()
        times, last = self._losses.get(datum, (0, -math.inf))
        if now - last < BRIEF:
            return
        times = times + 1 if now - last < CALM else 1
        self._losses[datum] = times, now
        self._stir()
        if times >= LOSSES and self._cause is None and self._can_yield():
            self._distrust()
            self.given_up[datum] = f"it vanished {times} times"
            self._keep_out(VANISHING, f"{datum} vanished {times} times here")

    def _can_yield(self) -> bool:
        """Whether others can take what this node does not hold."""
        return self._system.type in ONE_OWNER and not self._cluster_view.alone(self._system.name)

    def forgive(self) -> None:
        """An operator says that it can serve."""
        self._trust = 0
        self._mended.clear()
        self._losses.clear()
        self._let_in("'flip retry'")

    def update(self) -> None:
        """Look at what is held here, and what is mended; to be called in each turn."""
        before, self._unfit = self._unfit, self._eligibility.unfit(self._system.name)
        for what in sorted(before - self._unfit - self._mended):
            # It may have been the cause of the failures as well.
            if self._cause is not None:
                self._mended.add(what)
                self._let_in(f"not so any more: {what}")
        holds = Phase.HELD in self._resource_table.claims().values()
        if self._cause is None:
            if not holds:
                self._stir()
            elif self._calm is None and (self._trust < PROVEN or self._trying):
                self._calm = self._clock.callLater(CALM, self._prove)
        elif self._cause == FAILING:
            up = (self._holds(datum) for datum in self._failed if datum not in self.given_up)
            if any(up) or (self._nothing_held and holds):
                self._let_in("alive ended well")
            else:
                self._failed.update(self.given_up)
                if self._trial is not None and self._refused is None:
                    self._try(self._trial)
                self._make_way()

    def _make_way(self) -> None:
        """The others' time to take what failed begins when this node has let go of it."""
        before, self._in_the_way = self._in_the_way, any(map(self._claims, self._failed))
        if before and not self._in_the_way and self._look is not None:
            self._look.cancel()
            self._look, self._looks = None, 0
            self._look_later()

    @property
    def _trust(self) -> int:
        """`PROVEN` after it held data well, one less for each time that it gave up since."""
        known = self._journal.trust(self._system.name)
        # What other hooks did, or these with another configuration, says nothing of these.
        return known.level if known.level >= 0 or known.version == self._version else 0

    @_trust.setter
    def _trust(self, level: int) -> None:
        if level != self._trust:
            trust = QuarantineRecord(level, self._version if level < 0 else 0)
            self._journal.remember_trust(self._system.name, trust)

    @cached_property
    def _version(self) -> int:
        """Another number when a hook's program or its configuration is another one."""
        system, version = self._system, 0
        configs = (system.config, *(point.config for point in system.special.values()))
        programs = (path for hook in self._resource_table.hooks.values() for path in hook.argv)
        for one in (system.hook_timeout, *configs, *((path, _stamp(path)) for path in programs)):
            version = crc32(repr(one).encode(errors="backslashreplace"), version)
        return version

    def _distrust(self) -> None:
        self._earned = self._trust >= PROVEN
        self._trust -= 1

    def _prove(self) -> None:
        self._calm = None
        self._trust = PROVEN
        self._trying = False
        self._mended.clear()

    def _stir(self) -> None:
        """What is held now is not held well, or no more."""
        if self._calm is not None:
            self._calm.cancel()
            self._calm = None

    def _keep_out(self, cause: str, what: str) -> None:
        self._stir()
        self._cause, self._trying, self._in_the_way = cause, False, False
        self._looks, self._refused = 0, None
        self._failed = set(self.given_up)
        self._nothing_held = not any(map(self._holds, self._resource_table.holdings))
        text = (
            f"{self._system.name}: {what}, so others take over; {self._prospect()}"
            " ('flip retry' gives it data at once)"
        )
        _log.error("{text}", text=text)
        self._journal.note_event("gave-up", text, EventDetails(self._system.name))
        self._eligibility.exclude(cause, None, (self._system.name,), EligibilityState.FAILING)
        self._look_later()

    def _prospect(self) -> str:
        if self._earned:
            return f"this node tries once more after {self._system.retry_after:g} s"
        return "this node is given none before something shows that it can hold it"

    def _let_in(self, why: str) -> None:
        if self._cause is None:
            return
        cause, self._cause, self._earned = self._cause, None, False
        if self._look is not None:
            self._look.cancel()
            self._look = None
        self.given_up.clear()
        text = f"{self._system.name}: this node may be given data again ({why})"
        _log.info("{text}", text=text)
        self._journal.note_event("let-in", text, EventDetails(self._system.name))
        self._eligibility.admit(cause, self._system.name)

    def _look_later(self) -> None:
        if self._stopped or self._look is not None:
            return
        pause = max(SOONEST, self._system.retry_after)
        self._look = self._clock.callLater(pause, self._look_again)

    def _look_again(self) -> None:
        self._look = None
        self._looks += 1
        before = self._version
        del self._version  # to be found out anew
        if self._version != before:
            self._let_in("its hook is another one now")
        elif self._trial is not None and self._refused:
            self._try(self._trial)
        elif self._earned:
            self._trying = True
            self._let_in("it held its data well before")
        elif self._is_steady():
            self._let_in("what it holds stays")
        elif self._is_needed():
            self._let_in("nobody else serves what it failed at")
        else:
            self._look_later()

    def _try(self, trial: Trial) -> None:
        """See whether what failed would do so without any data, and once it did: still?"""
        before, self._refused = self._refused, False

        def passed(_: None) -> None:
            if before:
                self._let_in("what it needs for that works again")

        def failed(failure: Failure) -> None:
            failure.trap(HookFailed)
            self._refused = True
            if before and self._cause is not None:
                self._look_later()

        trial(min(self._failed or self._system.data)).addCallbacks(passed, failed).addErrback(
            lambda failure: _log.failure("a trial could not be carried out", failure)
        )

    def _is_steady(self) -> bool:
        """Whether what vanished has not done so for long, though nobody better took it."""
        now = self._clock.seconds()
        return self._cause == VANISHING and all(
            self._holds(datum) and now - self._losses[datum][1] >= CALM for datum in self._failed
        )

    def _is_needed(self) -> bool:
        """Whether others have had the time to take what failed here, and have not."""
        if self._in_the_way or any(map(self._served, self._failed or self._system.data)):
            return False
        disturbs = any(map(self._served, self._system.data))
        doublings = max(0, -self._trust - 1) if disturbs else 0
        return self._looks >= min(1 << doublings, LONGEST)

    def _served(self, datum: str) -> bool:
        """Whether another member holds a data point, and is not known to serve it badly."""
        name = self._system.name
        standings = self._cluster_view.standings(name)
        holders = (
            id
            for id, phase in self._cluster_view.claims(name, datum).items()
            if phase is Phase.HELD
        )
        return any(standings.get(id) is not EligibilityState.UNFIT for id in holders)

    def _claims(self, datum: str) -> bool:
        holding = self._resource_table.holdings.get(datum)
        return holding is not None and holding.phase is not None

    def _holds(self, datum: str) -> bool:
        holding = self._resource_table.holdings.get(datum)
        return holding is not None and holding.phase is Phase.HELD


def _stamp(path: str) -> tuple[int, int] | None:
    try:
        found = os.stat(path)
    except OSError:
        return None
    return found.st_mtime_ns, found.st_size
