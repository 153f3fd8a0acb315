"""The record of the fences with which an earlier version has run."""

from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.disk import StateDirectory
from flip.cluster.journal.journal import Journal


class InheritedFenceTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.mktemp()).absolute()
        self.open()
        self.addCleanup(lambda: self.journal.close())

    def open(self):
        self.journal = Journal(StateDirectory(self.directory), now=lambda: 0.0)
        self.journal.open()

    def restart(self, lease):
        self.journal.close()
        self.open()
        self.journal.inherit_fences(None, [lease])

    def test_only_the_first_start_after_the_upgrade_counts(self):
        self.journal.remember_incarnation(1)
        self.restart(12)
        self.journal.rewrite()
        self.restart(10)
        fences = [(None, 12), (None, 15), (None, 10), ("/dev/other", 12)]
        inherited = [fence for fence in fences if self.journal.has_inherited_fence(*fence)]
        assert_that(inherited, equal_to(fences[:2]))

    def test_grant_store_proves_an_earlier_run_without_the_database(self):
        self.journal.keep_grants_of("flip")
        self.restart(12)
        assert_that(self.journal.has_inherited_fence(None, 12), equal_to(True))
