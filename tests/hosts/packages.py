"""Other versions of the package: earlier ones from Git, and later ones by repacking."""

import re
import sys
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.hosts.machines import ROOT, output
from tests.package import built_package
from tests.versions import state_version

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
    """Return the package of a commit, which is built on first use."""
    directory = ROOT / "build" / f"package-{commit}"
    if not directory.exists():
        with _checkout(commit) as sources:
            output(sys.executable, "tools/deb.py", directory, cwd=sources)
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


def repack(target, defect=""):
    """Write the package with the version `LATER`, and optionally with a defect."""
    with TemporaryDirectory(dir=target.parent) as directory:
        tree = Path(directory, "tree")
        output("dpkg-deb", "--raw-extract", built_package(), tree)
        site = tree / "usr/lib/flip-ha/library"
        state_version(site, LATER)
        (metadata,) = site.glob("flip-*.dist-info")
        metadata = metadata.rename(site / f"flip-{LATER}.dist-info")
        for file in (tree / "DEBIAN" / "control", metadata / "METADATA"):
            file.write_text(re.sub(r"(?m)^Version: .*", f"Version: {LATER}", file.read_text()))
        with (site / "flip" / "tap.py").open("a") as module:
            print(defect, file=module)
        (tree / "DEBIAN" / "md5sums").unlink()
        output("dpkg-deb", "-Znone", "--build", tree, target)
