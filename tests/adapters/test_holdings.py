"""The adapters for `flip.holdings`, called as programs for d5be8e7 call them."""

import math
import random
from pathlib import Path
from pkgutil import resolve_name

from flip.reconciler.attempts import HookLog
from flip.reconciler.hook_queue import STUCK, HookPriority
from hamcrest import assert_that, contains_string, empty, equal_to, has_properties
from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.exclusive.claim_numbers import ClaimNumberSource
from flip.exclusive.lease import LeaseTerms
from flip.exclusive.permit import UnrestrictedPermit
from flip.journal.disk import StateDirectory
from flip.journal.journal import Held
from flip.programs.call import Hook
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState
from tests.configuration import config, system
from tests.reconciler.case import ReconcilerTestCase
from tests.reconciler.fakes import HOOKS, FakeMembership, FakePeers, Hooks, open_journal, phases

LO0 = '{"interface": "lo0"}'


def released(path):
    return resolve_name(f"flip.holdings.{path}")


class HoldingsTestCase(SynchronousTestCase):
    """The node "me" of three, whose peers are active and claim nothing."""

    def setUp(self):
        self.clock, self.hooks, self.calls = Clock(), Hooks(), []
        self.system = system(data="abc", remove_on_start=False, alive_attempts=2, check_interval=5)
        self.config = config(self.system)
        self.directory = Path(self.mktemp())
        self.journal = open_journal(self.directory, self.clock)
        self.addCleanup(self.journal.close)
        self.membership = FakeMembership(self.config)
        roster = self.membership.roster
        self.outlook = released("outlook:Outlook")(self.config, roster, lambda id: id == "flip1")
        roster.subscribe(self.outlook.learn)
        self.peers = FakePeers(self.config, roster)
        for peer in roster.others:
            self.publish(peer)

    def publish(self, peer, claims=None, **fields):
        self.peers.publish(peer, claims, digest=self.config.digest, **fields)

    def callback(self, name, result=None):
        """Return a function that records its calls."""
        return lambda *args: self.calls.append((name, *args)) or result

    def division(self, divided=lambda owners, wanted: None):
        create = released("division:Division")
        return create(self.config, "ip", self.clock, self.outlook, dict, divided)


class QueueTests(HoldingsTestCase):
    """`Due` and `Slots`."""

    def test_due_asks_when_there_is_something_to_take(self):
        due = released("due:Due")(ask=self.callback("ask"))
        due.mark("bab")
        assert_that((self.calls, due.take()), equal_to(([("ask",)], ["b", "a"])))

    def test_slots_reuse_the_slot_of_finished_or_stuck_work(self):
        running = {}
        late = released("slots:stuck")(self.clock, self.system)
        slots = released("slots:Slots")(
            1, lambda key: running.setdefault(key, Deferred()), self.callback("idle"), late
        )
        slots.add(key="a", urgency=HookPriority.DOWN)
        slots.add("b", HookPriority.ALIVE)
        slots.fill()
        assert_that(list(running), equal_to(["b"]))
        self.clock.advance(2 * self.system.hook_timeout + STUCK)
        assert_that((list(running), self.calls), equal_to((["b", "a"], [])))
        running["a"].callback(None)
        running["b"].callback(None)
        assert_that((self.calls, self.clock.getDelayedCalls()), equal_to(([("idle",)], [])))


class NodeTests(HoldingsTestCase):
    """The parts that a node has once."""

    def test_fitness_reports_a_recovery_before_the_change(self):
        fitness = released("fitness:Fitness")(
            self.clock, ["ip"], self.callback("changed"), self.callback("recovered")
        )
        fitness.exclude("broken", 3)
        assert_that(fitness.reasons("ip"), equal_to("broken"))
        self.clock.advance(3)
        recovery = "recovered", "ip", EligibilityState.UNFIT
        assert_that(self.calls, equal_to([("changed",), recovery, ("changed",)]))

    def test_gate_reports_a_slow_sync_and_then_opens(self):
        callbacks = {name: self.callback(name) for name in ("changed", "unsettled")}
        gate = released("gate:Gate")(
            self.clock, self.membership, delay=1, timeout=2, patience=5, **callbacks
        )
        for ready in False, True:
            self.membership.become(has_quorum=True, ready=ready)
            gate.update()
            self.clock.advance(5)
        expected = [("unsettled", True), ("unsettled", False), ("changed",)]
        assert_that((gate.open, self.calls), equal_to((True, expected)))

    def test_leftovers_report_a_release(self):
        leftovers = released("leftovers:Leftovers")(
            "me", self.clock, self.journal, self.hooks, self.callback("changed")
        )
        leftovers.remember([Held("ip", "z", Phase.HELD, HOOKS["down"].recorded, LO0, ("z",))])
        leftovers.act()
        self.hooks.succeed("z")
        assert_that((leftovers.claims(), self.calls), equal_to(({}, [("changed",)])))

    def test_difference_raises_its_alarm_at_once(self):
        difference = released("difference:Difference")("me", self.outlook, self.journal)
        self.peers.publish("flip1", digest=b"another!")
        difference.update()
        assert_that(
            difference.alarm, contains_string("flip1 runs a different configuration than me")
        )

    def test_distress_sees_divisions_that_are_added_later(self):
        divisions = {}
        distress = released("distress:Distress")(divisions, self.outlook, self.journal)
        divisions["ip"] = self.division()
        for peer in "flip1", "flip2":
            self.publish(peer, ineligible=("ip",), state=EligibilityState.UNFIT)
        self.membership.own.amend(ineligible=("ip",), standings=bytes([EligibilityState.UNFIT]))
        divisions["ip"].update()
        distress.update()
        assert_that(distress.alarms["ip"], contains_string("no node is healthy"))

    def test_division_reports_a_loss_at_once_and_a_return_after_the_delay(self):
        wanted = []
        division = self.division(lambda owners, mine: wanted.append(len(mine)))
        division.update()
        for ineligible in ("ip",), ():
            for peer in "flip1", "flip2":
                self.publish(peer, ineligible=ineligible)
            division.update()
        assert_that(wanted, equal_to([1, 3]))
        self.clock.advance(self.system.delay)
        assert_that(wanted, equal_to([1, 3, 1]))

    def test_outlook_asks_its_function_which_peers_are_reachable(self):
        ready = [self.outlook.ready(peer, "ip", "a") for peer in ("flip1", "flip2")]
        assert_that(ready, equal_to([True, False]))

    def test_obstacle_applies_to_any_system(self):
        rivals = released("outlook:Rivals")
        self.outlook.hinder(lambda system, datum: "busy" if datum == "a" else None)
        assert_that(self.outlook.rivals("ip", "a"), equal_to(rivals(True, True, *[False] * 3)))
        assert_that(self.outlook.rivals("ip", "b"), equal_to(rivals(*[False] * 4, True)))
        assert_that(self.outlook.uniform("ip"), equal_to(False))

    def test_register_reports_a_damaged_file(self):
        disk = StateDirectory(Path(self.mktemp()))
        disk.lock()
        self.addCleanup(disk.unlock)
        disk.save(b"{")
        create = released("register:Register")
        create(disk, self.clock.seconds, maybeDeferred, self.calls.append).open()
        assert_that(self.calls[0], contains_string("damaged"))

    def test_claimant_is_permitted_by_a_quorum(self):
        rng, terms = random.Random(1), LeaseTerms(("v1", "v2", "v3"), 5.0, 1.3)
        numbers = ClaimNumberSource(100, rng, lambda generation: None)
        claimant = released("grants.claimant:Claimant")(terms, "a", numbers, rng, patience=1.5)
        claimant.relinquish("a")
        claimant.pursue("a")
        points = [("a", claimant.number("a"))]
        for nonce, voter in enumerate(["v1", "v2"]):
            claimant.asked(nonce, voter, points=points, now=1.0)
            self.calls.append(claimant.answered(voter, nonce, points, 1.0))
        assert_that(self.calls, equal_to([[], ["a"]]))


class BookTests(HoldingsTestCase):
    """A `Book` in which "a" is being acquired, and the classes that work on it."""

    def setUp(self):
        super().setUp()
        self.book = released("book:Book")(self.system, HOOKS["down"], self.journal)
        self.holding = released("holding:Holding")()
        self.book.claim("a", self.holding, Phase.TAKING)
        self.attempts = released("attempts:Attempts")(
            *("me", self.system, HOOKS["alive"], self.clock, self.book, self.hooks),
            *(UnrestrictedPermit(), HookLog("ip", self.clock)),
            outstanding=lambda: 1,
            mark=self.callback("mark"),
            drop=lambda datum, holding: self.book.drop(datum),
            gave_up=lambda: True,
        )

    def test_fourth_field_of_a_holding_is_again(self):
        holding = released("holding:Holding")(Phase.HELD, False, False, True, failures=2)
        assert_that(holding, has_properties(again=True, taken=None, failures=2))

    def test_down_returns_the_hook_with_its_members_and_config(self):
        assert_that(self.book.down("a", self.holding), equal_to((HOOKS["down"], ("a",), LO0)))

    def test_attempts_record_their_results(self):
        self.attempts.alive("a", self.holding)
        self.hooks.succeed("a")
        assert_that(phases(self.journal), equal_to({"a": "HELD"}))
        self.attempts.down("a", self.holding)
        self.hooks.succeed("a")
        assert_that((self.book.claims(), phases(self.journal)), equal_to(({}, {})))
        assert_that([call.hook for call in self.hooks.calls], equal_to(list(HOOKS.values())))

    def test_attempts_retry_and_give_up(self):
        for _ in range(2):
            assert_that(self.attempts.given_up, empty())
            self.attempts.alive("a", self.holding)
            self.hooks.fail("a")
            self.clock.advance(10)
        assert_that(list(self.attempts.given_up), equal_to(["a"]))
        assert_that(self.calls, equal_to([("mark", "a")] * 4))

    def test_verification_adopts_a_resource_and_notices_its_loss(self):
        verification = released("verification:Verification")(
            *("me", self.system, Hook("verify", ("/hooks/verify",)), self.clock),
            *(self.book, self.hooks),
            mark=lambda datum: self.calls.append(datum),
            note=lambda kind, text: self.calls.append(kind),
        )
        present = verification.keep("a", self.holding)
        self.hooks.succeed("a")
        assert_that(self.successResultOf(present), equal_to(True))
        self.attempts.keep("a", self.holding)
        verification.start()
        self.clock.advance(self.system.check_interval)
        self.hooks.fail("a")
        verification.stop()
        assert_that((self.holding.again, self.calls), equal_to((True, ["a", "a", "drift"])))
        assert_that(self.clock.getDelayedCalls(), empty())


class SystemKeeperTests(HoldingsTestCase):
    """A `SystemKeeper` that wants "a"."""

    def setUp(self):
        super().setUp()
        self.acting = self.due = True
        self.keeper = released("system:SystemKeeper")(
            *("me", self.system, HOOKS, self.clock, self.outlook, self.journal, self.hooks),
            UnrestrictedPermit(),
            acting=lambda: self.acting,
            in_touch=lambda: True,
            due=lambda: setattr(self, "due", True),
            dropped=self.callback("dropped"),
            gave_up=self.callback("gave up", True),
        )
        self.keeper.plan({"a": "me"}, frozenset("a"))

    def settle(self):
        """Run passes until none is due, and return the hooks that they started."""
        while self.due:
            self.due = False
            self.keeper.consider()
            self.keeper.run_hooks()
        return self.hooks.take_started()

    def test_nothing_is_acquired_unless_acting(self):
        self.acting = False
        assert_that(self.settle(), empty())

    def test_plan_acquires_and_releases(self):
        assert_that(self.settle(), equal_to(["alive a"]))
        self.hooks.succeed("a")
        self.keeper.plan({"a": "flip1"}, frozenset())
        assert_that(self.settle(), equal_to(["down a"]))
        self.hooks.succeed("a")
        assert_that((self.calls, phases(self.journal)), equal_to(([("dropped", "ip", "a")], {})))

    def test_released_system_is_released_without_a_next_owner(self):
        self.settle()
        self.hooks.succeed("a")
        self.keeper.released = True
        self.keeper.plan({}, frozenset())
        assert_that(self.settle(), equal_to(["down a"]))

    def test_repeated_failures_are_given_up(self):
        for _ in range(2):
            self.settle()
            self.hooks.fail("a")
            self.clock.advance(10)
        assert_that(self.calls, equal_to([("gave up", "ip")]))
        assert_that(list(self.keeper.given_up), equal_to(["a"]))

    def test_last_word_waits_for_the_division(self):
        self.settle()
        self.hooks.succeed("a")
        self.publish("flip2", ineligible=("ip",))
        division = self.division()
        division.update()
        last_word = released("last_word:LastWord")(
            {"ip": self.keeper}, {"ip": division}, self.outlook, two_sided=False
        )
        self.membership.roster.subscribe(lambda change: last_word.heed(change, [("ip", "a")]))
        self.publish("flip2", {"ip": {"a": Phase.HELD}})
        division.update()
        for expected in [], ["alive a"]:
            last_word.speak()
            assert_that(self.settle(), equal_to(expected))
            self.clock.advance(self.system.delay)


class FailbackTests(ReconcilerTestCase):
    """The released inputs of `Failback`, with "failback": "manual"."""

    def test_recovery_counts_only_after_the_initial_sync(self):
        released("failback:Failback")
        self.build(failback=math.inf, peer_status=None)
        failback, eligibility = self.reconciler.failback, self.reconciler.eligibility
        failback.recovered("ip", EligibilityState.UNFIT)
        for peer in "flip1", "flip2":
            self.peers.publish(peer, digest=self.config.digest)
        self.membership.ready = True
        failback.settle()
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD}}, digest=self.config.digest)
        assert_that(eligibility.state("ip"), equal_to(EligibilityState.FIT))
        failback.recovered("ip", EligibilityState.UNFIT)
        assert_that(eligibility.state("ip"), equal_to(EligibilityState.RETURNED))
