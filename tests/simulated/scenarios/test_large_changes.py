"""Changes that leave more claims on former data points than a datagram can name."""

from __future__ import annotations

import hashlib
from collections import Counter

from hamcrest import assert_that, equal_to, is_, less_than

from flip.reconciler.changes import former_holders
from flip.reconciler.changes.overlap import Overlap
from flip.reconciler.changes.succession import Succession
from flip.simulation.distributions import Uniform
from tests.simulated.scenarios.case import SETTLING, ClusterTestCase, is_converged, larger

JOBS = [hashlib.sha256(b"%d" % number).hexdigest() for number in range(120)]


def description(name, data):
    """Return a cluster in which n0 and n1 share one system, and n2 is an arbiter."""
    cluster = larger(3, 0)
    system = cluster["cluster"]["system"].pop("ip")
    cluster["cluster"]["system"][name] = system | {"data": data, "remove_on_start": False}
    for id, server in cluster["servers"].items():
        server["systems"] = [] if id == "n2" else [name]
    return cluster


def pairs(jobs):
    return [list(pair) for pair in zip(jobs[::2], jobs[1::2], strict=True)]


class LargeChangeTests(ClusterTestCase):
    def start(self, data):
        self.world = self.cluster(description("old", data))
        self.world.start()
        self.world.run(5)
        self.world.run_until(lambda: is_converged(self.world), SETTLING)
        for machine in self.world.machines.values():
            machine.hooks.duration = Uniform(0.01, 0.03)

    def membership(self, id):
        return self.world[id].node.parts.membership

    def unknown_updates(self, name, data):
        """Make a change on all nodes; return how often n0 could not read the claims of n1."""
        changes = []
        self.membership("n0").roster.subscribe(changes.append)
        config = self.world.configure(description(name, data))
        for id in self.world.machines:
            self.world.reload(id, config)
        self.world.run(5)
        assert_that(is_converged(self.world), is_(True))
        return sum(change.member == "n1" and change.claims is None for change in changes)

    def test_claims_stay_known_during_a_rename(self):
        self.start(JOBS)
        assert_that(self.unknown_updates("new", JOBS), equal_to(0))

    def test_claims_stay_known_while_most_data_points_are_removed(self):
        self.start(JOBS)
        assert_that(self.unknown_updates("old", JOBS[:10]), equal_to(0))

    def test_claims_stay_known_while_data_points_are_grouped(self):
        self.start(JOBS)
        assert_that(self.unknown_updates("old", [JOBS[:60], JOBS[60:]]), equal_to(0))

    def test_claims_on_the_members_of_former_groups_stay_known(self):
        self.start(pairs(JOBS))
        assert_that(self.unknown_updates("new", pairs(JOBS)), equal_to(0))

    def test_each_release_examines_only_a_few_data_points(self):
        """Otherwise the cost of a rename would grow with the square of their number."""
        calls = Counter()

        def count_calls(owner, name):
            original = getattr(owner, name)
            self.patch(owner, name, lambda *args: calls.update([name]) or original(*args))

        self.start(JOBS)
        count_calls(Overlap, "_is_left")
        count_calls(Succession, "_holders")
        count_calls(former_holders, "_phase")
        self.unknown_updates("new", JOBS)
        assert_that(max(calls.values()), less_than(30 * len(JOBS)), str(calls))
