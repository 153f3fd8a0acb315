"""A running node of a build before 0.5.0 refuses to restart into this version."""

import shutil
from signal import SIGTERM

from hamcrest import assert_that, empty, equal_to, has_entries, string_contains_in_order

import flip
from flip.cli.demo.scenario import ALL_ACTIVE, IDS
from flip.control.client import request
from flip.errors import RequestRefused
from tests.real.end_to_end.release_case import ReleaseTestCase
from tests.real.end_to_end.releases import VERSIONS, install
from tests.support.checkout import ROOT
from tests.support.marks import first_tier

ID = "flip1"


class RefusalTests(ReleaseTestCase):
    def begin(self, release):
        """Start a cluster of a release, and install this version under it, as pip does."""
        self.release = release
        self.prepare(self.cluster())
        installed = install(self.old, self.nodes.root / "installed")
        shutil.copy(self.old / "PKG-INFO", installed)
        self.nodes.start(path=self.path, environ={"PYTHONPATH": str(installed)})
        self.nodes.wait(lambda: all(map(self.is_serving, IDS)), 20, "the old nodes serve")
        self.boot = self.nodes.status(ID)["boot"]
        self.runs = len(self.nodes.runs())
        self.control = self.nodes.workspace.control(ID)
        install(ROOT, installed)

    def is_serving(self, id):
        status = self.nodes.status(id)
        return status and status["settled"] and self.nodes.served(id) == {*ALL_ACTIVE.holds[id]}

    def assert_refusal(self, message, version):
        ways = version, "to 0.5.0 first", "or stop flip on all hosts"
        assert_that(message, string_contains_in_order(*ways))
        self.assert_nothing_moved()

    def assert_nothing_moved(self):
        assert_that(self.nodes.status(ID), has_entries(boot=self.boot, status="active"))
        releases = [run for run in self.nodes.runs()[self.runs :] if run.event == "down"]
        assert_that([run for run in releases if run.datum in ALL_ACTIVE.holds[run.node]], empty())

    def assert_command_refuses(self):
        ended = self.nodes.flip("restart", "--socket", str(self.control))
        assert_that(ended.returncode, equal_to(1))
        self.assert_refusal(ended.stderr, VERSIONS[self.release])

    def refusal_of_the_check(self):
        """Ask the daemon as an old command does, which leaves the refusal to the startup check."""
        return str(self.assertRaises(RequestRefused, request, self.control, "restart", timeout=90))

    def assert_stopped_cluster_is_upgraded(self):
        cluster = self.nodes
        for id in IDS:
            cluster.nodes[id].send(SIGTERM)
            cluster.nodes[id].wait(10)
        cluster.start(path=self.path)
        cluster.await_row(ALL_ACTIVE)
        assert_that(cluster.status(ID), has_entries(version=flip.__version__))

    @first_tier
    def test_release_before_the_last(self):
        self.begin("278fbab9")
        self.assert_command_refuses()
        self.assert_refusal(self.refusal_of_the_check(), "a version before 0.5.0")
        self.assert_stopped_cluster_is_upgraded()

    def test_release_without_the_command(self):
        self.begin("d5be8e7")
        self.assert_command_refuses()
        self.assert_stopped_cluster_is_upgraded()
