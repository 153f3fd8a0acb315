"""Outdated servers in a cluster with nodes of f0a11edb, which has no summaries (R7)."""

from hamcrest import assert_that, empty, equal_to

from flip.demo.records import overlaps
from flip.demo.scenario import ALL_ACTIVE, DATA, IDS
from tests import phrases
from tests.end_to_end.case import LONG_TIMEOUT
from tests.end_to_end.release_case import ReleaseTestCase

OLD_SERVER, NEW_SERVER, ARBITER = IDS


class NewerArbiterTests(ReleaseTestCase):
    """The arbiter's file prevails, and has one more data point."""

    release = "f0a11edb"

    def setUp(self):
        # A killed arbiter stays present, so the servers remain outdated while it is replaced.
        self.prepare(self.cluster(ping_timeout=LONG_TIMEOUT))
        self.nodes.system["data"].append("192.168.0.3")
        self.newer_path = self.nodes.write("newer.json", config_version=1)

    def start_arbiter(self, *, old):
        environ = {"PYTHONPATH": str(self.old)} if old else {}
        self.nodes.start(ARBITER, path=self.newer_path, environ=environ)
        self.nodes.wait(lambda: self.nodes.status(ARBITER), 10, "the arbiter responds")

    def await_too_old(self, observer, id):
        """Wait until a ready node blames the mismatch's consequences on a peer's version."""
        reason = f"flip on {id} {phrases.TOO_OLD}"

        def explained():
            status = self.nodes.status(observer)
            if not status or not status["settled"]:
                return False
            messages = {alarm["code"]: alarm["message"] for alarm in status["active_alarms"]}
            return reason in messages.get("config-mismatch", "")

        self.nodes.wait(explained, 10, f"{observer} reports that {reason}")

    def acquisitions(self):
        return {(run.node, run.datum) for run in self.nodes.runs() if run.event == "alive"}

    def assert_nothing_dropped(self, id):
        counters = self.nodes.status(id)["traffic"]
        assert_that([name for name in counters if name.startswith("dropped_")], empty())

    def test_new_server_serves_what_is_unchanged_once_the_arbiter_is_upgraded(self):
        cluster = self.nodes
        self.start_arbiter(old=True)
        self.start(OLD_SERVER, old=True)
        self.start(NEW_SERVER, old=False)
        self.await_too_old(NEW_SERVER, ARBITER)
        assert_that(self.acquisitions(), empty())
        self.assert_nothing_dropped(ARBITER)

        cluster.kill(ARBITER)
        self.start_arbiter(old=False)
        self.await_too_old(ARBITER, OLD_SERVER)
        cluster.wait(
            lambda: cluster.observe().held(NEW_SERVER) == {*DATA},
            10,
            "the new server also serves the old server's share",
        )
        assert_that(self.acquisitions(), equal_to({(NEW_SERVER, datum) for datum in DATA}))
        self.assert_nothing_dropped(OLD_SERVER)

        cluster.kill(OLD_SERVER)
        self.start(OLD_SERVER, old=False)
        cluster.await_row(ALL_ACTIVE)
        assert_that(overlaps(cluster.runs(), cluster.deaths), empty())
