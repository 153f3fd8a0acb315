"""The work for a large configuration is proportional to its size; benchmarks/ has the times."""

from unittest.mock import patch

from hamcrest import assert_that, equal_to, less_than

from flip.config import resources
from flip.config.loading import assemble
from flip.config.resources import origins, system_origins
from tests.support.configuration import system
from tests.unit.config.case import ENVIRON, ConfigurationCase

COUNT = 300


class Name(str):
    """A string that counts how often it is compared."""

    comparisons = 0
    __hash__ = str.__hash__

    def __eq__(self, other):
        Name.comparisons += 1
        return super().__eq__(other)


class SizeTests(ConfigurationCase):
    def test_a_servers_list_is_not_searched_once_per_system(self):
        names = [f"s{number}" for number in range(COUNT)]
        settings = self.systems.pop("ip") | {"order": ["flip1"]}
        self.systems |= {name: settings | {"data": [name]} for name in names}
        for id in ("flip", "flip1"):
            self.servers[id] |= {"systems": [*map(Name, names)], "config": {"own": id}}
        self.patch(Name, "comparisons", 0)
        config = assemble(self.path, self.description, id="flip", environ=ENVIRON)
        assert_that(all(name in config.me.systems for name in names), equal_to(True))
        assert_that(Name.comparisons, less_than(COUNT * COUNT // 4))

    def test_adding_a_vip_or_a_system_continues_all_systems_without_parsing_their_vips(self):
        before = {"a": system("a", ["192.0.2.1"])}
        after = {"a": system("a", ["192.0.2.1", "192.0.2.2"]), "b": system("b", ["192.0.2.1"])}
        with patch.object(resources, "host", side_effect=AssertionError):
            assert_that(system_origins(before, after), equal_to({"a": ["a"], "b": []}))

    def test_renamed_systems_are_not_compared_in_pairs(self):
        class Resources(tuple):
            scans = 0

            def __iter__(self):
                Resources.scans += 1
                return super().__iter__()

        before = {f"old{number}": (str(number),) for number in range(COUNT)}
        after = {f"new{number}": Resources([str(number)]) for number in range(COUNT)}
        assert_that(origins(before, after)["new7"], equal_to(["old7"]))
        assert_that(Resources.scans, less_than(5 * COUNT))
