"""Tests for `flip.reconciler.changes.overlap`."""

from types import SimpleNamespace

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.reconciler.changes.overlap import Overlap
from flip.reconciler.local.holding import Holding
from tests.support.configuration import system
from tests.unit.addresses.case import ADDRESS
from tests.unit.reconciler.fakes import HOOKS

HOOK = HOOKS["down"]


class Orphans(dict):
    def __init__(self, records):
        super().__init__(records)
        self.dropped = []

    def left(self):
        return self.values()


def blocked(listed, members="p", *, orphan=False, recorded=HOOK, configured=HOOK):
    """Return the data points that wait after a change has outdated the record of p in s.

    :param listed: the data points of each system after the change.
    """
    held = Held("s", "p", Phase.HELD, recorded.recorded, "{}", tuple(members))
    systems = {
        name: SimpleNamespace(
            system=system(name=name, data=data),
            points={*data},
            overlapped=set(),
            configured=lambda datum: ((datum,), "{}"),
            holdings={"p": Holding(outdated=held)} if name == "s" and not orphan else {},
        )
        for name, data in listed.items()
    }
    overlap = Overlap(systems, Orphans({("s", "p"): held} if orphan else {}), {})
    overlap.switch({name: {"down": configured} for name in listed})
    return [
        f"{name} {one}" for name in listed for one in listed[name] if overlap.obstacle(name, one)
    ]


class OverlapTests(SynchronousTestCase):
    def test_moved_resource_waits_for_its_old_record(self):
        assert_that(blocked({"s": "q", "t": "pr"}), equal_to(["t p"]))

    def test_reconfigured_resource_does_not_block_a_namesake(self):
        assert_that(blocked({"s": "p", "t": "p"}), empty())

    def test_only_the_former_member_waits_after_ungrouping(self):
        """The group's own data point releases before it acquires, so it need not wait."""
        assert_that(blocked({"s": "pq"}, "pq"), equal_to(["s q"]))

    def test_reconfigured_orphan_waits_for_its_release(self):
        assert_that(blocked({"s": "p"}, orphan=True), equal_to(["s p"]))

    def test_move_waits_unless_both_systems_use_the_provider(self):
        for recorded, configured, expected in (
            (ADDRESS, ADDRESS, []),
            (ADDRESS, HOOK, ["t p"]),
            (HOOK, ADDRESS, ["t p"]),
        ):
            found = blocked({"t": "p"}, orphan=True, recorded=recorded, configured=configured)
            assert_that(found, equal_to(expected))


class MarkTests(SynchronousTestCase):
    """p moves from s to t, and this node has yet to release it."""

    def setUp(self):
        held = Held("s", "p", Phase.HELD, HOOK.recorded, "{}", ("p",))
        self.marked = []
        self.former = self.reconciler("s", "q", {"p": Holding(outdated=held)})
        systems = {"s": self.former, "t": self.reconciler("t", "p", {})}
        self.overlap = Overlap(systems, Orphans({}), {})
        self.overlap.switch({name: {"down": HOOK} for name in systems})

    def reconciler(self, name, data, holdings):
        return SimpleNamespace(
            system=system(name=name, data=data),
            points={*data},
            overlapped=set(),
            dropped=[],
            holdings=holdings,
            mark=self.marked.extend,
        )

    def test_first_examination_after_a_change_needs_no_dropped_claim(self):
        self.former.holdings.clear()
        self.overlap.mark()
        assert_that(self.marked, equal_to(["p"]))

    def test_claim_that_was_dropped_after_the_last_examination_frees_the_data_point(self):
        self.overlap.mark()
        self.former.holdings.clear()
        self.former.dropped.append("p")
        self.overlap.note_releases()
        self.former.dropped.clear()
        self.overlap.mark()
        assert_that([self.marked, self.overlap.concerns("t")], equal_to([["p"], False]))
