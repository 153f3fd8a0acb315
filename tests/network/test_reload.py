"""Another configuration on a real LAN: what it does not concern, no kernel hears of."""

from __future__ import annotations

import signal

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.demo.scenario import IDS
from flip.demo.workspace import TRACEBACK
from tests.network.addresses import DATA, STEADY, AddressLan
from tests.network.namespaces import unavailable

ANOTHER = "10.77.0.103"


class ReloadTests(SynchronousTestCase):
    """Three nodes that keep addresses, and get another file."""

    skip = unavailable()

    def setUp(self) -> None:
        self.cluster = AddressLan(**STEADY)
        self.addCleanup(self.cluster.close)
        self.cluster.__enter__()

    def lives(self) -> dict[str, str]:
        """The process behind each node, by its own word."""
        return {id: (self.cluster.status(id) or {})["boot"] for id in IDS}

    def holders(self) -> list[str]:
        """Which hosts have the address that comes and goes."""
        hosts = self.cluster.hosts
        return [id for id, host in hosts.items() if f"{ANOTHER}/32" in host.addresses()]

    def test_others_stay(self) -> None:
        """An address more, an address less: no other one is removed, or put again."""
        cluster = self.cluster
        lives, before = self.lives(), cluster.told()
        self.reload(1, (*DATA, ANOTHER))
        cluster.await_all()
        self.reload(2, DATA)
        cluster.await_all()
        cluster.wait(lambda: not self.holders(), 20, f"{ANOTHER} is gone")
        cluster.told()
        assert_that(cluster.events()[before:], empty())
        assert_that(self.lives(), equal_to(lives))
        for id in IDS:
            self.assertNotIn(TRACEBACK, cluster.logged(id))

    def reload(self, version: int, data: tuple[str, ...]) -> None:
        """Have all nodes go by a file with these addresses, by SIGHUP."""
        cluster = self.cluster
        cluster.configuration["config_version"] = version
        cluster.system["data"] = list(data)
        cluster.data = frozenset(data)
        cluster.write()
        for id in IDS:
            cluster.nodes[id].send(signal.SIGHUP)
        revision = version + 1  # the first revision is the file with which they have started
        cluster.wait(
            lambda: all(cluster.status(id)["config"]["revision"] == revision for id in IDS),
            20,
            f"all run revision {revision}",
        )
