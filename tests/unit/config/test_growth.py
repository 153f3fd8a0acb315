"""Loading takes work linear in the size of the file, measured in function calls."""

from __future__ import annotations

import sys
from collections.abc import Callable
from itertools import count

from hamcrest import assert_that, less_than

from tests.support.marks import slow
from tests.unit.config.case import ConfigurationCase

MARKS = [slow]

FEW = 150


class GrowthTests(ConfigurationCase):
    """Doubling a file doubles the work, even if the file has errors."""

    def calls(self, fill: Callable[[int], None], size: int) -> int:
        """Count the function calls that loading a file takes."""
        self.setUp()
        fill(size)
        calls = count()
        # A generator counts each time it resumes.
        sys.setprofile(lambda frame, event, argument: next(calls) if event == "call" else None)
        try:
            self.problems()
        finally:
            sys.setprofile(None)
        return next(calls)

    def ratio(self, fill: Callable[[int], None]) -> float:
        """Return the factor by which the work grows when the file size doubles."""
        self.calls(fill, 1)  # trigger the lazy imports
        return self.calls(fill, 2 * FEW) / self.calls(fill, FEW)

    def add_systems(self, number: int) -> list[str]:
        names = [f"system{each}" for each in range(number)]
        for name in names:
            self.systems[name] = self.systems["ip"] | {"data": [name]}
        self.servers["flip"]["systems"] = ["ip", *names]
        return names

    def test_misspelled_system_names_take_linear_work(self) -> None:

        def fill(number: int) -> None:
            names = [name.replace("st", "ts") for name in self.add_systems(number)]
            self.servers["flip1"]["systems"] = ["ip", *names]

        assert_that(self.ratio(fill), less_than(2.3))

    def test_unknown_settings_take_linear_work(self) -> None:

        def fill(number: int) -> None:
            for name in self.add_systems(number):
                self.systems[name]["hook_timout"] = 1000

        assert_that(self.ratio(fill), less_than(2.3))

    def test_unknown_preferred_servers_take_linear_work(self) -> None:

        def fill(number: int) -> None:
            for each in range(number):
                self.servers[f"web{each}"] = {"ip": "127.0.1.1", "port": each + 1}
            data = [{"id": f"d{each}", "prefer": f"wbe{each}"} for each in range(number)]
            self.systems["ip"]["data"] = data

        assert_that(self.ratio(fill), less_than(2.3))

    def test_address_provider_adds_little_work_per_data_point(self) -> None:

        def fill(number: int) -> None:
            self.systems["ip"]["data"] = [f"10.0.{n // 250}.{n % 250}" for n in range(number)]

        def provide(number: int) -> None:
            fill(number)
            del self.systems["ip"]["alive"], self.systems["ip"]["down"]
            self.systems["ip"] |= {"provider": "address", "config": {"interface": "lo"}}

        self.calls(provide, 1)
        by_hooks = self.calls(fill, 2000) - self.calls(fill, 1000)
        provided = self.calls(provide, 2000) - self.calls(provide, 1000)
        assert_that(provided / by_hooks, less_than(1.5))
