"""Earlier releases of flip, from this checkout's history."""

import atexit
import compileall
import shutil
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from twisted.trial.unittest import SkipTest

from tests.support.checkout import ROOT
from tests.support.required import require

# What each commit reports as its version. A development build reads that from PKG-INFO.
VERSIONS = {
    "d5be8e7": "0.1.0",
    "7c2254b": "0.2.0.dev20261226+g7c2254b0",
    "2358fcfe": "0.2.0",
    "e2217122": "0.3.0",
    "278fbab9": "0.4.0",
    "e7de659c": "0.5.0",
}
LAST_RELEASE = "e7de659c"


@cache
def installed_release(commit: str) -> Path:
    """Return a directory with the code of a commit, which all tests of this process share.

    It is compiled, like any installation. Otherwise each start may compile it again, which on a
    busy machine outlasts the grace period of `flip restart`.
    """
    require("git")
    args = ["git", "-C", str(ROOT), "archive", commit, "flip", "twisted"]
    archive = subprocess.run(args, capture_output=True, check=False)
    if archive.returncode:
        raise SkipTest(f"this checkout does not have commit {commit}")
    directory = Path(tempfile.mkdtemp(prefix=f"flip-{commit}-"))
    atexit.register(shutil.rmtree, directory, ignore_errors=True)
    subprocess.run(["tar", "-x", "-C", directory], input=archive.stdout, check=True)
    (directory / "PKG-INFO").write_text(f"Name: flip\nVersion: {VERSIONS.get(commit, commit)}\n")
    compileall.compile_dir(directory, quiet=1)
    return directory


def install(source: Path, directory: Path) -> Path:
    """Put the code in `source` into a directory, in place of any earlier code, as pip does."""
    for package in ("flip", "twisted"):
        shutil.rmtree(directory / package, ignore_errors=True)
        shutil.copytree(source / package, directory / package)
    return directory
