"""R3: a resource that was never active blocks no peer; one that may be active stays claimed."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, empty, equal_to, has_entries, has_item

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.errors import HookFailed
from flip.process.programs.call import Hook
from flip.process.programs.hooks import find_hook
from flip.reconciler.per_system.attempts import NEVER_LIVE_FAILURES
from tests.unit.reconciler.fakes import HOOKS, phases
from tests.unit.reconciler.system_case import SystemTestCase

LO0, NOWHERE = '{"interface": "lo0"}', "{}"
DOWN = HOOKS["down"].argv


class FailingCase(SystemTestCase):
    """The hooks of "a" fail."""

    def fail(self, *, killed: bool = False, clean: bool = False) -> None:
        """Fail the running hook."""
        error = HookFailed("(no such unit)", killed=killed, clean=clean)
        self.hooks.running.pop(("ip", "a")).errback(error)
        self.settle()

    def fail_often(self, times: int, *, killed: bool = False) -> None:
        """Fail several consecutive attempts."""
        for _ in range(times):
            self.fail(killed=killed)
            self.wait(30)


class NeverLiveTests(FailingCase):
    """Neither `alive` nor `down` ever succeeds."""

    def test_alive_that_never_started_needs_no_down(self) -> None:
        self.want("a")
        for _ in range(2):
            self.fail(clean=True)
            assert_that(self.wait(30), equal_to(["alive a"]))
        self.fail(clean=True)
        assert_that([self.want(), self.claims()], equal_to([[], {}]))

    def test_down_is_needed_if_an_earlier_alive_started(self) -> None:
        self.want("a")
        self.fail()
        self.wait(30)
        self.fail(clean=True)
        assert_that([self.want(), self.claims()], equal_to([["down a"], {"a": "RELEASING"}]))

    def test_claim_is_dropped_with_an_event_after_repeated_failures(self) -> None:
        self.want("a")
        self.fail()
        self.want()
        self.fail_often(NEVER_LIVE_FAILURES - 1)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))
        self.fail()
        assert_that([self.claims(), phases(self.journal)], equal_to([{}, {}]))
        *_, event = self.journal.events(10)
        assert_that([event.kind, event.text[:6]], equal_to(["never-live", "ip: a "]))

    def test_claim_without_a_record_is_dropped_after_repeated_failures(self) -> None:
        """A new server with broken hooks must not block its peers for long."""
        self.reconciler.remember([], complete=False)
        assert_that(self.want(), has_item("down a"))
        self.fail_often(NEVER_LIVE_FAILURES - 1)
        assert_that(self.claims(), has_entries(a="RELEASING"))
        self.fail()
        assert_that("a" in self.claims(), equal_to(False))

    def test_failing_built_in_hook_keeps_the_claim(self) -> None:
        """The hook succeeds for an absent address, so a failure means that it is present."""
        own = find_hook("ip_down", base=Path("/nowhere"), hook_dir=None, path="")
        self.patch(type(self), "found", HOOKS | {"down": own})
        self.build()
        self.want("a")
        self.fail()
        self.want()
        self.fail_often(3 * NEVER_LIVE_FAILURES)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_once_active_resource_stays_claimed_while_down_fails(self) -> None:
        self.hold("a")
        self.want()
        self.fail_often(3 * NEVER_LIVE_FAILURES)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_killed_hook_keeps_the_claim(self) -> None:
        """The effects of a killed hook are unknown."""
        for event in ("alive", "down"):
            self.build()
            self.want("a")
            self.fail(killed=event == "alive")
            self.want()
            self.fail_often(3 * NEVER_LIVE_FAILURES, killed=event == "down")
            assert_that((event, self.claims()), equal_to((event, {"a": "RELEASING"})))
            self.hooks.succeed("a")


class VerifiedTests(FailingCase):
    """With a `verify` hook, its result decides."""

    found = HOOKS | {"verify": Hook("verify", ("/hooks/verify",))}

    def setUp(self) -> None:
        super().setUp()
        self.want("a")
        self.fail()
        assert_that(self.want(), equal_to(["down a"]))
        self.fail()
        assert_that(self.hooks.calls[-1].event, equal_to("check"))

    def test_claim_is_dropped_if_the_resource_is_absent(self) -> None:
        self.fail()
        assert_that(self.claims(), empty())

    def test_claim_is_kept_if_the_resource_is_present(self) -> None:
        self.hooks.succeed("a")
        self.settle()
        self.wait(30)
        self.fail_often(3 * NEVER_LIVE_FAILURES)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_killed_verify_hook_is_inconclusive_and_repeated(self) -> None:
        self.fail(killed=True)
        assert_that(self.wait(30), equal_to(["down a"]))
        self.fail()
        self.fail()
        assert_that(self.claims(), empty())


class CorrectedTests(SystemTestCase):
    """The recorded configuration was wrong, and has since been corrected."""

    def start(self, phase: Phase) -> list[str]:
        """Return the configurations that `down` gets until it succeeds, in at most ten attempts."""
        self.hooks.running.clear()
        self.build(remove_on_start=False)
        self.reconciler.remember([Held("ip", "a", phase, DOWN, NOWHERE, ("a",))], complete=True)
        self.want()
        for _ in range(10):
            config = self.hooks.calls[-1].config
            if config == LO0:
                self.hooks.succeed("a")
                self.settle()
                break
            self.hooks.fail("a")
            self.settle()
            self.wait(30)
        return [call.config for call in self.hooks.calls]

    def test_never_active_resource_falls_back_to_the_new_config(self) -> None:
        assert_that(self.start(Phase.TAKING), equal_to([NOWHERE] * 3 + [LO0]))
        assert_that([self.claims(), phases(self.journal)], equal_to([{}, {}]))

    def test_once_active_resource_is_released_only_with_the_old_config(self) -> None:
        for phase in (Phase.HELD, Phase.RELEASING, Phase.UNSURE):
            assert_that(set(self.start(phase)), equal_to({NOWHERE}))
            assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_never_active_state_survives_a_restart(self) -> None:
        self.want("a")
        self.hooks.running.pop(("ip", "a")).errback(HookFailed("(1)", killed=False))
        self.want()
        assert_that(phases(self.journal), equal_to({"a": "TAKING"}))
        left = self.journal.held()
        self.build(remove_on_start=False)
        self.reconciler.remember(left, complete=True)
        assert_that(phases(self.journal), equal_to({"a": "TAKING"}))

    def test_previously_held_resource_is_not_recorded_as_never_active(self) -> None:
        self.build(remove_on_start=False)
        self.reconciler.remember([Held("ip", "a", Phase.HELD, DOWN, LO0, ("a",))], complete=True)
        assert_that(self.want("a"), equal_to(["alive a"]))
        assert_that(phases(self.journal), equal_to({"a": "UNSURE"}))
        assert_that(self.claims(), equal_to({"a": "TAKING"}))
        assert_that(self.hooks.take_started(), empty())
