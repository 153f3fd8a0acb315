"""Finding the interface of a group.

tests.unit.addresses.vips.test_detection covers single addresses.
"""

from hamcrest import assert_that, contains_string, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import InterfaceUndetected
from flip.kernel.subnets import Subnets
from tests.unit.kernel.fake import on

SUBNETS = Subnets([on("10.0.0.9", 24), on("10.0.0.8", 16), on("fd00::9", 64), on("::9", 8, "eth1")])


class GroupTests(SynchronousTestCase):
    def test_group_on_one_interface_is_detected(self):
        assert_that(SUBNETS.interface(["10.0.0.1/24", "fd00::1"]), equal_to("eth0"))

    def test_group_that_spans_two_interfaces_is_refused(self):
        error = self.assertRaises(InterfaceUndetected, SUBNETS.interface, ["10.0.0.1", "::5"])
        assert_that(error.details, contains_string("10.0.0.1 on eth0 and ::5 on eth1"))
