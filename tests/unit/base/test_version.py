"""Tests for `flip.base.version` and its use in setup.py."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from runpy import run_path
from unittest import mock

from hamcrest import assert_that, equal_to, matches_regexp
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.base.version import NEXT, find
from tests.support.checkout import ROOT
from tests.support.marks import slow
from tests.support.required import require
from tests.support.versions import state_version


class DirectoryCase(SynchronousTestCase):
    """An empty directory, which can become a repository."""

    def setUp(self) -> None:
        require("git")
        self.root = Path(self.mktemp())
        self.root.mkdir()

    def git(self, *words: str) -> str:
        """Run git in this test's repository."""
        identity = ["-c", "user.name=tester", "-c", "user.email=tester@example.org"]
        git = ["git", "-C", str(self.root), *identity, *words]
        return subprocess.run(git, check=True, capture_output=True, text=True).stdout.strip()

    def commit(self) -> str:
        """Create a repository with one commit, and return its version."""
        self.git("init", "--quiet")
        (self.root / "file").write_text("one")
        self.git("add", "file")
        self.git("commit", "--quiet", "--message", "one")
        return find(self.root)


class StatedVersionTests(DirectoryCase):
    """The source decides the number, and whether it is a release."""

    def version(self, released: bool) -> str:
        """Return the version of a copy of the module that states 7.8.9."""
        (self.root / "flip/base").mkdir(parents=True, exist_ok=True)
        copy = shutil.copy(ROOT / "flip" / "base/version.py", self.root / "flip/base")
        state_version(self.root, "7.8.9", released)
        return run_path(str(copy))["version"]()

    def test_archive_ignores_the_flip_that_is_installed(self) -> None:
        assert_that(self.version(released=True), equal_to("7.8.9"))
        assert_that(self.version(released=False), equal_to("7.8.9.dev0"))

    def test_release_ignores_tags_later_commits_and_changes(self) -> None:
        self.commit()
        self.git("tag", "v1.0.0")
        self.git("commit", "--quiet", "--allow-empty", "--message", "two")
        (self.root / "file").write_text("changed")
        assert_that(self.version(released=True), equal_to("7.8.9"))

    def test_tag_does_not_make_a_release(self) -> None:
        self.commit()
        self.git("tag", "v7.8.9")
        assert_that(self.version(released=False), matches_regexp(r"^7\.8\.9\.dev\d{8}\+g"))

    def test_metadata_only_names_the_commit_of_a_development_build(self) -> None:
        dated = "7.8.9.dev20260102+g1a2b3c4d"
        for recorded, expected in (
            (dated, dated),
            ("7.8.9", "7.8.9.dev0"),
            ("7.8.8.dev20260102+g1a2b3c4d", "7.8.9.dev0"),
            ("", "7.8.9.dev0"),  # an image that is built without arguments
        ):
            (self.root / "PKG-INFO").write_text(f"Name: flip\nVersion: {recorded}\n")
            assert_that(self.version(released=False), equal_to(expected))
            assert_that(self.version(released=True), equal_to("7.8.9"))


class FindTests(DirectoryCase):
    """What Git or the metadata record about a build."""

    def test_checkout_version_has_the_date_commit_and_dirty_flag(self) -> None:
        version = self.commit()
        commit = self.git("rev-parse", "HEAD")[:8]
        assert_that(version, matches_regexp(rf"^{NEXT}\.dev20\d{{6}}\+g{commit}$"))
        (self.root / "file").write_text("changed")
        assert_that(find(self.root), equal_to(f"{version}.changed"))

    def test_git_dir_variable_is_ignored(self) -> None:
        """In a deployment hook, GIT_DIR names a different repository."""
        version = self.commit()
        with mock.patch.dict(os.environ, GIT_DIR="/nowhere"):
            assert_that(find(self.root), equal_to(version))

    def test_source_release_takes_its_version_from_pkg_info(self) -> None:
        (self.root / "PKG-INFO").write_text("Metadata-Version: 2.1\nName: flip\nVersion: 7.8.9\n")
        assert_that(find(self.root), equal_to("7.8.9"))

    def test_installed_wheel_takes_its_version_from_the_metadata_beside_it(self) -> None:
        for name, version in (("flip", "7.8.9+g1"), ("flip_tools", "1.0")):
            directory = self.root / f"{name}-{version}.dist-info"
            directory.mkdir()
            (directory / "METADATA").write_text(f"Metadata-Version: 2.1\nVersion: {version}\n")
        assert_that(find(self.root), equal_to("7.8.9+g1"))

    def test_unreadable_metadata_does_not_prevent_a_start(self) -> None:
        (self.root / "flip-7.dist-info" / "METADATA").mkdir(parents=True)
        assert_that(find(self.root), equal_to(f"{NEXT}.dev0"))

    def test_broken_repository_gives_the_next_version_without_a_date(self) -> None:
        (self.root / ".git").mkdir()
        assert_that(find(self.root), equal_to(f"{NEXT}.dev0"))


@slow
class BuildTests(SynchronousTestCase):
    """Builds with setup.py."""

    def test_build_has_the_version_of_its_sources(self) -> None:
        command = [sys.executable, "setup.py", "--version"]
        found = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True)
        assert_that(found.stdout.splitlines()[-1], equal_to(flip.__version__))

    def test_stale_modules_of_an_earlier_build_are_not_installed(self) -> None:
        sources, target = Path(self.mktemp()), Path(self.mktemp()).resolve()
        for name in ("flip", "twisted", "etc"):
            shutil.copytree(ROOT / name, sources / name)
        for name in ("setup.py", "README.md"):
            shutil.copy(ROOT / name, sources)
        old = sources / "build" / "lib" / "flip" / "old.py"
        old.parent.mkdir(parents=True)
        old.touch()
        command = [sys.executable, "setup.py", "-q", "install_lib", "--install-dir", str(target)]
        subprocess.run(command, cwd=sources, check=True, capture_output=True)
        assert_that((target / "flip" / "tap.py").exists(), equal_to(True))
        assert_that((target / "flip" / "old.py").exists(), equal_to(False))
