"""The rules of `flip.reconciler.candidacy.role_states`, on generated histories and on races."""

import random

from hamcrest import assert_that, equal_to, is_in, none, not_
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.roles import ServiceRole, Term
from flip.reconciler.candidacy.role_states import (
    OVERLAP,
    RolePeer,
    RoleState,
    RoleView,
    excluded,
    inherit,
    next_term,
    rival,
    role_of,
    step,
)
from tests.support.marks import slow

UNKNOWN, STANDBY, PRIMARY, STALE, BARRED = ServiceRole
IDS = "abc"  # in order of priority
EVENTS = {"promote": 2, "demote": 1, "crash": 1, "boot": 3, "cut": 1, "move": 1, "wait": 3}


class Model:
    """Three nodes that gossip at once, of which one may be cut off, and the truth about them.

    :ivar owner: the node that acquired last, while it has been primary ever since.
    :ivar overlaps: for how long each node has been primary beside `owner`, and has reached it.
    :ivar suspect: the nodes that have been primary beside any other, or were demoted without
        quorum, and have not followed an owner since.
    """

    def __init__(self):
        self.now, self.cut, self.owner = 0.0, None, None
        self.up, self.primary, self.holding, self.suspect = set(IDS), set(), set(), set()
        self.states = dict.fromkeys(IDS, RoleState())
        self.heard = {id: {peer: (UNKNOWN, Term()) for peer in IDS if peer != id} for id in IDS}
        self.overlaps = dict.fromkeys(IDS, 0.0)

    @property
    def quorum(self):
        side = self.up - {self.cut}
        return side if len(side) > 1 else set()

    def view(self, id):
        ready, peers = id in self.quorum, {}
        for peer, report in self.heard[id].items():
            responds = ready and peer in self.quorum
            holds = responds and peer in self.holding
            peers[peer] = RolePeer(*report, True, responds or not ready, responds, holds)
        return RoleView(id, self.now, id in self.primary, id in self.holding, ready, peers)

    def act(self, event, id):
        if event == "promote":
            self.primary.add(id)
        elif event == "demote" and id in self.up:  # flip sees only these
            self.suspect |= {id} & self.primary - self.quorum
            self.primary.discard(id)
            self.overlaps[id] = 0.0
            self.owner = None if self.owner == id else self.owner
        elif event == "crash":
            self.up.discard(id)
            self.holding.discard(id)
            self.heard[id] = dict.fromkeys(self.heard[id], (UNKNOWN, Term()))
        elif event == "boot":
            self.up.add(id)
        elif event == "cut":
            self.cut = None if self.cut else id
        elif event == "move" and id in self.quorum & self.primary:
            chooser = min(self.quorum)
            state = self.states[chooser]
            term = next_term(state.term, id, appointed=True)
            self.states[chooser] = RoleState(term, state.served, state.since, state.barred)
            self.owner, self.overlaps[id] = id, 0.0
        elif event == "wait":
            self.now += OVERLAP * 0.4
            if self.owner in self.quorum:
                for one in self.quorum & self.primary - {self.owner}:
                    self.overlaps[one] += OVERLAP * 0.4
        self.suspect |= self.primary if len(self.primary) > 1 else set()

    def gossip(self, rng):
        for _ in range(3):
            for id in rng.sample(sorted(self.up), len(self.up)):
                state = self.states[id] = step(self.states[id], self.view(id))
                for peer in self.quorum - {id} if id in self.quorum else ():
                    self.heard[peer][id] = role_of(state, self.view(id)), state.term

    def able(self):
        return {id for id in self.up & self.primary if not excluded(self.states[id], self.view(id))}

    def settle(self, rng):
        """Release and acquire as the reconciler would; return the node that acquires, if any."""
        self.gossip(rng)
        self.holding &= self.able()
        self.gossip(rng)
        if self.holding & self.quorum:  # the standbys catch up
            self.suspect -= self.quorum - self.primary
        if self.holding & self.quorum or not self.able() & self.quorum:
            return None
        id = min(self.able() & self.quorum)
        self.holding.add(id)
        self.gossip(rng)
        return id


@slow
class HistoryTests(SynchronousTestCase):
    def test_only_the_rightful_primary_holds(self):
        for seed in range(150):
            rng, model = random.Random(seed), Model()
            for _ in range(30):
                model.act(rng.choices([*EVENTS], [*EVENTS.values()])[0], rng.choice(IDS))
                acquired, quorum = model.settle(rng), model.quorum
                holders, why = model.holding & quorum, f"seed {seed}"
                assert_that(model.holding <= model.primary and len(holders) <= 1, why)
                if model.owner in quorum:
                    assert_that(holders, equal_to({model.owner}), why)
                if acquired is not None:
                    assert_that(model.overlaps[acquired] < OVERLAP, why)
                    model.owner, model.overlaps[acquired] = acquired, 0.0
                    model.overlaps = {
                        id: lasted * (lasted >= OVERLAP) for id, lasted in model.overlaps.items()
                    }
                if quorum & model.primary - model.suspect:  # the only primary there has been
                    assert_that(holders, equal_to(model.primary), why)


def view(*, holds=False, ready=True, now=0.0, passes=True, **peers):
    return RoleView("a", now, passes, holds, ready, peers)


class RaceTests(SynchronousTestCase):
    """Views in which the reports of the peers have different ages."""

    OWNER = RoleState(Term(1, owner="a"), served=True)
    LATER = Term(2, owner="b")

    def test_standby_report_from_before_the_term_does_not_end_it(self):
        now = view(b=RolePeer(STANDBY, self.OWNER.term), c=RolePeer(UNKNOWN, self.LATER))
        for state in (self.OWNER, RoleState()):  # a former owner, and a node that was promoted
            assert_that(rival(step(state, now), now), equal_to("b"))

    def test_uninterrupted_owner_outbids_a_greater_term_of_a_returning_node(self):
        now = view(holds=True, b=RolePeer(PRIMARY, self.LATER))
        state = step(self.OWNER, now)
        assert_that((state.term, rival(state, now)), equal_to((Term(3, owner="a"), None)))

    def test_uninterrupted_owner_waits_for_the_other_owners_own_report(self):
        for peer in (RolePeer(STANDBY, Term()), RolePeer(PRIMARY, self.LATER, present=False)):
            now = view(holds=True, b=peer, c=RolePeer(UNKNOWN, self.LATER))
            assert_that(step(self.OWNER, now), equal_to(self.OWNER))

    def test_owner_yields_to_a_later_holder_or_after_an_interruption(self):
        interrupted = step(self.OWNER, view(holds=True, ready=False))
        for state, holds in ((self.OWNER, True), (interrupted, False)):
            now = view(holds=True, b=RolePeer(PRIMARY, self.LATER, holds=holds))
            assert_that(rival(step(state, now), now), equal_to("b"))

    def test_returning_owner_waits_for_a_holder_without_being_barred(self):
        state = self.OWNER
        for at in (0.0, 2 * OVERLAP):
            now = view(now=at, b=RolePeer(PRIMARY, Term(), holds=True))
            state = step(state, now)
            assert_that((rival(state, now), state.barred), equal_to(("b", False)))

    def test_returning_owner_does_not_defer_to_the_holder_that_it_has_replaced(self):
        now = view(b=RolePeer(STALE, self.OWNER.term, holds=True))
        assert_that(rival(step(self.OWNER, now), now), none())

    def test_stale_primary_gives_way_to_a_promoted_node(self):
        now = view(b=RolePeer(STANDBY, self.LATER), c=RolePeer(PRIMARY, self.LATER))
        assert_that(rival(step(self.OWNER, now), now), equal_to("c"))

    def test_owner_that_left_the_system_keeps_out_only_a_former_owner(self):
        now = view(b=RolePeer(UNKNOWN, self.LATER, listed=False))
        assert_that(rival(step(self.OWNER, now), now), equal_to("b"))
        assert_that(rival(step(RoleState(), now), now), none())

    def test_silent_owner_is_no_evidence_of_an_overlap(self):
        now = view(now=OVERLAP, b=RolePeer(PRIMARY, self.LATER, responds=False))
        assert_that(role_of(step(RoleState(since=0.0), now), now), not_(is_in([BARRED, STALE])))

    def test_time_from_before_a_reboot_does_not_postpone_the_bar(self):
        state = RoleState(since=1e6)
        for at in (0.0, OVERLAP):
            state = step(state, view(now=at, b=RolePeer(PRIMARY, self.LATER)))
        assert_that(state.barred)

    def test_merged_systems_keep_any_bar_and_the_latest_term(self):
        state = inherit([RoleState(barred=True), RoleState(self.LATER)])
        assert_that(state, equal_to(RoleState(self.LATER, barred=True)))


class SilenceTests(SynchronousTestCase):
    OWNER = RoleState(Term(2, owner="a"), served=True)
    REPLACED = RoleState(Term(3, owner="b"), served=True)

    def test_silent_owner_yields_only_to_a_present_server_that_was_promoted(self):
        promoted = RolePeer(PRIMARY, self.OWNER.term)
        for peer, expected in (
            (promoted, (True, STANDBY)),
            (promoted._replace(role=STALE), (False, UNKNOWN)),
            (promoted._replace(role=BARRED), (False, UNKNOWN)),
            (promoted._replace(term=Term(1, owner="b")), (False, UNKNOWN)),
            (promoted._replace(present=False), (False, UNKNOWN)),
            (promoted._replace(listed=False), (False, UNKNOWN)),
        ):
            now = view(holds=True, passes=None, b=peer)._replace(silent=True)
            assert_that(step(self.OWNER, now), equal_to(self.OWNER))
            assert_that((excluded(self.OWNER, now), role_of(self.OWNER, now)), equal_to(expected))

    def test_silent_owner_that_holds_nothing_is_excluded_so_that_its_leftovers_go(self):
        assert_that(excluded(self.OWNER, view(passes=None)._replace(silent=True)))

    def test_silent_holder_releases_on_learning_that_it_was_replaced(self):
        for role in (UNKNOWN, STANDBY):
            now = view(holds=True, passes=None, b=RolePeer(role, self.REPLACED.term))
            assert_that(excluded(self.REPLACED, now._replace(silent=True)))

    def test_inconclusive_failure_clears_staleness_only_beside_a_serving_primary(self):
        serving = RolePeer(PRIMARY, self.REPLACED.term, holds=True)
        for peer, ready, stays_stale in (
            (serving, True, False),
            (serving, False, True),
            (serving._replace(holds=False), True, True),
            (serving._replace(responds=False), True, True),
            (serving._replace(role=UNKNOWN), True, True),
        ):
            now = view(passes=False, ready=ready, b=peer)._replace(conclusive=False)
            assert_that(step(self.REPLACED, now).served, equal_to(stays_stale), str(peer))

    def test_without_a_primary_a_standby_answer_clears_only_the_latest_owner(self):
        answered = view(passes=False)
        assert_that(step(self.OWNER, answered), equal_to(RoleState(self.OWNER.term)))
        for state, now in (
            (self.OWNER, answered._replace(ready=False)),
            (self.OWNER, answered._replace(conclusive=False)),
            (self.REPLACED, answered),
            (RoleState(barred=True), answered),
        ):
            assert_that(step(state, now), equal_to(state))
