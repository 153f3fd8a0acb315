"""The contents of a source release, as listed in MANIFEST.in."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from hamcrest import assert_that, empty, greater_than
from twisted.trial.unittest import SynchronousTestCase

from tests.support.checkout import ROOT

FOLDERS = ("benchmarks", "docs", "etc", "flip/control/web/page", "models", "tests")


def released() -> Iterator[Path]:
    """Yield the files that MANIFEST.in names."""
    for line in (ROOT / "MANIFEST.in").read_text().splitlines():
        command, first, *others = line.split()
        if command == "recursive-include":
            for pattern in others:
                yield from (ROOT / first).rglob(pattern)
        else:
            yield from (ROOT / name for name in (first, *others))


class ManifestTests(SynchronousTestCase):
    """MANIFEST.in, and .dockerignore."""

    def test_release_includes_all_tests_documents_and_examples(self) -> None:
        found = set(released())
        files = [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.*")]
        assert_that(len(files), greater_than(100))
        missing = [path for path in files if path.is_file() and path not in found]
        assert_that([path for path in missing if path.suffix != ".pyc"], empty())

    def test_build_of_the_image_gets_the_pages_about_the_tests(self) -> None:
        pages = {f"!{page.relative_to(ROOT)}" for page in ROOT.glob("tests/**/README.md")}
        assert_that(pages - {*(ROOT / ".dockerignore").read_text().splitlines()}, empty())
