"""Tests for `flip.cli.installation.invitation`."""

from hamcrest import assert_that, contains_string
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.installation import invitation
from flip.config.parsing.document import MAX_SIZE


class SizeTests(SynchronousTestCase):
    def test_content_beyond_the_limit_of_a_file_is_refused(self):
        line = invitation.write({"key": "x" * MAX_SIZE}).encode()
        error = self.assertRaises(ValueError, invitation.read, [line])
        assert_that(str(error), contains_string("larger than the limit of 16 MiB"))
