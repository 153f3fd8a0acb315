"""A cluster of the last release is upgraded node by node, and downgraded again."""

import json
from functools import partial
from signal import SIGTERM

from hamcrest import (
    assert_that,
    contains_string,
    empty,
    equal_to,
    has_entries,
    not_,
)

import flip
from flip.cli.demo import records
from flip.cli.demo.scenario import ALL_ACTIVE, DATA, IDS
from flip.cli.demo.workspace import TRACEBACK
from flip.cluster.journal.disk import RUN
from tests.real.end_to_end.exclusive import ExclusiveCluster, overlaps
from tests.real.end_to_end.release_case import ReleaseTestCase
from tests.real.end_to_end.releases import VERSIONS
from tests.support.marks import first_tier, needs_prompt_restart


class HandoverTests(ReleaseTestCase):
    """Resources move between an old node, flip, and a new one, flip1, in both directions."""

    def start_mixed(self, *ids):
        for id in ids:
            self.start(id, old=id != "flip1")

    def stop(self, id, *, crash):
        if crash:
            self.nodes.kill(id)
        else:
            self.nodes.nodes[id].send(SIGTERM)
            assert_that(self.nodes.nodes[id].wait(10), equal_to(-SIGTERM))

    def test_each_release_takes_over_from_the_other_and_hands_back(self):
        cluster = self.cluster()
        self.prepare(cluster)
        self.start_mixed(*IDS)
        cluster.await_row(ALL_ACTIVE)
        for crash in (False, True):
            for owner, peer in (("flip", "flip1"), ("flip1", "flip")):
                self.stop(owner, crash=crash)
                cluster.wait(
                    lambda peer=peer: cluster.observe().held(peer) == {*DATA},
                    10,
                    f"{peer} takes over from {owner}",
                )
                assert_that(cluster.workspace.files(peer), equal_to({*DATA}))
                self.start_mixed(owner)
                cluster.await_row(ALL_ACTIVE)
        assert_that(records.overlaps(cluster.runs(), cluster.deaths), empty())

    def test_last_release_starts_on_the_state_of_a_node_that_keeps_crashing(self):
        cluster = self.cluster()
        self.prepare(cluster)
        self.start_mixed(*IDS)
        cluster.await_row(ALL_ACTIVE)
        run_file = cluster.root / "flip1" / "state" / RUN

        def has_stored(crashes):
            run = json.loads(run_file.read_text()) if run_file.exists() else {}
            return run.get("crashes", 0) == crashes and "peers" in run

        for crashes in range(2):
            cluster.wait(partial(has_stored, crashes), 20, "the run is stored")
            self.stop("flip1", crash=True)
            self.start("flip1", old=False)
        cluster.wait(partial(has_stored, 2), 20, "both crashes are counted")
        self.stop("flip1", crash=True)
        self.start("flip1", old=True)
        cluster.await_settled()
        cluster.await_row(ALL_ACTIVE)

    def test_exclusive_system_has_one_owner_across_releases(self):
        cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        cluster.servers["flip2"]["systems"] = []
        cluster.system["voters"] = list(IDS)
        self.prepare(cluster)
        shared = {"flip1": {"a", "c"}, "flip": {"b"}}
        self.start_mixed(*IDS)
        cluster.await_settled(shared)
        for crash in (False, True):
            for owner in ("flip", "flip1"):
                self.stop(owner, crash=crash)
                cluster.await_served(without=owner)
                self.start_mixed(owner)
                cluster.await_settled(shared)
        assert_that(overlaps(cluster.spans()), empty())


class RollingUpgradeTests(ReleaseTestCase):
    """Each node is stopped, and starts as this version with the state that it left."""

    def test_cluster_is_upgraded_and_fails_over(self):
        cluster = self.cluster()
        self.prepare(cluster)
        for id in IDS:
            self.start(id, old=True)
        cluster.await_row(ALL_ACTIVE)
        for id in IDS:
            assert_that(cluster.status(id), has_entries(version=VERSIONS[self.release]))
            cluster.nodes[id].send(SIGTERM)
            cluster.nodes[id].wait(10)
            self.start(id, old=False)
            cluster.await_row(ALL_ACTIVE)
            assert_that(cluster.status(id), has_entries(version=flip.__version__))
        cluster.kill("flip")
        cluster.wait(lambda: cluster.workspace.files("flip1") == {*DATA}, 10, "flip1 takes over")
        assert_that(records.overlaps(cluster.runs(), cluster.deaths), empty())
        for id in IDS:
            assert_that(cluster.logged(id), not_(contains_string(TRACEBACK)))


class UpgradeTests(ReleaseTestCase):
    def setUp(self):
        self.prepare(self.cluster())

    def test_changes_commit_at_each_stage_of_a_rolling_upgrade(self):
        """A revoked key stays revoked."""
        cluster, first_key = self.nodes, self.nodes.configuration["key"]
        for id in IDS:
            self.start(id, old=True)
        cluster.await_row(ALL_ACTIVE)
        self.flip("flip", "key", "--rotate", "--yes", old=True)
        cluster.wait(lambda: cluster.status("flip")["config"]["revision"] == 3, 10, "it rotates")
        cluster.await_settled()
        self.flip("flip", "key", "--drop", "--yes", old=True)
        added = []
        for number, id in enumerate(IDS):
            cluster.await_settled(data=[*DATA, *added])
            cluster.nodes[id].send(SIGTERM)
            cluster.nodes[id].wait(10)
            self.start(id, old=False)
            cluster.await_settled(data=[*DATA, *added])
            # On the upgraded node, and on the next one with the old client.
            for target, old in ((id, False), (IDS[(number + 1) % 3], True)):
                added.append(f"192.168.1.{len(added) + 1}")
                self.flip(target, "data", "add", "ip", added[-1], "--yes", old=old)
                cluster.await_settled(data=[*DATA, *added])
        cluster.write(ping_timeout=1600)
        assert_that(self.flip("flip1", "reload"), contains_string("is behind the cluster"))
        cluster.await_settled(data=[*DATA, *added])
        committed = json.loads(self.flip("flip2", "config"))
        assert_that(committed["ping_timeout"], equal_to(1600))
        assert_that(committed["key"], not_(equal_to(first_key)))
        refused = cluster.flip("apply", "-c", str(self.path), "--id", "flip", "--yes", "--force")
        assert_that(refused.stderr, contains_string("revoked key"))


class RestartCase(ReleaseTestCase):
    """``flip restart`` replaces each process with a different release, and nothing moves.

    All three nodes have the system, and flip2 is drained, so that a lost drain would move a data
    point.
    """

    def setUp(self):
        cluster = self.cluster(ping_timeout=3000)  # no false failover
        cluster.servers["flip2"]["systems"] = ["ip"]
        cluster.system["data"].append("192.168.0.3")
        self.prepare(cluster)

    def begin(self, *, old):
        cluster = self.nodes
        for id in IDS:
            environ = {"PYTHONPATH": str(self.install(id, old=old))}
            cluster.start(id, path=self.path, environ=environ)
        cluster.wait(lambda: all(self.placement().values()), 20, "every node serves")
        cluster.await_settled()

    def placement(self):
        return {id: self.nodes.workspace.files(id) for id in IDS}

    def await_drained(self):
        self.nodes.await_settled({"flip2": set()})

    def drain(self, *, old):
        self.flip("flip2", "drain", old=old)
        self.await_drained()

    def change(self, *, old):
        """Add a data point with a live change."""
        cluster = self.nodes
        added = f"192.168.1.{len(cluster.system['data'])}"
        cluster.system["data"].append(added)
        self.flip("flip1", "data", "add", "ip", added, "--yes", old=old)
        self.await_drained()
        # A node runs `down` once for a new data point that it does not own.
        assert_that({run.node for run in cluster.runs() if run.datum == added}, equal_to({*IDS}))

    def restart_all(self, *, old):
        """Restart one node after the other as the given release; only an owner may run `alive`."""
        cluster, placement, since = self.nodes, self.placement(), len(self.nodes.runs())
        version = VERSIONS[self.release] if old else flip.__version__
        for id in IDS:
            self.install(id, old=old)
            assert_that(self.flip(id, "restart", old=old), not_(contains_string("Handing over")))
            assert_that(cluster.status(id), has_entries(version=version, adopted=True))
            cluster.await_settled()
        for id in IDS:
            drained = cluster.status(id)["members"]["flip2"]["systems"]["ip"]
            assert_that(drained, has_entries(standing="drained"), f"as seen by {id}")
        moves = [
            run
            for run in cluster.runs()[since:]
            if run.event != "alive" or run.datum not in placement[run.node]
        ]
        assert_that(moves, empty())
        assert_that(self.placement(), equal_to(placement))

    def undrain(self, *, old):
        self.flip("flip2", "undrain", old=old)
        self.nodes.wait(lambda: self.placement()["flip2"], 10, "flip2 serves again")
        self.nodes.await_settled()


@needs_prompt_restart
class RestartTests(RestartCase):
    def test_upgrade_without_revisions_moves_nothing(self):
        self.begin(old=True)
        self.drain(old=True)
        assert_that(self.nodes.status("flip")["config"], has_entries(revision=0))
        self.restart_all(old=False)
        self.change(old=False)
        self.undrain(old=False)

    def test_upgrade_with_revisions_moves_nothing(self):
        self.begin(old=True)
        self.drain(old=True)
        self.change(old=True)
        self.restart_all(old=False)
        self.change(old=False)
        self.undrain(old=False)

    def test_upgrade_can_be_rolled_back_before_any_change(self):
        self.begin(old=True)
        self.drain(old=True)
        self.restart_all(old=False)
        self.restart_all(old=True)
        self.change(old=True)
        self.undrain(old=True)

    def test_earlier_release_adopts_the_stored_drain_and_revisions(self):
        self.begin(old=False)
        self.drain(old=False)
        self.change(old=False)
        self.restart_all(old=True)
        self.change(old=True)
        self.undrain(old=True)

    def test_last_release_restarts_although_its_file_names_a_new_socket(self):
        cluster = self.nodes
        registry = {"FLIP_RUNTIME_DIR": str(cluster.root / "run")}
        code = {"PYTHONPATH": str(self.install("flip", old=True))}
        cluster.start("flip", path=self.path, environ=code | registry)
        cluster.start("flip1", "flip2", path=self.path)
        cluster.await_settled()
        self.install("flip", old=False)
        cluster.write(control=str(cluster.root / "{id}.new"))
        assert_that(self.flip("flip", "restart"), contains_string(flip.__version__))


@needs_prompt_restart
@first_tier
class LastReleaseRestartTests(RestartCase):
    def test_upgrade_and_rollback_with_revisions_move_nothing(self):
        self.begin(old=True)
        self.drain(old=True)
        self.change(old=True)
        self.restart_all(old=False)
        self.change(old=False)
        self.restart_all(old=True)
        self.undrain(old=True)
