"""Tests for `flip.node.reconfiguration.early_imports`."""

from importlib.util import find_spec

from hamcrest import assert_that, empty, has_item
from twisted.trial.unittest import SynchronousTestCase

from flip.node.reconfiguration.early_imports import optional_modules
from flip.simulation.world import World
from tests.simulated.scenarios.case import larger
from tests.simulated.scenarios.cloud_case import in_cloud
from tests.unit.node.reconfiguration.case import with_system


class OptionalModuleTests(SynchronousTestCase):
    def modules(self, file):
        world = World(file, 1)
        self.addCleanup(world.close)
        return optional_modules(world.configuration_of("n0"))

    def test_plain_hooks_need_none(self):
        assert_that(self.modules(with_system(larger(3, 3), alive="start")), empty())

    def test_each_feature_names_modules_that_exist(self):
        """A starting daemon ignores an import that fails."""
        plain = larger(3, 3)
        for module, file in {
            "flip.addresses.presence": plain,
            "flip.addresses.service": in_cloud(),
            "flip.cloud.service": in_cloud(),
            "flip.monitoring.alerts.service": in_cloud(),
            "flip.kernel.addressing.watch": with_system(plain, check={"link": "eth0"}),
            "flip.reconciler.checks.tls": with_system(plain, check={"http": "https://127.0.0.1/"}),
            "flip.units.query": in_cloud(units=["web.service"]),
        }.items():
            modules = self.modules(file)
            assert_that(modules, has_item(module))
            assert_that([name for name in modules if find_spec(name) is None], empty())
