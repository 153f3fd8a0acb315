"""Tests for `own_address`; tests/simulated/scenarios/test_own_address.py has whole nodes."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.own_address import OwnAddress
from flip.config import ConfigHolder
from flip.simulation.host import validated
from tests.simulated.scenarios.case import larger


def is_present(ip, assigned, **settings):
    description = larger(1, 1) | settings
    description["servers"]["n0"]["ip"] = ip
    config = ConfigHolder(validated(description))
    return OwnAddress(config, lambda ip: ip == assigned, is_starting=lambda: True).is_present()


class OwnAddressTests(SynchronousTestCase):
    def test_host_behind_nat_needs_the_address_in_bind(self):
        assert_that(is_present("192.0.2.1", "10.0.0.1", bind="10.0.0.1"), equal_to(True))
        assert_that(is_present("192.0.2.1", "10.0.0.2", bind="10.0.0.1"), equal_to(False))

    def test_every_host_has_a_wildcard_address(self):
        assert_that(is_present("192.0.2.1", None, bind="0.0.0.0"), equal_to(True))
        assert_that(is_present("2001:db8::1", None, bind="::"), equal_to(True))
