"""Tests for `flip.reconciler.reannouncer`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, has_item

from flip.wire.claims import Phase
from flip.wire.messages import Status
from tests.configuration import config
from tests.matchers import not_
from tests.reconciler.bed import HOOKS
from tests.reconciler.case import DELAY, KeeperTestCase


class LastWordTests(KeeperTestCase):
    """R6: after a conflict the one that keeps a data point announces it."""

    def setUp(self) -> None:
        super().setUp()
        self.hold_own()

    def test_conflict(self) -> None:
        """The one that the topology names announces at once, and again when the other let go."""
        self.others.say("flip2", {"ip": {"a": Phase.HELD}})
        assert_that(self.wait(), equal_to(["alive a"]))
        self.succeed_all()
        self.others.say("flip2", {"ip": {"a": Phase.RELEASING}})
        assert_that(self.wait(), empty())
        self.others.say("flip2")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_removed(self) -> None:
        """A server that is removed from the file cannot say any more that it let go."""
        self.others.say("flip2", {"ip": {"a": Phase.HELD}})
        self.wait()
        self.succeed_all()
        self.hooks.news()
        after = config(*self.config.systems.values(), servers=("me", "flip1"))
        self.membership.roster.switch(after.servers, after.quorum, {})
        self.reconciler.switch(after, {"ip": HOOKS}, lambda: None)
        assert_that(self.wait(), has_item("alive a"))

    def test_let_go_while_announcing(self) -> None:
        """What was let go during the first announcement is announced once more."""
        self.others.say("flip2", {"ip": {"a": Phase.HELD}})
        self.wait()
        self.others.say("flip2")
        self.wait()
        self.hooks.succeed("a")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_loser(self) -> None:
        """The one that the topology does not name lets go, and tells the winner first."""
        self.others.accuse("flip1", "me", "flip2")
        self.wait()
        self.succeed_all()
        self.hooks.news()
        self.others.say("flip1", {"ip": {"b": Phase.HELD}}, incarnation=2)
        assert_that(self.wait(DELAY), equal_to(["down b"]))
        self.membership.concerned.clear()
        self.succeed_all()
        assert_that(self.membership.concerned, equal_to(["flip1"]))

    def test_back_with_the_same_claims(self) -> None:
        """A member that comes back may have held all the time what is ours now."""
        self.others.say("flip1", {"ip": {"b": Phase.HELD}})
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.wait(), equal_to(["alive b"]))
        self.succeed_all()
        self.others.say("flip1", {"ip": {"b": Phase.HELD}}, incarnation=2, ineligible=("ip",))
        assert_that(self.wait(), equal_to(["alive b"]))

    def test_back_in_touch(self) -> None:
        """Whoever was out of touch announces when it may act again, whatever it saw."""
        self.membership.become(in_touch=False, settled=False)
        assert_that(self.wait(3), empty())
        self.act()
        assert_that(self.hooks.news(), equal_to(["alive a"]))

    def test_found_down(self) -> None:
        """Whoever was voted down announces, whatever it saw."""
        self.membership.find_down()
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_handoff(self) -> None:
        """A planned handoff costs the new owner one hook."""
        self.others.say("flip1", {"ip": {"b": Phase.HELD}})
        self.others.say("flip1", {"ip": {"b": Phase.RELEASING}}, status=Status.LEAVING)
        assert_that(self.wait(), empty())
        self.others.say("flip1", status=Status.LEAVING)
        assert_that(self.wait(), equal_to(["alive b"]))
        self.others.say("flip1", status=Status.LEFT)
        self.succeed_all()
        assert_that(self.wait(), empty())


class UnheardTests(KeeperTestCase):
    """Another one took, and let go of, what this node has taken, and nothing was heard of that."""

    def setUp(self) -> None:
        """flip1 last answered this node before that took "a"."""
        super().setUp()
        self.membership.quorum_tracker.acked("flip1", self.clock.seconds())
        self.clock.advance(0.5)
        self.hold_own()

    def lose(self) -> None:
        """flip1 is voted down."""
        self.others.accuse("flip1", "me", "flip2")
        self.wait()
        self.succeed_all()
        self.hooks.news()

    def test_late(self) -> None:
        """The neighbours may look at it since then, though it claims nothing any more."""
        self.clock.advance(5)
        self.others.say("flip1", unheard=2)
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_cut_off(self) -> None:
        """So they may at one that was down."""
        self.lose()
        self.others.say("flip1", incarnation=2, unheard=2)
        assert_that(self.wait(DELAY), has_item("alive a"))

    def test_loser_is_silent(self) -> None:
        """What goes to the member that is back is not announced first."""
        self.lose()
        self.others.say("flip1", incarnation=2, unheard=2)
        assert_that([step for step in self.wait(DELAY) if "b" in step], equal_to(["down b"]))

    def test_not_enough(self) -> None:
        """To take something and to let go of it are three records."""
        self.clock.advance(5)
        self.others.say("flip1", unheard=1)
        assert_that(self.wait(), empty())

    def test_out_of_order(self) -> None:
        """While a member answers in its turn its packets only overtake one another."""
        self.others.say("flip1", unheard=2)
        assert_that(self.wait(), empty())

    def test_heard_in_time(self) -> None:
        """What the member knew to be claimed here it has not taken."""
        self.clock.advance(1)
        self.membership.quorum_tracker.acked("flip1", self.clock.seconds())
        self.clock.advance(5)
        self.others.say("flip1", unheard=2)
        assert_that(self.wait(), empty())

    def test_another_life(self) -> None:
        """After a restart it claims all that it may have had, and is heard when that ends."""
        self.lose()
        self.others.say("flip1", incarnation=2, boot=2, unheard=2)
        assert_that(self.wait(DELAY), not_(has_item("alive a")))
