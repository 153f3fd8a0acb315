"""Tests for `flip.monitoring.moves` and `flip.monitoring.move_causes`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.config import Config
from flip.journal.journal import Event, Held
from flip.membership.roster import Claims
from flip.monitoring.moves import LATE, PAUSE, MoveTracker
from flip.reconciler.cluster_view import ClusterView
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState
from flip.wire.messages import Status
from tests.configuration import config, system
from tests.reconciler.fakes import FakeMembership, FakePeers, open_journal

HELD, TAKING, RELEASING = Phase.HELD, Phase.TAKING, Phase.RELEASING


def ip(phase: Phase = HELD, data: str = "a") -> Claims:
    """Claims of some data points of the system ip."""
    return {"ip": dict.fromkeys(data, phase)}


class MovesCase(SynchronousTestCase):
    """The node "me" and what it hears of flip1 and flip2, which have a, and nothing."""

    data = "abc"

    def setUp(self) -> None:
        self.clock = Clock()
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.reasons: dict[str, str] = {}
        self.begin(config(system(data=self.data), system("all", "ab", type="replicate")))
        self.others.say("flip1", ip())
        self.others.say("flip2")
        self.news()

    def begin(self, config: Config) -> None:
        """The node starts."""
        self.config, self.membership = config, FakeMembership(config)
        self.membership.in_touch = True
        roster = self.membership.roster
        view = ClusterView(config, roster, {})
        roster.subscribe(view.learn)
        self.others = FakePeers(config, roster)
        self.moves = MoveTracker(
            config,
            self.clock,
            self.membership.as_membership(),
            self.journal,
            view.claimants,
            self.reasons.get,
        )
        self.moves.start()

    def events(self) -> list[Event]:
        """Those since the last time."""
        events = self.journal.events_after(getattr(self, "last", 0), 99)
        self.last = self.journal.newest_event
        return events

    def news(self) -> list[tuple[Any, ...]]:
        """Their kinds, data, from, to and reason."""
        return [
            (event.kind, "".join(one.data), one.source, one.target, one.reason)
            for event in self.events()
            for one in (event.about,)
        ]


class MovesTests(MovesCase):
    """Each move is one event."""

    def test_death(self) -> None:
        """A dead member's data, on whose word it is dead, and the time without an owner."""
        self.clock.advance(10)
        self.membership.quorum_tracker.vouched("flip1", 8.0)
        self.others.accuse("flip1", "me")
        self.clock.advance(1)
        self.others.accuse("flip1", "flip2")
        self.others.say("flip2", ip(TAKING))
        assert_that(self.news(), empty())
        self.others.say("flip2", ip())
        (event,) = self.events()
        assert_that(event.about.unserved, equal_to(3.0))
        text = (
            "ip: a moved from flip1 to flip2 after up to 3.0 s without an owner:"
            " flip1 is down (unreachable from flip2, me)"
        )
        assert_that(event.text, equal_to(text))

    def test_taken_before_the_death_is_heard_of(self) -> None:
        """The same, when the news come in another order."""
        self.others.say("flip2", ip())
        assert_that(self.news(), empty())
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.news(), equal_to([("taken", "a", "flip1", "flip2", "down")]))

    def test_handoff(self) -> None:
        """What an operator, a check or a stop makes a member let go of."""
        causes: tuple[tuple[str, dict[str, Any]], ...] = (
            ("drained", {"ineligible": ("ip",), "standing": EligibilityState.DRAINED}),
            ("unfit", {"ineligible": ("ip",), "standing": EligibilityState.UNFIT}),
            ("failing", {"ineligible": ("ip",), "standing": EligibilityState.FAILING}),
            ("stopped", {"status": Status.LEAVING}),
        )
        for reason, says in causes:
            self.others.say("flip1", ip(RELEASING), **says)
            self.others.say("flip1", **says)
            self.others.say("flip2", ip())
            expected = [("taken", "a", "flip1", "flip2", reason)]
            assert_that(self.news(), equal_to(expected), reason)
            self.others.say("flip2")
            self.others.say("flip1", ip())
            self.news()

    def test_own_reasons(self) -> None:
        """Why this node itself must not have it is known in its own words."""
        self.others.say("flip1")
        self.membership.amend(claims=ip(), status=Status.ACTIVE)
        self.news()
        self.reasons["ip"] = "link down: eth0"
        self.membership.amend(ineligible=("ip",), standings=bytes([EligibilityState.UNFIT]))
        self.membership.amend(claims={})
        self.others.say("flip1", ip())
        assert_that(self.events()[0].text, contains_string("moved from me to flip1: me: link down"))

    def test_back(self) -> None:
        """Who is well lets go for another reason: the last one to divide the data anew."""
        self.others.say("flip2", incarnation=2, boot=2, status=Status.JOINING)
        self.others.say("flip2", incarnation=2, boot=2)
        self.others.say("flip1", ip(RELEASING))
        self.others.say("flip1")
        self.others.say("flip2", ip(), incarnation=2, boot=2)
        assert_that(self.news(), equal_to([("taken", "a", "flip1", "flip2", "back")]))
        self.others.say("flip2", ip(RELEASING), incarnation=2, boot=2, digest=b"another")
        self.others.say("flip2", incarnation=2, boot=2, digest=b"another")
        self.others.say("flip1", ip())
        assert_that(self.news(), equal_to([("taken", "a", "flip2", "flip1", "configuration")]))
        self.clock.advance(3600)
        self.others.say("flip1")
        self.others.say("flip2", ip(), incarnation=2, boot=2, digest=b"another")
        assert_that(self.news(), equal_to([("taken", "a", "flip1", "flip2", "division")]))

    def test_failed_heir(self) -> None:
        """It comes back to its owner since the heir's hook fails: both are told."""
        self.others.say("flip1")
        self.others.say("flip2", ip(TAKING))
        self.others.say("flip2", ineligible=("ip",))
        self.others.say("flip1", ip())
        (event,) = self.events()
        assert_that(event.about.reason, equal_to("failing"))
        text = "; then flip2 failed to hold its resources"
        assert_that(event.text, contains_string(text))

    def test_both(self) -> None:
        """After a cut both have it, and one lets go."""
        self.others.accuse("flip1", "me", "flip2")
        self.others.say("flip2", ip())
        self.news()
        self.others.say("flip1", ip(), incarnation=2)
        self.others.say("flip1", ip(RELEASING), incarnation=2)
        self.others.say("flip1", incarnation=2)
        assert_that(self.news(), equal_to([("released", "a", "flip1", "flip2", "double")]))

    def test_kept(self) -> None:
        """Who keeps it after all has moved nothing."""
        self.others.say("flip1", ip(RELEASING))
        self.others.say("flip1", ip())
        self.others.say("flip2", ip(data="b"))
        assert_that(self.news(), equal_to([("taken", "b", None, "flip2", "vacant")]))

    def test_restart(self) -> None:
        """A member that was killed and is back before anybody missed it, and has it again."""
        self.others.say("flip1", ip(Phase.UNSURE), incarnation=2, boot=2)
        self.others.say("flip1", ip(), incarnation=2, boot=2)
        (event,) = self.events()
        assert_that(event.text, equal_to("ip: flip1 reacquired a: flip1 restarted"))

    def test_own_restart(self) -> None:
        """What this node had in an earlier life, and others have now."""
        self.journal.hold(Held("ip", "b", HELD, (), "{}", ("b",)))
        self.begin(self.config)
        self.others.say("flip1", ip(data="ab"))
        assert_that(self.news(), equal_to([("taken", "b", "me", "flip1", "restarted")]))

    def test_unserved(self) -> None:
        """That nobody takes it is told once, but not by who may be cut off itself."""
        self.others.accuse("flip1", "me", "flip2")
        self.membership.in_touch = False
        self.clock.advance(LATE)
        assert_that(self.news(), empty())
        self.membership.in_touch = True
        self.clock.pump([LATE] * 3)
        assert_that(self.news(), equal_to([("unserved", "a", "flip1", None, "down")]))
        self.others.say("flip2", ip())
        assert_that(self.news(), equal_to([("taken", "a", "flip1", "flip2", "down")]))
        self.clock.advance(LATE)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_isolated(self) -> None:
        """Who has no quorum tells at once what it lets go of: it may never hear who took it."""
        self.others.say("flip1")
        self.membership.amend(claims=ip())
        self.news()
        self.membership.in_touch = False
        self.membership.amend(claims=ip(RELEASING))
        self.membership.amend(claims={})
        assert_that(self.news(), equal_to([("released", "a", "me", None, "isolated")]))
        self.moves.stop()
        assert_that(self.news(), empty())

    def test_configured_no_more(self) -> None:
        """What is let go of for good is no loss."""
        self.moves.switch(config(system(data="bc")))
        self.others.say("flip1", digest=b"another")
        assert_that(self.news(), equal_to([("released", "a", "flip1", None, "configuration")]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_replicated(self) -> None:
        """Where every server has everything nothing moves: it comes and goes."""
        self.others.say("flip1", ip() | {"all": {"a": HELD}})
        self.others.say("flip2", {"all": {"a": HELD}})
        self.others.accuse("flip2", "me", "flip1")
        expected = [
            ("taken", "a", None, "flip1", "vacant"),
            ("taken", "a", None, "flip2", "vacant"),
            ("released", "a", "flip2", None, "down"),
        ]
        assert_that(self.news(), equal_to(expected))


class ManyTests(MovesCase):
    """What moves for one cause is one event."""

    data = "abcdefghij"

    def test_together(self) -> None:
        """Also when it is taken bit by bit."""
        self.others.say("flip1", ip(data=self.data))
        self.news()
        self.others.accuse("flip1", "me", "flip2")
        self.others.say("flip2", ip(data="abc"))
        self.others.say("flip2", ip(data="abcdefg"))
        assert_that(self.news(), empty())
        self.others.say("flip2", ip(data=self.data))
        self.clock.advance(PAUSE)
        (event,) = self.events()
        assert_that("".join(event.about.data), equal_to(self.data))
        assert_that(event.text, contains_string("10 data points (a, b, c, d, e and 5 more) moved"))

    def test_patience(self) -> None:
        """But it does not wait for ever."""
        self.others.say("flip1", ip(data="ab"))
        self.news()
        self.others.accuse("flip1", "me", "flip2")
        self.others.say("flip2", ip(data="a"))
        self.clock.pump([PAUSE] * 9)
        assert_that(self.news(), empty())
        self.clock.pump([PAUSE] * 2)
        assert_that(self.news(), equal_to([("taken", "a", "flip1", "flip2", "down")]))
        self.moves.stop()
        assert_that(self.clock.getDelayedCalls(), empty())
