"""The daemon's side of the guard, on virtual time, with guards that the test plays."""

from __future__ import annotations

from collections.abc import Callable

from hamcrest import assert_that, empty, equal_to, has_length, less_than
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import HookFailed
from flip.guard.daemon import ABSENCE, LOOK, SILENCE, RemoteGuard, longest_hook
from flip.guard.interface import (
    PATIENCE,
    RESOLUTION,
    Deadline,
    ForcedRelease,
    ReleaseStage,
)
from flip.guard.messages import (
    Arm,
    Begin,
    Disarm,
    Ended,
    GuardPing,
    GuardPong,
    Kill,
    Order,
    Report,
    Run,
    Started,
)
from flip.guard.takeover import OrphanedHook
from flip.programs.call import HookCall, HookResult
from tests.configuration import config, system
from tests.guard.post import A, B, GivenTurn, call


class PlayedLink:
    """A guard that does what the test says.

    :ivar orders: what it was told, pings left out.
    """

    def __init__(self, received: Callable[[Report], None], lost: Callable[[], None]) -> None:
        self.pid = 7
        self.say = received
        self.die = lost
        self.orders: list[Order] = []
        self.pings: list[int] = []
        self.answers = True
        self.closed = self.killed = False
        self.groups: list[int] = []

    def send(self, order: Order) -> None:
        if isinstance(order, GuardPing):
            self.pings.append(order.number)
        else:
            self.orders.append(order)

    def pong(self) -> None:
        """Answer every question."""
        while self.pings:
            self.say(GuardPong(self.pings.pop(0)))

    def news(self) -> list[Order]:
        """The orders since the last time; they are answered."""
        orders, self.orders = self.orders, []
        self.pong()
        return orders

    def close(self) -> Deferred[None]:
        self.closed = True
        return succeed(None)

    def kill(self) -> None:
        """The end of it comes as `die`."""
        assert not self.killed
        self.killed = True

    def kill_group(self, pid: int) -> None:
        self.groups.append(pid)


class RemoteGuardTestCase(SynchronousTestCase):
    """A guard in another process.

    :ivar here: the hooks that this process runs itself, in the order of their start.
    """

    def setUp(self) -> None:
        self.clock = Clock()
        self.links: list[PlayedLink] = []
        self.refuses: OSError | None = None
        self.turn = GivenTurn()
        self.here: list[tuple[HookCall, Deferred[HookResult]]] = []
        self.guard = RemoteGuard(self.clock, self.connect, self, self.turn, longest=1.0)
        self.steps: list[ForcedRelease] = []
        self.troubles: list[str | None] = []
        self.guard.on_let_go(self.steps.append)
        self.guard.on_trouble(self.troubles.append)
        self.addCleanup(lambda: assert_that(self.clock.getDelayedCalls(), empty()))
        self.addCleanup(self.guard.stop)

    def connect(self, received: Callable[[Report], None], lost: Callable[[], None]) -> PlayedLink:
        if self.refuses is not None:
            raise self.refuses
        self.links.append(PlayedLink(received, lost))
        return self.links[-1]

    def run(self, result: object = None) -> object:
        """As a test case; or as what runs hooks in this process."""
        if not isinstance(result, HookCall):
            return super().run(result)
        self.here.append((result, Deferred()))
        return self.here[-1][1]

    def start(self) -> PlayedLink:
        """A guard that is ready."""
        self.guard.start()
        assert_that(self.links[-1].news()[0], equal_to(Begin(1.0)))
        return self.links[-1]

    def deadline(self, at: float, datum: str = "a") -> Deadline:
        return Deadline(at, call("down", datum))

    def wait(self, seconds: float) -> None:
        """Let time pass as a reactor does."""
        self.clock.pump([0.01] * round(seconds / 0.01))


class RemoteGuardTests(RemoteGuardTestCase):
    """Orders, reports, and what becomes of them when a guard dies."""

    def test_begin(self) -> None:
        """It is told what it needs to know, and is ready when it has answered."""
        self.guard.start()
        assert_that(self.guard.condition, equal_to((7, False, 0, 0, None)))
        self.links[0].news()
        assert_that(self.guard.condition, equal_to((7, True, 0, 0, None)))
        assert_that(self.troubles, empty())

    def test_run(self) -> None:
        """The end of a hook is that of its Deferred."""
        link = self.start()
        good, bad = self.guard.run(call("down")), self.guard.run(call("down", "b"))
        one, two = link.news()
        assert isinstance(one, Run)
        assert isinstance(two, Run)
        assert_that((one.call, two.call), equal_to((call("down"), call("down", "b"))))
        link.say(Ended(one.number, None, 0.5))
        link.say(Ended(two.number, "down: exit status 1", 0.5))
        assert_that(self.successResultOf(good).duration, equal_to(0.5))
        failure = self.failureResultOf(bad, HookFailed)
        self.assertIn("exit status 1", str(failure.value))

    def test_arm(self) -> None:
        """A renewal is small: the guard knows the hook already."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0), B: self.deadline(6.0, "b")})
        self.guard.arm({A: self.deadline(7.0)})
        assert_that(
            link.news(),
            equal_to(
                [
                    Arm(((A, 5.0), (B, 6.0)), (call("down"), call("down", "b"))),
                    Arm(((A, 7.0),), ()),
                ]
            ),
        )
        assert_that(self.guard.condition.armed, equal_to(2))
        self.guard.disarm([A])
        self.guard.arm({A: self.deadline(8.0)})
        assert_that(link.news(), equal_to([Disarm((A,)), Arm(((A, 8.0),), (call("down"),))]))

    def test_another_hook(self) -> None:
        """A `down` that has changed is told."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        other = call("down", timeout=2.0)
        self.guard.arm({A: Deadline(5.0, other)})
        assert_that(link.news()[1], equal_to(Arm(((A, 5.0),), (other,))))

    def test_kill(self) -> None:
        """Is passed on."""
        link = self.start()
        self.guard.kill(A)
        assert_that(link.news(), equal_to([Kill(A)]))

    def test_let_go(self) -> None:
        """Every step is told; what has ended is not armed any more."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        link.news()
        steps = [
            ForcedRelease(A, ReleaseStage.BEGAN, "late"),
            ForcedRelease(A, ReleaseStage.ENDED, "", 0.1),
        ]
        for step in steps:
            link.say(step)
        assert_that(self.steps, equal_to(steps))
        assert_that(self.guard.condition.armed, equal_to(0))

    def test_armed_after_let_go(self) -> None:
        """Whoever arms again knows of it, and so the guard is told that."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        link.say(ForcedRelease(A, ReleaseStage.ENDED, "", 0.1))
        link.news()
        self.guard.arm({A: self.deadline(9.0), B: self.deadline(9.0, "b")})
        disarm, arm = link.news()
        assert_that(disarm, equal_to(Disarm((A,))))
        assert isinstance(arm, Arm)
        assert_that([point for point, _ in arm.deadlines], equal_to([A, B]))

    def test_died(self) -> None:
        """Another one is started at once, and armed before it gets any other order."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        link.news()
        link.die()
        waits = self.guard.run(call("alive"))
        self.clock.advance(0)
        assert_that(self.links, has_length(2))
        begin, arm, run = self.links[1].news()
        assert_that(begin, equal_to(Begin(1.0)))
        assert_that(arm, equal_to(Arm(((A, 5.0),), (call("down"),))))
        assert isinstance(run, Run)
        self.links[1].say(Ended(run.number, None, 0.1))
        assert_that(self.successResultOf(waits).duration, equal_to(0.1))
        assert_that(self.guard.condition, equal_to((7, True, 1, 1, None)))
        assert_that(self.troubles, equal_to(["exited unexpectedly; restarting it", None]))

    def test_died_while_hooks_ran(self) -> None:
        """The next one runs them again; what is left of an `alive` is killed, a `down` goes on."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        alive, down = self.guard.run(call("alive")), self.guard.run(call("down", "b"))
        _, one, two = link.news()
        assert isinstance(one, Run)
        assert isinstance(two, Run)
        link.say(Started(one.number, 1001))
        link.say(Started(two.number, 1002))
        link.die()
        assert_that(link.groups, equal_to([1001]))
        _, _, *again = self.links[1].news()
        assert_that(again, equal_to([one, two]))
        for order in (one, two):
            self.links[1].say(Ended(order.number, None, 0.1))
        for done in (alive, down):
            self.successResultOf(done)

    def test_died_after_a_kill(self) -> None:
        """What was to be killed has ended."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        alive = self.guard.run(call("alive"))
        self.guard.kill(A)
        link.die()
        self.failureResultOf(alive, HookFailed)

    def test_waits_for_a_guard(self) -> None:
        """Without a guard nothing starts; `kill` ends the waiting."""
        self.refuses = OSError(11, "Resource temporarily unavailable")
        self.guard.start()
        alive, down = self.guard.run(call("alive")), self.guard.run(call("down", "b"))
        self.guard.kill(A)
        self.failureResultOf(alive, HookFailed)
        self.assertNoResult(down)
        assert_that(self.guard.condition.ready, equal_to(False))
        self.refuses = None
        self.clock.advance(0.05)
        assert_that(self.links[0].news()[1:], has_length(1))
        self.assertIn("cannot be started", self.troubles[0] or "")
        assert_that(self.troubles[-1], equal_to(None))

    def test_cannot_be_started(self) -> None:
        """It is tried again, less and less often."""
        self.refuses = OSError(12, "Cannot allocate memory")
        self.guard.start()
        self.clock.pump([0.01] * 3000)
        assert_that(len(self.troubles), equal_to(12))  # 0, 0.05, 0.15 ... 6.35, 11.35 ... 26.35 s

    def test_does_not_get_ready(self) -> None:
        """One that dies at once is not started over and over."""
        self.guard.start()
        for _ in range(1000):
            if self.links and not self.links[-1].killed:
                self.links[-1].killed = True
                self.links[-1].die()
            self.clock.advance(0.01)
        assert_that(len(self.links), equal_to(8))

    def test_orders_after_the_question(self) -> None:
        """Each of them is answered for, with one question at a time."""
        link = self.start()
        for at in (5.0, 6.0, 7.0):
            self.guard.arm({A: self.deadline(at)})
        assert_that(link.pings, has_length(1))
        link.say(GuardPong(link.pings.pop()))
        assert_that(link.pings, has_length(1))
        link.pong()
        self.clock.advance(60)
        assert_that(link.killed, equal_to(False))

    def test_news_of_the_dead(self) -> None:
        """What an earlier guard has said is not taken for the present one's."""
        link = self.start()
        link.die()
        number = self.links[1].pings[0]
        link.say(GuardPong(number))
        link.say(ForcedRelease(A, ReleaseStage.ENDED, ""))
        link.die()
        assert_that(self.guard.condition.ready, equal_to(False))
        assert_that((self.steps, len(self.links)), equal_to(([], 2)))

    def test_stop(self) -> None:
        """It is let go of, and nobody follows it."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        self.successResultOf(self.guard.stop())
        link.die()
        self.clock.advance(60)
        assert_that((link.closed, len(self.links)), equal_to((True, 1)))
        assert_that(self.troubles, empty())


class SlowGuardTests(RemoteGuardTestCase):
    """A guard that lives and does not answer: it may have no processor."""

    def setUp(self) -> None:
        super().setUp()
        self.link = self.start()
        self.guard.arm({A: self.deadline(1000.0)})

    def test_slow(self) -> None:
        """It is left alone; its answer comes."""
        self.wait(SILENCE - 0.1)
        self.link.pong()
        self.wait(60)
        assert_that((self.link.killed, len(self.links)), equal_to((False, 1)))
        assert_that(self.troubles, empty())

    def test_silent(self) -> None:
        """Another one is started beside it, knows all, and gets its post when it answers first."""
        waits = self.guard.run(call("alive"))
        self.wait(SILENCE + 0.1)
        assert_that((self.link.killed, len(self.links)), equal_to((False, 2)))
        later = self.deadline(2000.0)
        self.guard.arm({A: later})
        begin, *arms = self.links[1].news()
        assert_that(begin, equal_to(Begin(1.0)))
        assert_that(arms, equal_to([Arm(((A, 1000.0),), (call("down"),)), Arm(((A, 2000.0),), ())]))
        assert_that(self.link.killed, equal_to(True))
        self.link.die()
        (run,) = self.links[1].news()
        assert isinstance(run, Run)
        self.links[1].say(Ended(run.number, None, 0.1))
        self.successResultOf(waits)
        assert_that(self.guard.condition.ready, equal_to(True))
        assert_that((self.troubles[-1], len(self.links)), equal_to((None, 2)))

    def test_answers_after_all(self) -> None:
        """Then the other one is not needed."""
        self.wait(SILENCE + 0.1)
        self.link.pong()
        assert_that([link.killed for link in self.links], equal_to([False, True]))
        assert_that(self.troubles[-1], equal_to(None))
        self.links[1].die()
        self.wait(SILENCE)
        assert_that((len(self.links), self.here), equal_to((2, [])))

    def test_silent_for_good(self) -> None:
        """Where no other one gets ready either, few are started."""
        for _ in range(10):
            self.wait(SILENCE)
            if len(self.links) > 1 and not self.links[-1].killed:
                self.links[-1].killed = True
                self.links[-1].die()
        assert_that(len(self.links), less_than(12))
        assert_that(self.link.killed, equal_to(False))


class DeadlineTests(RemoteGuardTestCase):
    """A deadline passes, and no guard sees to it: this process does."""

    def hold(self, at: float = 2.0) -> PlayedLink:
        link = self.start()
        self.guard.arm({A: self.deadline(at), B: self.deadline(1000.0, "b")})
        link.news()
        return link

    def ran(self) -> list[str]:
        return [f"{one.event} {one.datum}" for one, _ in self.here]

    def test_no_answer(self) -> None:
        """The guard must do nothing after that, and is replaced; `down` begins in time."""
        link = self.hold()
        self.wait(1.95)
        down = self.guard.run(call("down"))  # as the keeper does
        self.wait(0.05 + RESOLUTION - 0.02)
        assert_that((link.killed, self.ran()), equal_to((True, ["down a"])))
        link.die()
        _, arm, run = self.links[1].orders
        assert isinstance(arm, Arm)
        assert isinstance(run, Run)
        self.here[0][1].callback(HookResult(0.1))
        assert_that(self.successResultOf(down).duration, equal_to(0.1))
        assert_that(
            [step.stage for step in self.steps], equal_to([ReleaseStage.BEGAN, ReleaseStage.ENDED])
        )
        assert_that(self.links[1].news()[-1], equal_to(Disarm((A,))))
        assert_that((self.turn.held, self.guard.condition.armed), equal_to((False, 1)))

    def test_answers(self) -> None:
        """One that is there does it by itself."""
        link = self.hold()
        for _ in range(50):
            self.wait(0.1)
            self.guard.arm({B: self.deadline(1000.0, "b")})
            link.news()
        assert_that((link.killed, self.here), equal_to((False, [])))

    def test_starting(self) -> None:
        """One that starts is not ended for that; what it had to do has been done."""
        self.hold().die()
        self.wait(2.0 + LOOK + 0.05)
        assert_that((self.ran(), len(self.links)), equal_to((["down a"], 2)))
        self.here[0][1].callback(HookResult(0.1))
        self.successResultOf(self.guard.run(call("down")))
        self.wait(30)
        assert_that((self.links[1].killed, self.ran()), equal_to((False, ["down a"])))
        self.guard.arm({A: self.deadline(100.0)})
        self.assertNoResult(self.guard.run(call("down")))

    def test_absent(self) -> None:
        """What is ordered to be let go of is, and after long others are to serve."""
        told: list[bool] = []
        self.guard.on_absence(told.append)
        self.hold(at=1000.0).die()
        down = self.guard.run(call("down"))
        assert_that(self.here, empty())
        self.wait(PATIENCE + 2 * LOOK)
        assert_that(self.ran(), equal_to(["down a"]))
        self.here[0][1].callback(HookResult(0.1))
        self.successResultOf(down)
        self.wait(ABSENCE - 1)
        assert_that(told, empty())
        self.wait(2)
        assert_that((told, self.ran()), equal_to(([True], ["down a"])))
        self.links[-1].news()
        assert_that(told, equal_to([True, False]))

    def test_turn(self) -> None:
        """It waits for the end of the last guard and of its hooks."""
        self.turn.free = False
        self.turn.left = {A: OrphanedHook(1000.0, 17)}
        self.turn.remaining = {17}
        self.hold()
        self.guard.arm({A: self.deadline(2.0)})
        self.wait(2.5)
        assert_that(self.here, empty())
        self.turn.free = True
        self.wait(0.1)
        assert_that(self.here, empty())
        self.turn.remaining.clear()
        self.wait(0.05)
        assert_that(self.ran(), equal_to(["down a"]))

    def test_alive_waits(self) -> None:
        """What would make it live again fails."""
        link = self.hold()
        alive = self.guard.run(call("alive"))
        self.wait(2.5)
        assert_that(link.killed, equal_to(True))
        self.failureResultOf(alive, HookFailed)

    def test_fails(self) -> None:
        """It is tried again after a pause, by a guard as soon as there is one."""
        link = self.hold()
        self.guard.arm({A: self.deadline(2.0)})
        self.wait(2.1)
        link.die()
        for count in (1, 2):
            assert_that(self.ran(), equal_to(["down a"] * count))
            self.here[-1][1].errback(HookFailed("down: exit status 1"))
            self.wait(0.45)
            assert_that(self.ran(), equal_to(["down a"] * count))
            self.wait(0.6)
        self.here[-1][1].errback(HookFailed("down: exit status 1"))
        self.links[1].news()
        self.wait(60)
        assert_that((len(self.here), self.turn.held), equal_to((3, False)))


class NeedTests(SynchronousTestCase):
    """Who needs a guard."""

    def test_longest(self) -> None:
        """Servers with exclusive systems, and it must know the longest of their hooks."""
        ordinary = system("ip")
        one = system("lock", exclusive=True, hook_timeout=1.0)
        two = system("leader", exclusive=True, hook_timeout=2.0)
        assert_that(longest_hook(config(ordinary)), equal_to(None))
        assert_that(longest_hook(config(ordinary, one, two)), equal_to(2.0))
        elsewhere = config(ordinary, one, servers={"me": ["ip"], "flip1": ["ip", "lock"]})
        assert_that(longest_hook(elsewhere), equal_to(None))
