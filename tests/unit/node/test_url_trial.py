"""A node has Apprise validate a URL in a different process."""

import subprocess
import sys

from hamcrest import assert_that, contains_string, string_contains_in_order
from twisted.trial.unittest import SynchronousTestCase

from flip.node import url_trial

PROGRAM = """
import sys
from flip.node.daemon import tried_url_problem
print(tried_url_problem("pagerduty://key"), "apprise" in sys.modules)
"""


class UrlTrialTests(SynchronousTestCase):
    def test_node_does_not_import_apprise(self):
        output = subprocess.check_output([sys.executable, "-c", PROGRAM], text=True)
        assert_that(output, string_contains_in_order("not a complete URL", "False"))

    def test_url_does_not_pass_if_the_courier_hangs(self):
        self.patch(url_trial, "TIMEOUT", 0.001)
        assert_that(url_trial.tried_url_problem("ntfy://a"), contains_string("not be validated"))
