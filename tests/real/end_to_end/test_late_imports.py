"""A failover, a drain and a stop import nothing, so pip can replace the files of a running node."""

from hamcrest import assert_that, empty, has_item, has_items

from tests.real.end_to_end.case import DaemonTestCase
from tests.real.end_to_end.exclusive import ExclusiveCluster, overlaps
from tests.real.end_to_end.installation import Installation, drain_fail_over_and_stop
from tests.support.checkout import ROOT
from tests.support.marks import first_tier

MARKS = [first_tier]


class LateImportTests(DaemonTestCase):
    """Each node holds one data point of an exclusive system, and has a lease watchdog."""

    def setUp(self):
        self.nodes = cluster = ExclusiveCluster()
        self.addCleanup(cluster.close)
        self.addCleanup(self._look_for_tracebacks, cluster)
        self.installation = Installation(ROOT, cluster.root / "installed")
        cluster.start(environ=self.installation.environ)
        cluster.await_default_placement()

    def test_nodes_drain_fail_over_and_stop_without_their_files(self):
        self.installation.remove()
        drain_fail_over_and_stop(self.nodes)
        assert_that(self.installation.late_imports(), empty())
        assert_that(overlaps(self.nodes.spans()), empty())

    def test_late_import_of_a_command_is_noticed(self):
        self.installation.replace(ROOT)
        self.nodes.flip("move", "a", "flip2", "--socket", str(self.nodes.workspace.control("flip")))
        moves = "flip.node.reconfiguration.move_command"
        assert_that(self.installation.late_imports(), has_item(moves))


class UnitTests(DaemonTestCase):
    def test_standby_has_the_code_with_which_an_owner_watches_its_units(self):
        cluster = self.cluster()
        cluster.configuration["cluster"]["system"]["ip"] = {
            "type": "failover",
            "data": ["job"],
            "units": ["flip-test-job.service"],
        }
        installation = Installation(ROOT, cluster.root / "installed")
        installation.record()
        cluster.start("flip", environ=installation.environ)  # alone, it acquires nothing
        cluster.wait(lambda: cluster.status("flip"), 20, "the node has started")
        watching = "flip.units.crashes", "flip.units.query"
        assert_that(installation.late_imports(), has_items(*watching))
