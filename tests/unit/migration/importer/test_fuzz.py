"""A sample of `make fuzz`, and proof that the fuzzer notices failures."""

import io
import tempfile
from contextlib import redirect_stdout
from pathlib import Path

from hamcrest import assert_that, contains_string, greater_than, has_entries

from tests.support.samples import sampled
from tests.unit.migration.importer import fuzz
from tests.unit.migration.importer.files import FileTestCase
from tests.unit.migration.importer.fuzz_seeds import CLUSTERS, NODES, WITNESS


class FuzzTests(FileTestCase):
    def run_cases(self, cases):
        self.patch(tempfile, "tempdir", str(self.directory))
        with redirect_stdout(io.StringIO()) as output:
            outcomes = fuzz.fuzz(1, lambda done: done < cases)
        return outcomes, output.getvalue()

    def test_seeds_are_imported(self):
        """Otherwise their mutations would exercise only the refusals."""
        for files in CLUSTERS:
            directory = Path(tempfile.mkdtemp(dir=self.directory))
            assert_that(fuzz.is_imported(fuzz.prepare(files, NODES + WITNESS, directory)), files)

    @sampled(60, small=20)
    def test_sampled_cases_are_imported_or_refused_without_failure(self, cases):
        outcomes, output = self.run_cases(cases)
        expected = has_entries(imported=greater_than(0), refused=greater_than(0), failed=0)
        assert_that(outcomes, expected, output)

    def test_traceback_is_a_failure(self):
        self.patch(fuzz.cli, "main", lambda arguments: 1 / 0)
        outcomes, output = self.run_cases(2)
        assert_that(outcomes, has_entries(failed=2))
        assert_that(output, contains_string("ZeroDivisionError"))

    def test_hang_is_a_failure(self):
        def spin(arguments):
            while True:
                pass

        self.patch(fuzz.cli, "main", spin)
        self.patch(fuzz, "CPU_LIMIT", 0.05)
        assert_that(self.run_cases(1)[1], contains_string("Hang"))
