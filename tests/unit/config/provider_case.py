"""The base classes of tests of the address provider's settings."""

from typing import Any

from hamcrest import assert_that, contains_inanyorder, equal_to

from flip.config.values import Addressing, RouteOrRule
from tests.unit.config.case import ConfigurationCase

PLACE = "cluster.system.ip"
DATA = ["192.0.2.10", "FD00:0::10", {"id": "192.0.2.11/24", "config": {"interface": "eth1"}}]


class ProviderCase(ConfigurationCase):
    """The system "ip" uses the address provider."""

    def setUp(self) -> None:
        super().setUp()
        self.system: dict[str, Any] = self.systems["ip"]
        del self.system["alive"], self.system["down"]
        self.system |= {"provider": "address", "config": {"interface": "lo"}}
        self.config: dict[str, Any] = self.system["config"]

    def expect(self, *problems: str) -> None:
        """Assert that the file has exactly these errors."""
        assert_that(self.problems(), contains_inanyorder(*problems))

    def addressing(self) -> Addressing:
        """Return the system's parsed provider settings."""
        addressing = self.load().systems["ip"].addressing
        assert addressing is not None
        return addressing


class RouteCase(ProviderCase):
    """The system "ip" has addresses on two interfaces."""

    def setUp(self) -> None:
        super().setUp()
        self.system["data"] = DATA
        self.config["interface"] = "eth0"

    def read(self, setting: str, text: str) -> RouteOrRule:
        """Return a valid route or rule as parsed."""
        self.config[setting] = [text]
        (found,) = self.addressing().routes_and_rules
        return found

    def error(self, setting: str, text: str) -> str:
        """Return the error for an invalid route or rule."""
        self.config[setting] = [text]
        (problem,) = self.problems()
        begin = f'{PLACE}.config.{setting}[0]: "{text}": '
        assert_that(problem[: len(begin)], equal_to(begin))
        return problem[len(begin) :]
