"""What was never live here does not block others, and what may be here is not forgotten (R3)."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, has_entries, has_item

from flip.errors import HookFailed
from flip.journal.journal import Held
from flip.programs.hooks import Hook, find_hook
from flip.reconciler.attempts import VAIN
from flip.wire.claims import Phase
from tests.reconciler.bed import HOOKS, phases
from tests.reconciler.test_system import SystemTestCase as Bed

LO0, NOWHERE = '{"interface": "lo0"}', "{}"
DOWN = HOOKS["down"].argv


class FailingCase(Bed):
    """The hooks of "a" fail."""

    def fail(self, *, killed: bool = False, clean: bool = False) -> None:
        """The one that runs does."""
        error = HookFailed("(no such unit)", killed=killed, clean=clean)
        self.hooks.running.pop(("ip", "a")).errback(error)
        self.settle()

    def fail_often(self, times: int, *, killed: bool = False) -> None:
        """So do the next ones."""
        for _ in range(times):
            self.fail(killed=killed)
            self.wait(30)


class NeverLiveTests(FailingCase):
    """`alive` never ended well, and `down` does not either."""

    def test_never_begun(self) -> None:
        """A hook that could not even be started has left nothing: no `down` is needed."""
        self.want("a")
        for _ in range(2):
            self.fail(clean=True)
            assert_that(self.wait(30), equal_to(["alive a"]))
        self.fail(clean=True)
        assert_that([self.want(), self.claims()], equal_to([[], {}]))

    def test_begun_once(self) -> None:
        """It needs one, if an earlier try came further."""
        self.want("a")
        self.fail()
        self.wait(30)
        self.fail(clean=True)
        assert_that([self.want(), self.claims()], equal_to([["down a"], {"a": "RELEASING"}]))

    def test_down_fails(self) -> None:
        """After many failures others may take it, and an event says so."""
        self.want("a")
        self.fail()
        self.want()
        self.fail_often(VAIN - 1)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))
        self.fail()
        assert_that([self.claims(), phases(self.journal)], equal_to([{}, {}]))
        *_, event = self.journal.events(10)
        assert_that(event.text, contains_string("a was never active on this node"))

    def test_journal_missing(self) -> None:
        """A new server on which the hooks cannot work is in nobody's way for long."""
        self.reconciler.remember([], complete=False)
        assert_that(self.want(), has_item("down a"))
        self.fail_often(VAIN - 1)
        assert_that(self.claims(), has_entries(a="RELEASING"))
        self.fail()
        assert_that("a" in self.claims(), equal_to(False))

    def test_own_hook(self) -> None:
        """flip's own ends well for what is not there: if it fails, there is something."""
        own = find_hook("ip_down", base=Path("/nowhere"), hook_dir=None, path="")
        self.patch(type(self), "found", HOOKS | {"down": own})
        self.build()
        self.want("a")
        self.fail()
        self.want()
        self.fail_often(3 * VAIN)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_was_live(self) -> None:
        """What was live once is claimed until `down` ends well."""
        self.hold("a")
        self.want()
        self.fail_often(3 * VAIN)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_killed(self) -> None:
        """Nobody knows what a hook did that had to be killed."""
        for event in ("alive", "down"):
            self.build()
            self.want("a")
            self.fail(killed=event == "alive")
            self.want()
            self.fail_often(3 * VAIN, killed=event == "down")
            assert_that((event, self.claims()), equal_to((event, {"a": "RELEASING"})))
            self.hooks.succeed("a")


class VerifiedTests(FailingCase):
    """The same with a hook that can look: its word counts."""

    found = HOOKS | {"verify": Hook("verify", ("/hooks/verify",))}

    def setUp(self) -> None:
        super().setUp()
        self.want("a")
        self.fail()
        assert_that(self.want(), equal_to(["down a"]))
        self.fail()
        assert_that(self.hooks.calls[-1].event, equal_to("check"))

    def test_not_here(self) -> None:
        """Others may take it at once."""
        self.fail()
        assert_that(self.claims(), empty())

    def test_here(self) -> None:
        """It got that far: nobody may."""
        self.hooks.succeed("a")
        self.settle()
        self.wait(30)
        self.fail_often(3 * VAIN)
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_cannot_look(self) -> None:
        """A look that had to be killed says nothing; another one follows."""
        self.fail(killed=True)
        assert_that(self.wait(30), equal_to(["down a"]))
        self.fail()
        self.fail()
        assert_that(self.claims(), empty())


class CorrectedTests(Bed):
    """The configuration was wrong when the journal named it, and is not any more."""

    def start(self, phase: Phase) -> list[str]:
        """The configurations with which `down` is run until it ends well, or ten times."""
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

    def test_never_seen_live(self) -> None:
        """The corrected one is used as well, when the old one proves useless."""
        assert_that(self.start(Phase.TAKING), equal_to([NOWHERE] * 3 + [LO0]))
        assert_that([self.claims(), phases(self.journal)], equal_to([{}, {}]))

    def test_seen_live(self) -> None:
        """What was live with the old one can only be taken away with that."""
        for phase in (Phase.HELD, Phase.RELEASING, Phase.UNSURE):
            assert_that(set(self.start(phase)), equal_to({NOWHERE}))
            assert_that(self.claims(), equal_to({"a": "RELEASING"}))

    def test_remembered(self) -> None:
        """Over another restart, too, before the file is corrected."""
        self.want("a")
        self.hooks.running.pop(("ip", "a")).errback(HookFailed("(1)", killed=False))
        self.want()
        assert_that(phases(self.journal), equal_to({"a": "TAKING"}))
        left = self.journal.held()
        self.build(remove_on_start=False)
        self.reconciler.remember(left, complete=True)
        assert_that(phases(self.journal), equal_to({"a": "TAKING"}))

    def test_kept(self) -> None:
        """What an earlier life held is not named as if it had never been live."""
        self.build(remove_on_start=False)
        self.reconciler.remember([Held("ip", "a", Phase.HELD, DOWN, LO0, ("a",))], complete=True)
        assert_that(self.want("a"), equal_to(["alive a"]))
        assert_that(phases(self.journal), equal_to({"a": "UNSURE"}))
        assert_that(self.claims(), equal_to({"a": "TAKING"}))
        assert_that(self.hooks.news(), empty())
