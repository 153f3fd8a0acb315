"""The edit that `flip move` commits, judged by the configuration that nodes would run."""

from __future__ import annotations

import copy
import random

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES
from flip.cluster.candidates import compute_owners
from flip.cluster.consensus.revision import encode, first
from flip.cluster.consensus.successors import after, with_file
from flip.config.build import layout, with_revision
from flip.errors import CannotMove
from flip.node.reconfiguration.move_edit import Selection, edit, select
from flip.simulation.host import validated
from tests.simulated.scenarios.case import larger
from tests.support.samples import sampled


def active(revision):
    return with_revision(validated(revision.file), revision.number, revision.homes)


def placed(revision, eligible):
    config = active(revision)
    system, servers = config.systems["ip"], config.servers_of("ip")
    preferences = preferences_of(config, "ip")
    return compute_owners(TOPOLOGIES[system.type], system.data, servers, eligible, preferences)


def founded(file):
    return first(file, dict.fromkeys(file["servers"], ""))


def commit(revision, file, move=False):
    return with_file(revision, encode(revision), file, move)


def generated(rng):
    """Return a revision with weights, groups, preferences, and default owners from a change."""
    file = larger(rng.randint(2, 5), rng.randint(2, 30))
    ids, data = [*file["servers"]], file["cluster"]["system"]["ip"]["data"]
    for id in ids if rng.random() < 0.4 else ():
        file["servers"][id]["weight"] = rng.randint(1, 3)
    for at, datum in enumerate(data):
        preferring = {"id": datum, "prefer": rng.choice(ids)}
        data[at] = rng.choice([datum] * 8 + [[datum, f"{datum}b"], preferring])
    earlier = larger(0, 0) | {"servers": file["servers"]}
    earlier["cluster"]["system"]["ip"]["data"] = data[rng.randint(0, len(data) - 1) :]
    return commit(founded(earlier), file)


class EditTests(SynchronousTestCase):
    @sampled(range(200), range(25))
    def test_nothing_else_moves_and_a_revert_restores_everything(self, seeds):
        for seed in seeds:
            rng = random.Random(seed)
            now = generated(rng)
            everyone = frozenset(now.members)
            for _ in range(3):
                eligible = frozenset(rng.sample(sorted(everyone), rng.randint(1, len(everyone))))
                before, homes = placed(now, eligible), placed(now, everyone)
                datum, target = rng.choice([*before]), rng.choice(sorted(eligible))
                move = edit(active(now), now, Selection("ip", (datum,)), target, eligible)
                moved = commit(now, move.file, move=True)
                for one in moved, after(moved, encode(moved)):
                    assert_that(placed(one, eligible), equal_to(before | {datum: target}), seed)
                rehomed = move.pinned | {datum: target}
                assert_that(placed(moved, everyone), equal_to(homes | rehomed), seed)
                assert_that({homes[id] for id in move.pinned} & eligible, empty(), seed)
                reverted = commit(moved, now.file)
                assert_that(placed(reverted, everyone), equal_to(homes), seed)
                assert_that(placed(reverted, eligible), equal_to(before), seed)
                again = commit(reverted, moved.file)
                assert_that(placed(again, eligible), equal_to(placed(moved, eligible)), seed)
                now = moved

    def moved(self, file, data, target):
        now = founded(file)
        return edit(active(now), now, Selection("ip", data), target, frozenset(now.members))

    def test_written_preference_rebalances_but_a_later_change_leaves_a_move_alone(self):
        now, everyone = founded(larger(3, 6)), frozenset(("n0", "n1", "n2"))
        file = self.moved(now.file, ("d0",), "n1").file
        assert_that([*placed(commit(now, file), everyone).values()].count("n1"), equal_to(2))
        moved, grown = commit(now, file, move=True), copy.deepcopy(file)
        grown["cluster"]["system"]["ip"]["data"].insert(0, "new")
        expected = placed(moved, everyone) | {"new": "n0"}
        assert_that(placed(commit(moved, grown), everyone), equal_to(expected))

    def test_failover_system_keeps_the_rest_of_its_order(self):
        file = larger(3, 2)
        file["cluster"]["system"]["ip"] |= {"type": "failover", "order": ["n2", "n1"]}
        system = self.moved(file, ("d0", "d1"), "n1").file["cluster"]["system"]["ip"]
        assert_that(system["order"], equal_to(["n1", "n2"]))


class SelectionTests(SynchronousTestCase):
    def setUp(self):
        file, hooks = larger(2, 0), {"alive": "a", "down": "d"}
        group = {"id": "shop", "members": ["192.0.2.1/24", "2001:db8::1"]}
        file["cluster"]["system"] = {
            "ip": hooks | {"type": "shard", "data": [group, "job", "db"]},
            "db": hooks | {"type": "failover", "data": ["x", "y"]},
            "one": hooks | {"type": "failover", "data": ["job"]},
            "same": hooks | {"type": "failover", "data": ["same"]},
            "all": hooks | {"type": "replicate", "data": ["r"]},
        }
        self.systems = layout(file).systems

    def test_names(self):
        for words, expected in (
            (["shop"], ("ip", ("shop",))),
            (["192.0.2.1"], ("ip", ("shop",))),
            (["2001:DB8:0::1/64"], ("ip", ("shop",))),
            (["job", "one"], ("one", ("job",))),
            (["db", "ip"], ("ip", ("db",))),
            (["db", "db"], ("db", ("x", "y"))),
            (["same"], ("same", ("same",))),
        ):
            assert_that(select(self.systems, *words), equal_to(expected))

    def test_refusals(self):
        for words, expected in (
            (["job"], "ambiguous"),
            (["db"], "ambiguous"),
            (["shp"], 'did you mean "shop"'),
            (["job", "on"], 'did you mean "one"'),
            (["x"], "stay together"),
            (["ip"], "sharded"),
            (["r"], "replicated"),
        ):
            error = self.assertRaises(CannotMove, select, self.systems, *words)
            assert_that(str(error), contains_string(expected))
