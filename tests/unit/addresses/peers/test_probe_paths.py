"""A reply over the path of one system stands for the other systems on that link."""

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.addresses.peers.probe_paths import STALE, ProbePath, ProbePaths
from flip.addresses.peers.resolution import RoundOutcome

WEB = ProbePath("web", "eth0", 4, "peer")
MAIL = WEB._replace(system="mail")


class BundleTests(SynchronousTestCase):
    def setUp(self):
        self.paths = ProbePaths(can_ask=lambda peer: True)
        self.paths.expect(WEB)
        self.paths.expect(MAIL)

    def note(self, path, outcome):
        self.paths.note(path, (path.system, "vip"), outcome, now=0)

    def test_reply_counts_for_the_bundle_until_it_is_stale(self):
        self.note(WEB, RoundOutcome.ANSWERED)
        assert_that(self.paths.stale(STALE - 1), empty())
        assert_that(set(self.paths.stale(STALE)), equal_to({WEB, MAIL}))

    def test_reply_says_nothing_about_a_different_interface_version_or_peer(self):
        for difference in ({"interface": "eth1"}, {"version": 6}, {"peer": "other"}):
            self.note(WEB._replace(system="dns", **difference), RoundOutcome.ANSWERED)
        assert_that(self.paths.stale(0), equal_to([WEB, MAIL]))

    def test_silent_path_is_probed_although_its_bundle_works(self):
        self.note(MAIL, RoundOutcome.SILENT)
        self.note(WEB, RoundOutcome.ANSWERED)
        assert_that(self.paths.stale(0), equal_to([MAIL]))
        assert_that([*filter(self.paths.needs_own_probe, (WEB, MAIL))], equal_to([MAIL]))
