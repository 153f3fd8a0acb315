"""Other versions of the package: earlier ones from Git, and later ones by repacking."""

import re
import sys
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.labs.hosts.machines import output
from tests.support.checkout import ROOT
from tests.support.versions import state_version
from tests.tooling.package import MACHINE, built_package
from tools.package.layout import PAYLOAD, SITE

LATER = "99.0.0"

# Code to append to the daemon's module. The daemon is a child of systemd; the check is not.
FAILS_CHECK = "raise RuntimeError('this version is broken')"
CRASHES = "import os\nif os.getppid() == 1:\n    raise RuntimeError('this version is broken')"
HANGS_ONCE = """\
import os, time
if os.getppid() == 1 and os.path.exists('/run/hang'):
    open('/run/flip/hanging', 'w').close()
    time.sleep(600)"""


@contextmanager
def _checkout(commit):
    """Yield a temporary directory with the sources of a commit."""
    with TemporaryDirectory() as sources:
        output("git", "clone", "--quiet", "--no-checkout", ROOT, sources)
        output("git", "checkout", "--quiet", commit, cwd=sources)
        yield sources


def earlier(commit):
    """Return the package of a commit, which is built on first use.

    Releases up to 0.5.0 need debhelper, lowdown and python3-pip for that.
    """
    directory = ROOT / "build" / f"package-{commit}"
    if not directory.exists():
        with _checkout(commit) as sources:
            output("make", "deb", cwd=sources)
            Path(sources, "dist").move(directory)
    (package,) = directory.glob("*.deb")
    return package


def earlier_wheel(commit):
    """Return the wheel of a commit, which is built on first use."""
    directory = ROOT / "build" / f"wheel-{commit}"
    if not directory.exists():
        with _checkout(commit) as sources:
            output(sys.executable, "-m", "pip", "wheel", "--no-deps", "-w", directory, sources)
    (wheel,) = directory.glob("*.whl")
    return wheel


def _make_later(tree, defect):
    """Give the files of a package the version `LATER`, and append a defect to the daemon."""
    site = tree / PAYLOAD / SITE
    state_version(site, LATER)
    (metadata,) = site.glob("flip-*.dist-info")
    _state_later_version(metadata.rename(site / f"flip-{LATER}.dist-info") / "METADATA")
    with (site / "flip" / "tap.py").open("a") as module:
        print(defect, file=module)


def _state_later_version(file):
    file.write_text(re.sub(r"(?m)^Version: .*", f"Version: {LATER}", file.read_text()))


def repack(target, defect=""):
    """Write the Debian package with the version `LATER`, and optionally with a defect."""
    with TemporaryDirectory() as directory:
        tree = Path(directory, "tree")
        output("dpkg-deb", "--raw-extract", built_package(), tree)
        _make_later(tree, defect)
        _state_later_version(tree / "DEBIAN" / "control")
        (tree / "DEBIAN" / "md5sums").unlink()
        output("dpkg-deb", "-Znone", "--build", tree, target)


def repack_rpm(target, defect=""):
    """Do the same for the package for RHEL."""
    with TemporaryDirectory() as directory:
        tree = Path(directory, "tree")
        output("cp", "-a", ROOT / f"build/package/tree-{MACHINE}", tree)
        _make_later(tree, defect)
        output(sys.executable, "-m", "tools.package.rpm", MACHINE, tree, directory, cwd=ROOT)
        (package,) = Path(directory).glob("*.rpm")
        package.move(target)
