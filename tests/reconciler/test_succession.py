"""Tests for `flip.reconciler.succession`; tests/cluster has the whole handovers."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.values import Point
from flip.reconciler.succession import Succession
from flip.wire.claims import Phase
from tests.configuration import config, system

OLD, NEW = config(system("old", data="x")), config(system("new", data="x"))
GROUP = config(system(data="x", special={"x": Point("x", ("x", "y"), None, {})}))
APART = config(system(data="xy"))


class View:
    """A cluster view with one peer."""

    def __init__(self):
        self.claims = {}
        self.behind = False
        self.version = 0
        self.ranks = self.caretaking = self
        self.received = None
        self.unreadable = set()

    def add_obstacle(self, obstacle, concerns, *, always=False):
        if not always:
            self.blocks = lambda name, datum: concerns(name) and obstacle(name, datum) is not None

    def present_claimants(self, *point):
        return {"peer": self.claims[point]} if point in self.claims else {}

    def claimed(self):
        return list(self.claims)

    def unknown(self):
        return self.unreadable

    def differing(self):
        return ["peer"] if self.behind else []


class SuccessionTests(SynchronousTestCase):
    def changed(self, first, *later):
        self.view = View()
        self.succession = Succession(first, {}, self.view)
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
