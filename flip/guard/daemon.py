"""The daemon's side of the guard: orders out, reports in, and another guard when one dies."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import assert_never

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.config import Config
from flip.errors import HookFailed
from flip.guard.fallback import FallbackGuard
from flip.guard.handle import GuardHandle, GuardLink
from flip.guard.interface import PATIENCE, Deadline, ForcedRelease, GuardHealth, Point, ReleaseStage
from flip.guard.messages import Begin, Ended, GuardPong, Kill, Note, Report, Run, Said, Started
from flip.guard.running import PASSED
from flip.guard.takeover import TakeoverLock
from flip.log import Logger
from flip.programs.call import HookCall, HookResult
from flip.programs.runner import Runner

SILENCE = 5.0  # seconds without an answer after which another guard is started beside one
ABSENCE = 10.0  # seconds without any guard that answers after which others should serve
LOOK = 0.05  # seconds between two looks at the deadlines while no guard answers
FIRST_PAUSE, LONGEST_PAUSE = 0.05, 5.0  # seconds before another try, when one did not get ready

_log = Logger()

Connect = Callable[[Callable[[Report], None], Callable[[], None]], GuardLink]


def longest_hook(config: Config) -> float | None:
    """The seconds that a hook of this server's exclusive systems may take; None: there is none."""
    systems = (config.systems[name] for name in config.me.systems)
    timeouts = (one.hook_timeout for one in systems if one.exclusive and one.provider is None)
    return max(timeouts, default=None)


@dataclass(slots=True)
class _Ordered:
    """A hook that was ordered.

    :ivar pid: of its program, while a guard runs it.
    :ivar killed: the guard was told to kill it.
    """

    call: HookCall
    done: Deferred[HookResult] = field(default_factory=Deferred)
    pid: int | None = None
    killed: bool = False

    @property
    def point(self) -> Point:
        return self.call.system, self.call.datum


class RemoteGuard:
    """A `flip.guard.interface.Guard` in another process.

    That one is dead is what the kernel says: its connection has ended. Then another one is
    started, gets every deadline before any other order, and has all the time that it needs. One
    that does not answer may have no processor, and is left alone as long as nothing depends on
    it: a deadline that passes is seen to by this process itself, for it evidently runs.

    :param connect: starts a guard and returns the connection, or raises OSError; it is
        given what takes its reports, and what hears of its end.
    :param runner: runs hooks in this process.
    :param turn: this process's place among the guards.
    :param longest: seconds that a hook may take, over all exclusive systems.
    """

    def __init__(
        self,
        clock: IReactorTime,
        connect: Connect,
        runner: Runner,
        turn: TakeoverLock,
        longest: float,
    ) -> None:
        self._clock = clock
        self._connect = connect
        self._longest = longest
        self._fallback = FallbackGuard(clock, runner, turn, longest, self._let_go_here)
        self._post: GuardHandle | None = None  # the guard that has the orders
        self._next: GuardHandle | None = None  # one beside it, should it never answer again
        self._patient_until = 0.0  # no other one is started beside it before
        self._stopped = False
        self._armed: dict[Point, Deadline] = {}
        self._gone: set[Point] = set()  # the guard let go of these, and remembers so
        self._left: dict[Point, float] = {}  # and this process of these: how long that took
        self._ordered: dict[int, _Ordered] = {}
        self._count = self._tries = self._restarts = 0
        self._looking: IDelayedCall | None = None
        self._starting: IDelayedCall | None = None
        self._trouble: str | None = None
        self._missing = 0.0  # the seconds without a guard that answers, while this process ran
        self._missed = 0.0  # when that was looked at last
        self._absence_observers: list[Callable[[bool], None]] = []
        self._let_go_observers: list[Callable[[ForcedRelease], None]] = []
        self._trouble_observers: list[Callable[[str | None], None]] = []

    def switch(self, longest: float) -> None:
        """Hooks may take so long from now on; of earlier ones some may still have to run."""
        longest = self._longest = max(longest, self._longest)
        self._fallback.switch(longest)
        for shift in self._shifts():
            shift.link.send(Begin(longest))

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a hook; see `Guard.run`."""
        if call.event == "down" and (call.system, call.datum) in self._left:
            return succeed(HookResult(self._left[call.system, call.datum]))
        self._count += 1
        ordered = self._ordered[self._count] = _Ordered(call)
        if self._post is not None:
            self._post.send(Run(self._count, call))
            self._look_soon()
        return ordered.done

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """Set deadlines; see `Guard.arm`."""
        acknowledged = self._gone.intersection(deadlines)
        if acknowledged:
            self.disarm(sorted(acknowledged))
        self._armed.update(deadlines)
        for point in deadlines:
            self._left.pop(point, None)
        for shift in self._shifts():
            shift.arm(deadlines)
        self._look_soon()

    def disarm(self, points: Iterable[Point]) -> None:
        """Forget deadlines; see `Guard.disarm`."""
        points = tuple(points)
        for point in points:
            self._armed.pop(point, None)
            self._gone.discard(point)
            self._left.pop(point, None)
        for shift in self._shifts():
            shift.disarm(points)
        self._look_soon()

    def kill(self, point: Point) -> None:
        """Kill an `alive`; see `Guard.kill`."""
        for number, ordered in list(self._ordered.items()):
            if ordered.point == point and ordered.call.event == "alive":
                ordered.killed = True
                if self._post is None:
                    self._fail(number, "cancelled")
        if self._post is not None:
            self._post.send(Kill(point))
            self._look_soon()

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        """Tell `observer` when the guard acts by itself."""
        self._let_go_observers.append(observer)

    def on_trouble(self, observer: Callable[[str | None], None]) -> None:
        """Tell `observer` what is wrong with the guard, None when it is well again."""
        self._trouble_observers.append(observer)

    def on_absence(self, observer: Callable[[bool], None]) -> None:
        """Tell `observer` when no guard has been there for long; see `Guard.on_absence`."""
        self._absence_observers.append(observer)

    @property
    def condition(self) -> GuardHealth:
        """How it is; see `Guard.condition`."""
        post = self._post
        pid, ready = (None, False) if post is None else (post.link.pid, post.ready)
        return GuardHealth(pid, ready, len(self._armed), self._restarts, self._trouble)

    def start(self) -> None:
        """Start a guard; see `Guard.start`."""
        self._stopped = False
        self._start()

    def stop(self) -> Deferred[None]:
        """Let it go; see `Guard.stop`."""
        self._stopped = True
        self._fallback.relieve()
        for timer in (self._looking, self._starting):
            if timer is not None:
                timer.cancel()
        self._looking = self._starting = None
        post, self._post = self._post, None
        self._dismiss_next()
        return succeed(None) if post is None else post.link.close()

    def _shifts(self) -> list[GuardHandle]:
        return [shift for shift in (self._post, self._next) if shift is not None]

    def _start(self) -> None:
        """Start a guard and give it every order that is open."""
        self._starting = None
        self._post = self._hire()
        self._give_orders()

    def _hire(self) -> GuardHandle | None:
        """A guard that knows the deadlines; None: it cannot be started, and is tried again."""
        hired: list[GuardHandle] = []
        try:
            link = self._connect(
                lambda report: self._received(hired[0], report), lambda: self._lost(hired[0])
            )
        except OSError as error:
            self._has_trouble(f"it cannot be started: {error.strerror or error}")
            self._start_later()
            return None
        shift = GuardHandle(self._clock, link, self._longest)
        hired.append(shift)
        shift.arm(self._armed)
        shift.ask()
        return shift

    def _start_later(self) -> None:
        self._tries += 1
        wait = min(LONGEST_PAUSE, FIRST_PAUSE * 2.0 ** min(self._tries - 1, 16))
        if self._post is None:
            self._starting = self._clock.callLater(wait, self._start)

    def _look_soon(self) -> None:
        if self._looking is None and not self._stopped:
            self._looking = self._clock.callLater(LOOK, self._look)

    def _look(self) -> None:
        # After a stall of this process its timers come first; the answer may be there.
        self._looking = self._clock.callLater(0, self._judge)

    def _judge(self) -> None:
        """A guard owes an answer, or there is none: see to what cannot wait for one."""
        self._looking = None
        post, now = self._post, self._clock.seconds()
        if post is not None:
            post.look(LOOK)
            if post.ready and post.silence < PATIENCE:
                if post.asked:
                    self._look_soon()
                return
        late = {point: one.down for point, one in self._armed.items() if one.at <= now}
        self._count_absence(now)
        if self._missing >= ABSENCE:
            self._refuse_alives()
        starting = post is None or not post.ready
        if self._missing >= (PATIENCE if starting else ABSENCE):
            # What an earlier life may have left, or what others wait for, must go.
            downs = (one for one in self._ordered.values() if one.call.event == "down")
            late |= {one.point: one.call for one in downs}
        if late:
            if post is not None and post.ready and not post.dismissed:
                # Nothing of it may go on beside what is done here, however late it wakes.
                self._has_trouble(
                    "it missed a deadline, so this node lets go itself, and starts another guard"
                )
                post.dismiss()
            self._fallback.let_go(late)
        elif post is not None and self._next is None and self._lacks_next(post, now):
            self._has_trouble(f"no answer for {post.silence:.0f} s; another is started beside it")
            self._next = self._hire()
        self._look_soon()

    def _refuse_alives(self) -> None:
        """What waits for a guard keeps others from serving."""
        for number, ordered in list(self._ordered.items()):
            if ordered.call.event == "alive":
                if self._post is not None:
                    self._post.send(Kill(ordered.point))
                self._fail(number, "no guard is there")

    def _count_absence(self, now: float) -> None:
        """At this look, too, no guard is there."""
        before = self._missing
        self._missing += min(now - self._missed, 2 * LOOK)
        self._missed = now
        if before < ABSENCE <= self._missing:
            for observer in self._absence_observers:
                observer(True)

    def _is_there(self) -> None:
        missing, self._missing = self._missing, 0.0
        if missing >= ABSENCE:
            for observer in self._absence_observers:
                observer(False)

    def _lacks_next(self, post: GuardHandle, now: float) -> bool:
        """Whether it may never answer again: stopped by a signal, say. A slow one soon does."""
        if not post.ready or post.silence < SILENCE or now < self._patient_until:
            return False
        self._patient_until = now + SILENCE
        return True

    def _dismiss_next(self) -> None:
        """It was not needed: it has run nothing, for the other one had all orders."""
        if self._next is not None:
            self._next.dismiss()
            self._next = None

    def _take_over(self) -> None:
        """The guard that was started beside a dead one has its post."""
        self._post, self._next = self._next, None
        self._give_orders()

    def _give_orders(self) -> None:
        if self._post is not None:
            for number, ordered in self._ordered.items():
                self._post.send(Run(number, ordered.call))
        self._look_soon()

    def _lost(self, shift: GuardHandle) -> None:
        """A guard has died: the kernel says so."""
        if shift is self._next:
            self._next = None
        if shift is not self._post or self._stopped:
            return
        self._post = None
        self._restarts += 1
        self._gone.clear()
        for number, ordered in list(self._ordered.items()):
            if ordered.pid is not None and ordered.call.event == "alive":
                shift.link.kill_group(ordered.pid)
            ordered.pid = None
            if ordered.killed:
                self._fail(number, "cancelled")
        if self._next is not None:
            self._take_over()
            return
        if not shift.dismissed:
            self._has_trouble("it died; another one is started")
        if shift.ready:
            self._tries = 0
            self._start()
        else:
            self._start_later()
            self._look_soon()

    def _received(self, shift: GuardHandle, report: Report) -> None:
        if isinstance(report, GuardPong):
            if shift in self._shifts():
                shift.answered(report.number)
                self._answered(shift)
        elif shift is self._post:  # another one's news are not this one's
            self._heard(report)

    def _answered(self, shift: GuardHandle) -> None:
        if shift is self._next:
            if self._post is not None and self._post.silence >= PATIENCE:
                self._post.dismiss()  # its end brings the other one to its post
            else:
                self._dismiss_next()
            return
        if shift.dismissed:
            return  # the last that it said
        self._tries = 0
        self._is_there()
        if not shift.asked and self._looking is not None:
            self._looking.cancel()
            self._looking = None
        self._fallback.relieve()
        self._dismiss_next()
        if self._trouble is not None:
            self._has_trouble(None)

    def _heard(self, report: Started | Said | Ended | ForcedRelease | Note) -> None:
        match report:
            case Started(number, pid):
                if number in self._ordered:
                    self._ordered[number].pid = pid
            case Said(system, event, datum, error, line):
                say = _log.warn if error else _log.info
                names = {"system": system, "event": event, "datum": datum}
                say("{system}: {event} {datum} says: {line}", **names, line=line)
            case Ended():
                self._ended(report)
            case ForcedRelease():
                if report.stage is ReleaseStage.ENDED:
                    self._gone.add(report.point)
                self._let_go(report)
            case Note(text):
                _log.warn("guard: {text}", text=text)
            case _:
                assert_never(report)

    def _ended(self, ended: Ended) -> None:
        ordered = self._ordered.pop(ended.number, None)
        if ordered is None:
            return
        if ended.failure is None:
            ordered.done.callback(HookResult(ended.duration))
        else:
            ordered.done.errback(HookFailed(ended.failure))

    def _fail(self, number: int, why: str) -> None:
        self._ended(Ended(number, f"{self._ordered[number].call.hook.name}: {why}", 0.0))

    def _let_go_here(self, step: ForcedRelease) -> None:
        """This process lets go in a guard's place: what was ordered of the data point is over."""
        if step.stage is ReleaseStage.BEGAN and self._post is not None:
            self._post.send(Kill(step.point))  # should it wake up by now
        elif step.stage is ReleaseStage.ENDED:
            self._left[step.point] = step.duration
            for shift in self._shifts():
                shift.disarm((step.point,))
        for number, ordered in list(self._ordered.items()):
            if ordered.point != step.point:
                continue
            if ordered.call.event == "alive":
                self._fail(number, PASSED)
            elif step.stage is ReleaseStage.ENDED:
                self._ended(Ended(number, None, step.duration))
        self._let_go(step)

    def _let_go(self, step: ForcedRelease) -> None:
        if step.stage is ReleaseStage.FAILED:
            system, datum = step.point
            _log.error(
                "{system}: the guard's down {datum} failed: {reason}; it tries again",
                system=system,
                datum=datum,
                reason=step.details,
            )
        elif step.stage is ReleaseStage.ENDED:
            self._armed.pop(step.point, None)
        for observer in self._let_go_observers:
            observer(step)

    def _has_trouble(self, trouble: str | None) -> None:
        self._trouble = trouble
        if trouble is None:
            _log.info("the guard is well again")
        else:
            _log.error("the guard: {trouble}", trouble=trouble)
        for observer in self._trouble_observers:
            observer(trouble)
