"""A cluster that has never been changed is downgraded node by node."""

import json
from signal import SIGHUP, SIGTERM

from hamcrest import assert_that, contains_string

from flip.consensus.acceptor_store import AGREEMENT
from flip.demo.scenario import ALL_ACTIVE, DATA, IDS
from tests.end_to_end.release_case import ReleaseTestCase

ADDED = "192.168.1.1"


class DowngradeCase(ReleaseTestCase):
    def setUp(self):
        cluster = self.cluster()
        self.prepare(cluster)
        for id in IDS:
            self.start(id, old=False)
        cluster.await_row(ALL_ACTIVE)
        cluster.wait(lambda: all(map(self.founders, IDS)), 10, "all know the founders")

    def founders(self, id):
        path = self.nodes.root / id / "state" / AGREEMENT
        return path.exists() and json.loads(path.read_text()).get("founders")

    def restart(self, id, *, old):
        self.nodes.nodes[id].send(SIGTERM)
        self.nodes.nodes[id].wait(10)
        self.start(id, old=old)


class Downgrade:
    def test_mixed_cluster_reloads_a_file_and_completes_the_downgrade(self):
        cluster = self.nodes
        self.restart("flip2", old=True)
        cluster.await_settled()
        cluster.system["data"].append(ADDED)
        cluster.write(config_version=1)
        for id in ("flip", "flip1"):
            self.flip(id, "reload")
        if self.release == "d5be8e7":  # that release cannot reload
            self.restart("flip2", old=True)
        else:
            cluster.nodes["flip2"].send(SIGHUP)
        for id in ("flip", "flip1"):
            cluster.await_settled()
            self.restart(id, old=True)
        cluster.await_settled()


class FirstReleaseTests(Downgrade, DowngradeCase):
    release = "d5be8e7"


class SecondReleaseTests(Downgrade, DowngradeCase):
    release = "8b399aa"


class ThirdReleaseTests(Downgrade, DowngradeCase):
    release = "7c2254b"

    def test_older_node_votes_for_the_first_revision(self):
        """The third node is dead meanwhile, and catches up when it returns."""
        self.restart("flip1", old=True)
        self.nodes.await_settled()
        self.nodes.kill("flip2")
        self.nodes.await_ready("flip", "flip1")  # they need not have noticed the kill
        output = self.flip("flip", "data", "add", "ip", ADDED, "--yes")
        assert_that(output, contains_string("Committed revision 2"))
        self.start("flip2", old=True)
        self.nodes.await_settled(data=[*DATA, ADDED])


class FourthReleaseTests(Downgrade, DowngradeCase):
    release = "f0a11edb"


class FifthReleaseTests(Downgrade, DowngradeCase):
    release = "61165770"


class SixthReleaseTests(Downgrade, DowngradeCase):
    release = "2358fcfe"


class SeventhReleaseTests(Downgrade, DowngradeCase):
    release = "e2217122"
