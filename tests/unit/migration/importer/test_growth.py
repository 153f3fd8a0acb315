"""The work of an import grows in proportion to the file. Work is counted in calls, not in time."""

import argparse
import contextlib
import cProfile
import pstats

from hamcrest import assert_that, contains_exactly, contains_string, less_than

from flip.cli.installation import import_command, import_settings
from flip.migration.importer.keepalived.conversion import convert
from flip.migration.importer.keepalived.health import MAX_TRACKERS
from flip.migration.importer.script_review import lost_failovers
from flip.migration.importer.source import ImportRefused
from tests.support.marks import slow
from tests.unit.migration.importer.case import PAIR, instance
from tests.unit.migration.importer.files import FileTestCase

MARKS = [slow]

SIZE = 100
FLAGS = ["--node", "a=198.18.0.1", "--node", "b=198.18.0.2", "--witness", "198.18.0.254"]


def each(template, count):
    return ";".join(template.format(n=n, ip=f"10.{n // 250}.{n % 250}.9") for n in range(count))


def listed(keyword, template, count):
    return f"{keyword} {{;{each(template, count)};}};"


SHAPES = {
    "interfaces": lambda n: instance(listed("track_interface", "e{n}", n)),
    "weights": lambda n: instance(listed("track_interface", "e{n} weight -1", n)),
    "routes": lambda n: instance(
        listed("virtual_routes", "{ip}/32 via 10.0.0.1", n), vips=each("{ip}/24", n)
    ),
}


class GrowthTests(FileTestCase):
    def calls(self, text):
        parser = argparse.ArgumentParser()
        import_command.add(parser.add_subparsers())
        args = parser.parse_args(["import", self.write(text.replace(";", "\n")), *FLAGS])
        with cProfile.Profile() as profile, contextlib.suppress(ImportRefused):
            import_settings.convert(args, self.directory / "flip.json")
        return pstats.Stats(profile).total_calls

    def test_three_times_the_lines_take_at_most_three_times_the_work(self):
        for name, shape in SHAPES.items():
            self.calls(shape(2))  # loads modules and fills caches
            assert_that(self.calls(shape(3 * SIZE)) / self.calls(shape(SIZE)), less_than(3.1), name)

    def test_work_on_a_script_grows_with_its_length(self):
        def calls(count):
            script = self.write("if x; then pkill keepalived; exit 1\n" * count, "check")
            with cProfile.Profile() as profile:
                lost_failovers([script])
            return pstats.Stats(profile).total_calls

        assert_that(calls(3 * SIZE) / calls(SIZE), less_than(3.2))

    def test_too_many_trackers_are_refused_at_the_first_surplus_line(self):
        path = self.write(SHAPES["interfaces"](MAX_TRACKERS + 9).replace(";", "\n"))
        expected = contains_string(f"more than {MAX_TRACKERS} scripts")
        assert_that(self.refusal(convert, [path], PAIR), contains_exactly(expected))
