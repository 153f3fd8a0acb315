"""Tests for the decision cache: it changes no step, and it saves decisions."""

from dataclasses import replace
from itertools import product

from hamcrest import assert_that, empty, equal_to, less_than
from twisted.internet.task import Clock

from flip.cluster.wire.claims import Phase
from flip.config.build import ABOVE_FILES
from flip.reconciler.outdated.precedence import HiddenRival, Precedence
from flip.reconciler.per_system import situations
from flip.reconciler.per_system.situations import Situations
from tests.support.configuration import config, system
from tests.support.samples import sampled
from tests.unit.reconciler.case import ReconcilerTestCase

VERSION = ABOVE_FILES + 1
CURRENT = {"config_version": VERSION, "revision": 2}
ORDERS = (("heir", "peer", "me"), ("heir", "me", "peer"))
PHASES = (Phase.HELD, None, Phase.TAKING, Phase.UNSURE, Phase.RELEASING)


def claims(**phases):
    return {"ip": {datum: phase for datum, phase in phases.items() if phase is not None}}


class CacheTests(ReconcilerTestCase):
    def hold_all(self, data, servers=ORDERS[0]):
        self.journal.close()
        self.clock = Clock()
        failover = system(data=data, type="failover", remove_on_start=False)
        self.build(config(failover, servers=servers, config_version=VERSION), peer_status=None)
        for id in ("heir", "peer"):
            self.peers.publish(id, ineligible=("ip",), **CURRENT)
        self.act()
        self.wait(5)
        self.succeed_all()
        self.wait(1)
        assert_that(self.claims(), equal_to(dict.fromkeys(data, "HELD")))

    def compare_steps(self):
        """Return a list that collects each step that differs from the one without any cache."""
        differences = []
        cached_step = Situations.step

        def step(cache, datum, holding):
            uncached = replace(cache)
            uncached._uniform = False
            cached = cached_step(cache, datum, holding)
            fresh = cached_step(uncached, datum, holding)
            if cached is not fresh:
                differences.append((datum, cached, fresh))
            return cached

        self.patch(Situations, "step", step)
        return differences

    @sampled(PHASES)
    def test_cached_and_fresh_steps_agree_whichever_peers_claim(self, phases_of_heir):
        """The next owner lacks the revision, so the handover depends on the better holder."""
        differences = self.compare_steps()
        for state in product(ORDERS, phases_of_heir, PHASES, PHASES):
            servers, of_heir, first, second = state
            self.hold_all("ab", servers)
            self.peers.publish("heir", claims(a=of_heir, b=of_heir), revision=1)
            self.peers.publish("peer", claims(a=first, b=second), **CURRENT)
            self.wait(1)
            assert_that(differences, empty(), str(state))

    def test_hidden_rival_of_one_data_point_does_not_affect_the_others(self):
        self.hold_all("ab")
        rivals = {"a": HiddenRival.PREVAILING, "b": HiddenRival.NONE}
        self.patch(Precedence, "hidden_rival", lambda _, system, datum, phase: rivals[datum])
        unsure = claims(a=Phase.UNSURE, b=Phase.UNSURE)
        self.peers.publish("peer", unsure, ineligible=("ip",), **CURRENT)
        self.wait(1)
        assert_that(self.claims(), equal_to({"a": "RELEASING", "b": "HELD"}))

    def test_data_points_with_equal_claims_share_a_decision(self):
        data = [f"d{number}" for number in range(200)]
        self.hold_all(data)
        decided = []
        decide = situations.decide
        self.patch(situations, "decide", lambda now: decided.append(now) or decide(now))
        self.peers.publish("heir", claims(**dict.fromkeys(data, Phase.UNSURE)), **CURRENT)
        self.wait(1)
        assert_that(set(self.claims().values()), equal_to({"RELEASING"}))
        assert_that(len(decided), less_than(10))
