"""Tests for `flip.reconciler.changes.succession`.

tests/simulated/scenarios has the whole handovers.
"""

from types import SimpleNamespace

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.claims import Phase
from flip.config.values import Point
from flip.reconciler.changes.succession import Succession
from tests.support.configuration import config, system

OLD, NEW = config(system("old", data="x")), config(system("new", data="x"))
GROUP = config(system(data="x", special={"x": Point("x", ("x", "y"), None, {})}))
APART = config(system(data="xy"))


class View:
    """A cluster view with one peer."""

    def __init__(self):
        self.claims = {}
        self.behind = False
        self.version = 0
        self.ranks = self.newest = self
        self.received = None
        self.unreadable = set()
        self.down = set()

    def add_obstacle(self, obstacle, concerns, *, always=False):
        if not always:
            self.blocks = lambda name, datum: concerns(name) and obstacle(name, datum) is not None

    def on_claims_changed(self, observer):
        self.claims_changed = observer

    def absent(self):
        return self.down

    def present_claimants(self, *point):
        return {"peer": self.claims[point]} if point in self.claims and not self.down else {}

    def is_listed(self, *point):
        return False

    def claimed(self):
        return list(self.claims)

    def unknown(self):
        return self.unreadable

    def differing(self):
        return ["peer"] if self.behind else []

    def unaligned(self):
        return frozenset(self.differing())


class SuccessionTests(SynchronousTestCase):
    def changed(self, first, *later):
        self.view = View()
        self.marked = []
        renamed = SimpleNamespace(mark=self.marked.extend, single_owner=True)
        self.succession = Succession(first, {"new": renamed}, self.view)
        for one in later:
            self.succession.switch(one)

    def test_every_claim_on_a_removed_data_point_blocks(self):
        for phase in Phase:
            self.changed(OLD, NEW)
            self.view.claims["old", "x"] = phase
            self.succession.mark()
            assert_that(self.view.blocks("new", "x"), str(phase))

    def test_former_group_member_is_blocked_only_by_an_old_claim(self):
        for phase, behind, blocked in (
            (Phase.HELD, True, True),
            (Phase.RELEASING, False, True),
            (Phase.HELD, False, False),
        ):
            self.changed(GROUP, APART)
            self.view.claims["ip", "x"], self.view.behind = phase, behind
            assert_that(self.view.blocks("ip", "y"), equal_to(blocked))

    def test_later_release_does_not_block(self):
        self.changed(GROUP, APART)
        self.succession.mark()
        self.view.claims["ip", "x"] = Phase.RELEASING
        assert_that(not self.view.blocks("ip", "y"))

    def test_unchanged_view_is_not_examined_again(self):
        self.changed(OLD, NEW)
        self.view.claims["old", "x"] = Phase.RELEASING
        self.succession.mark()
        self.view.present_claimants = lambda *point: self.fail("examined again")
        self.succession.mark()

    def releasing(self):
        """Rename the system while the peer releases both data points, and examine that."""
        self.changed(config(system("old", data="xy")), config(system("new", data="xy")))
        self.view.claims = {("old", datum): Phase.RELEASING for datum in "xy"}
        self.succession.mark()
        self.view.version += 1

    def test_release_examines_and_frees_only_its_own_data_point(self):
        self.releasing()
        examined = set()
        self.view.present_claimants = lambda *point: examined.add(point) or {}
        self.view.claims_changed("old", ["x"])
        self.succession.mark()
        assert_that(examined, equal_to({("old", "x")}))
        assert_that(self.marked, equal_to(["x"]))

    def test_data_points_that_no_peer_had_are_freed_right_after_a_later_change(self):
        self.changed(OLD)
        self.succession.mark()
        self.succession.switch(NEW)
        self.succession.mark()
        assert_that("x" in self.marked)

    def test_failure_of_the_peer_frees_all_its_data_points(self):
        self.releasing()
        self.view.down = {"peer"}
        self.succession.mark()
        assert_that(self.marked, equal_to(["x", "y"]))

    def test_release_counts_once_the_claims_of_all_peers_are_known_again(self):
        self.releasing()
        del self.view.claims["old", "x"]
        self.view.claims_changed("old", ["x"])
        self.view.unreadable = {"other"}
        self.succession.mark()
        assert_that(self.marked, equal_to([]))
        self.view.version += 1
        self.view.unreadable = set()
        self.succession.mark()
        assert_that(self.marked, equal_to(["x"]))

    def test_former_group_member_is_freed_when_its_holder_applies_the_change(self):
        self.changed(GROUP, APART)
        self.view.claims["ip", "x"], self.view.behind = Phase.HELD, True
        self.succession.mark()
        self.view.version += 1
        self.view.behind = False
        self.succession.mark()
        self.view.claims["ip", "x"] = Phase.RELEASING
        assert_that(not self.view.blocks("ip", "y"))

    def test_claim_on_a_former_name_blocks_even_if_it_arrives_late(self):
        self.changed(NEW)
        self.view.unreadable = {"peer"}
        self.succession.mark()
        self.view.version += 1
        self.view.unreadable, self.view.claims = set(), {("old", "x"): Phase.RELEASING}
        self.succession.mark()
        assert_that(self.view.blocks("new", "x"))

    def test_claim_on_an_unknown_data_point_may_hold_any_unit(self):
        self.changed(config(system("new", data="y", units=("db.service",))))
        self.view.claims["old", "x"] = Phase.RELEASING
        self.succession.mark()
        assert_that(self.view.blocks("new", "y"))

    def test_restored_data_point_does_not_wait_for_itself(self):
        """The ordinary rules about claims apply."""
        self.changed(OLD, APART, OLD)
        self.view.claims["old", "x"] = Phase.RELEASING
        assert_that(not self.view.blocks("old", "x"))
