"""Tests for `flip.version`, and for what setup.py makes of it."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from unittest import mock

from hamcrest import assert_that, equal_to, matches_regexp
from twisted.trial.unittest import SynchronousTestCase

import flip
from flip.version import NEXT, find
from tests.required import require

ROOT = Path(__file__).parent.parent


class FindTests(SynchronousTestCase):
    """Each build has a version of its own, wherever it came from."""

    def setUp(self) -> None:
        require("git")
        self.root = Path(self.mktemp())
        self.root.mkdir()

    def git(self, *words: str) -> str:
        """Git, in a repository of this test's."""
        who = ["-c", "user.name=somebody", "-c", "user.email=somebody@example.org"]
        git = ["git", "-C", str(self.root), *who, *words]
        return subprocess.run(git, check=True, capture_output=True, text=True).stdout.strip()

    def commit(self) -> str:
        """A repository with one commit; the version that it has."""
        self.git("init", "--quiet")
        (self.root / "file").write_text("one")
        self.git("add", "file")
        self.git("commit", "--quiet", "--message", "one")
        return find(self.root)

    def test_checkout(self) -> None:
        """A checkout has the day and the commit, and says when it was changed since."""
        version = self.commit()
        commit = self.git("rev-parse", "HEAD")[:8]
        assert_that(version, matches_regexp(rf"^{NEXT}\.dev20\d{{6}}\+g{commit}$"))
        (self.root / "file").write_text("changed")
        assert_that(find(self.root), equal_to(f"{version}.changed"))

    def test_other_repository(self) -> None:
        """What GIT_DIR names, as in a hook that deploys, is another repository."""
        version = self.commit()
        with mock.patch.dict(os.environ, GIT_DIR="/nowhere"):
            assert_that(find(self.root), equal_to(version))

    def test_source_release(self) -> None:
        """An unpacked release knows what it was made from."""
        (self.root / "PKG-INFO").write_text("Metadata-Version: 2.1\nName: flip\nVersion: 7.8.9\n")
        assert_that(find(self.root), equal_to("7.8.9"))

    def test_broken_repository(self) -> None:
        """Where git tells nothing the version is the next one, without a day."""
        (self.root / ".git").mkdir()
        assert_that(find(self.root), equal_to(f"{NEXT}.dev0"))


class BuildTests(SynchronousTestCase):
    """What setup.py tells of a wheel."""

    def test_version(self) -> None:
        """It has the version of the sources that it was built from."""
        command = [sys.executable, "setup.py", "--version"]
        found = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True)
        assert_that(found.stdout.splitlines()[-1], equal_to(flip.__version__))

    def test_nothing_old(self) -> None:
        """Modules that an earlier build has left in the checkout are not built again."""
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
        assert_that((target / "flip" / "node.py").exists(), equal_to(True))
        assert_that((target / "flip" / "old.py").exists(), equal_to(False))
