"""The steps of `make dist` that need no network."""

import subprocess
from pathlib import Path

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.support.required import require
from tools.dist import copy_sources, deliver


def create(directory, *names):
    """Create files that contain their own names, and return their paths."""
    for name in names:
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(name)
    return [directory / name for name in names]


def files_in(directory):
    return {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()}


class DistTests(SynchronousTestCase):
    """No leftover becomes part of a release."""

    def setUp(self):
        self.source = Path(self.mktemp())
        self.target = Path(self.mktemp())

    def test_checkout_contributes_only_tracked_files(self):
        require("git")
        create(self.source, "etc/flip.json", "etc/mine.json")
        subprocess.run(["git", "init", "--quiet"], cwd=self.source, check=True)
        subprocess.run(["git", "add", "etc/flip.json"], cwd=self.source, check=True)
        copy_sources(self.source, self.target)
        assert_that(files_in(self.target), equal_to({"etc/flip.json"}))

    def test_archive_contributes_no_key_and_nothing_of_an_earlier_build(self):
        create(self.source, "etc/flip.json", "etc/flip.key", "flip.egg-info/SOURCES.txt", ".venv/a")
        copy_sources(self.source, self.target)
        assert_that(files_in(self.target), equal_to({"etc/flip.json"}))

    def test_new_files_and_their_checksums_replace_earlier_builds(self):
        require("sha256sum")
        create(self.target, "flip-1.tar.gz", "flip-1.whl", "flip-ha_1.deb", "SHA256SUMS", "notes")
        names = ("flip-2.tar.gz", "flip-2.whl", "flip-ha_2.deb")
        deliver(create(self.source, *names), self.target)
        assert_that(files_in(self.target), equal_to({*names, "SHA256SUMS", "notes"}))
        expected = subprocess.check_output(["sha256sum", *names], cwd=self.target, text=True)
        assert_that((self.target / "SHA256SUMS").read_text(), equal_to(expected))
