"""Discovery of flip's twistd plugin."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, has_length, same_instance, starts_with
from twisted.application.service import IServiceMaker, ServiceMaker
from twisted.plugin import getPlugins
from twisted.trial.unittest import SynchronousTestCase

from flip import tap
from tests.support.checkout import ROOT


class PluginTests(SynchronousTestCase):
    """twisted/plugins/flip_plugin.py."""

    def test_twistd_finds_one_flip_plugin_that_uses_flip_tap(self) -> None:
        found = [maker for maker in getPlugins(IServiceMaker) if maker.tapname == "flip"]
        assert_that(found, has_length(1))
        [maker] = found
        assert isinstance(maker, ServiceMaker)
        assert_that(maker.module, equal_to("flip.tap"))
        assert_that(maker.options, same_instance(tap.Options))
        assert_that(maker.makeService, equal_to(tap.makeService))
        assert_that(maker.description, starts_with("High-availability failover"))

    def test_plugin_directory_is_not_a_package(self) -> None:
        """An __init__.py in twisted/ would shadow Twisted itself."""
        for directory in (ROOT / "twisted", ROOT / "twisted" / "plugins"):
            assert_that((directory / "__init__.py").exists(), equal_to(False), str(directory))
        sources = [path.name for path in (ROOT / "twisted").rglob("*.py")]
        assert_that(sources, equal_to(["flip_plugin.py"]))
