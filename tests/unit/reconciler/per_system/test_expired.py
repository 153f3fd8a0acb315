"""The systems whose expired VIPs may return without quorum (R13)."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.config.loading import assemble
from flip.reconciler.per_system.expired import is_restorable
from tests.simulated.scenarios.case import ADDRESSES, system


def restorable(**settings):
    file = system(**ADDRESSES | {"type": "failover", "on_isolation": "hold"} | settings)
    del file["cluster"]["system"]["ip"]["alive"], file["cluster"]["system"]["ip"]["down"]
    return is_restorable(assemble("flip.json", file, id="flip", needs_socket=False).systems["ip"])


class RestorableTests(SynchronousTestCase):
    def test_ordinary_system_with_a_lease_is(self):
        assert_that(restorable(), equal_to(True))

    def test_others_are_not(self):
        for settings in (
            {"on_isolation": "release"},
            {"exclusive": True},
            {"check": {"tcp": "127.0.0.1:5432", "role": True}},
            {"cloud": "hetzner"},
            {"config": {"kernel_lease": False}},
            {"config": {"kernel_lease": 3000, "wait_for_lease": True}},
        ):
            assert_that(restorable(**settings), equal_to(False), str(settings))
