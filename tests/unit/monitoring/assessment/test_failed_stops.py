"""The paths in the remedy for a busy mount."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.monitoring.assessment.failed_stops import mount_point


class MountPointTests(SynchronousTestCase):
    def test_name_is_unescaped(self):
        for unit, path in (
            ("srv-db.mount", "/srv/db"),
            (r"srv-my\x2ddb\x20\xc3\xa4.mount", "/srv/my-db ä"),
            ("srv-a.b.mount", "/srv/a.b"),
            ("-.mount", "/"),
        ):
            assert_that(mount_point(unit), equal_to(path))
