"""What each kind of check leaves in the restart ticket, and how the next run continues from it.

The memories are those that 0.5.0 writes, so they must not be regenerated.
"""

import json
from typing import NamedTuple

import msgspec
from hamcrest import assert_that, equal_to
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from flip.config import Check
from flip.errors import CheckFailed, CheckTimedOut, NoReaction
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.checks.check import HealthCheck
from flip.reconciler.checks.memory import CheckMemory
from flip.reconciler.local.hook_queue import PassScheduler
from tests.support.configuration import config, system
from tests.unit.reconciler.checks.case import check
from tests.unit.reconciler.checks.fakes import Prober
from tests.unit.reconciler.fakes import FakeMembership

ERRORS = {"f": CheckFailed, "t": CheckTimedOut, "s": NoReaction}

PROGRAM = check("run", "web", timeout_penalty=5)
TCP = check("tcp", "127.0.0.1:80")
ROLE = check("run", "role", role=True)
LINK = check("link", "eth1", rise_after=2.5, fall_after=2.5)


class Run(NamedTuple):
    """One run of a node with a single check."""

    runner: HealthCheck
    clock: Clock
    prober: Prober
    eligibility: Eligibility

    def effect(self):
        """Return the cause that excludes the node, or else its penalty."""
        if self.eligibility.reasons("ip"):
            return self.eligibility.advertised_cause("ip").name
        return str(self.eligibility.penalty("ip"))

    def feed(self, results):
        """Deliver one result a second, and return the effect after each.

        A probe or link passes (p), fails (f), times out (t), or has no reaction (s).
        """
        effects = []
        for result in results:
            if self.runner.check.kind == "link":
                self.runner.link_changed(None if result == "p" else "down")
            else:
                error = None if result == "p" else Failure(ERRORS[result]("no"))
                self.prober.pending.pop().callback(error)
            effects.append(self.effect())
            self.clock.advance(1)
        return effects

    def memory(self):
        return json.loads(msgspec.json.encode(self.runner.memory()))


def new_run(settings: Check, now: float, *, paused: bool) -> Run:
    clock = Clock()
    clock.advance(now)
    prober = Prober()
    scheduler = PassScheduler(clock, lambda: None)
    eligibility = Eligibility(clock, scheduler, FakeMembership(config(system())), ("ip",))
    runner = HealthCheck(
        "ip",
        settings,
        clock,
        prober,
        eligibility,
        stalled=lambda since: False,
        note=lambda *event: None,
        paused=lambda since: paused,
    )
    return Run(runner, clock, prober, eligibility)


class MemoryTests(SynchronousTestCase):
    """With `rise` 2 and `fall` 3."""

    def expect(self, settings, results, stored, later, effects, *, presumed=False, paused=False):
        """Assert that `results` leave the memory `stored`, and that a run continues from that.

        :param effects: the effect after resuming, and after each of the `later` results.
        """
        stored = {"system": "ip", "name": "", "due": None, **stored}
        first = new_run(settings, 0, paused=paused)
        if presumed:
            first.runner.start_failed()
        else:
            first.runner.start()
        first.feed(results)
        assert_that(first.memory(), equal_to(stored))
        second = new_run(settings, first.clock.seconds(), paused=False)
        second.runner.resume(msgspec.convert(stored, CheckMemory))
        second.clock.advance(0)
        assert_that(second.memory(), equal_to(stored))
        assert_that([second.effect(), *second.feed(later)], equal_to(effects.split()))

    def test_check_without_a_result(self):
        stored = {"fit": None, "since": 0.0, "successes": 0, "failures": 0, "reason": ""}
        self.expect(PROGRAM, "", stored, "f", "UNCHECKED CHECK")

    def test_check_that_is_about_to_fail(self):
        stored = {
            "fit": True,
            "since": 0.0,
            "successes": 0,
            "failures": 2,
            "reason": "no",
            "denials": 1,
            "recent_failures": 3,
        }
        self.expect(PROGRAM, "ptf", stored, "ff", "0 5 CHECK")

    def test_check_that_times_out(self):
        stored = {
            "fit": False,
            "since": 3.0,
            "successes": 0,
            "failures": 4,
            "reason": "no",
            "denials": 2,
            "timed_out": True,
        }
        self.expect(PROGRAM, "pttff", stored, "fpp", "5 CHECK CHECK 0")

    def test_check_that_has_never_passed(self):
        stored = {
            "fit": False,
            "since": 0.0,
            "successes": 1,
            "failures": 0,
            "reason": "",
            "routine": True,
            "never_passed": True,
        }
        self.expect(PROGRAM, "ffp", stored, "p", "CHECK 0")

    def test_check_that_is_presumed_to_fail(self):
        stored = {
            "fit": False,
            "since": 0.0,
            "successes": 1,
            "failures": 0,
            "reason": "it has not passed for long enough since this node started (rise_on_start)",
            "presumed": True,
        }
        self.expect(PROGRAM, "p", stored, "p", "UNPROVEN 0", presumed=True)

    def test_unstable_check(self):
        stored = {
            "fit": True,
            "since": 0.0,
            "successes": 1,
            "failures": 0,
            "reason": "",
            "recent_failures": 224694,
            "unstable": True,
        }
        self.expect(PROGRAM, "pffpffpffpffpffpffp", stored, "fff", "0 0 0 CHECK")

    def test_failure_during_a_pause(self):
        stored = {
            "fit": True,
            "since": 0.0,
            "successes": 0,
            "failures": 0,
            "reason": "",
            "ignored_since": 1.0,
        }
        self.expect(PROGRAM, "pff", stored, "fff", "0 0 0 CHECK", paused=True)

    def test_service_that_has_never_reacted(self):
        stored = {
            "fit": True,
            "since": 0.0,
            "successes": 2,
            "failures": 0,
            "reason": "",
            "unreacting": True,
        }
        self.expect(TCP, "ss", stored, "ssttt", "0 0 0 0 0 CHECK")

    def test_service_that_has_stopped_reacting(self):
        stored = {
            "fit": True,
            "since": 0.0,
            "successes": 0,
            "failures": 2,
            "reason": "no",
            "unanswered": 2,
            "recent_failures": 3,
            "reacted_at": "127.0.0.1:80",
            "unreacting": True,
        }
        self.expect(TCP, "pss", stored, "tfff", "0 0 0 0 CHECK")

    def test_hung_service(self):
        stored = {
            "fit": False,
            "since": 3.0,
            "successes": 0,
            "failures": 3,
            "reason": "no",
            "unanswered": 3,
            "reacted_at": "127.0.0.1:80",
            "unreacting": True,
            "hung": True,
        }
        self.expect(TCP, "psss", stored, "tpp", "0 0 0 0")

    def test_primary_with_failures(self):
        stored = {
            "fit": True,
            "since": 0.0,
            "successes": 0,
            "failures": 2,
            "reason": "no",
            "role": True,
            "denials": 1,
            "unanswered": 1,
            "recent_failures": 3,
        }
        self.expect(ROLE, "pft", stored, "tff", "0 NO_ANSWER NO_ANSWER STANDBY")

    def test_standby_without_answers(self):
        stored = {
            "fit": False,
            "since": 0.0,
            "successes": 0,
            "failures": 3,
            "reason": "no",
            "role": True,
            "denials": 1,
            "unanswered": 2,
        }
        self.expect(ROLE, "ftt", stored, "tpp", "STANDBY NO_ANSWER NO_ANSWER 0")

    def test_role_check_without_an_answer(self):
        stored = {
            "fit": False,
            "since": 3.0,
            "successes": 0,
            "failures": 4,
            "reason": "no",
            "role": True,
            "silent": True,
            "denials": 1,
        }
        self.expect(ROLE, "ptttf", stored, "ff", "NO_ANSWER NO_ANSWER STANDBY")

    def test_link_that_has_gone_down(self):
        stored = {
            "fit": True,
            "since": 0.0,
            "successes": 0,
            "failures": 1,
            "reason": "down",
            "differs_since": 1.0,
        }
        self.expect(LINK, "pff", stored, "ff", "0 0 LINK")

    def test_link_that_has_come_up(self):
        stored = {
            "fit": False,
            "since": 0.0,
            "successes": 1,
            "failures": 0,
            "reason": "eth1 has not been up for long enough (rise_after)",
            "differs_since": 1.0,
            "routine": True,
            "never_passed": True,
        }
        self.expect(LINK, "fpp", stored, "pp", "UNPROVEN UNPROVEN 0")
