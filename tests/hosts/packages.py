"""Later versions of the package, made by repacking the one in dist/."""

import re
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.hosts.machines import output
from tests.package import built_package

LATER = "99.0"

# Code to append to the daemon's module. The daemon is a child of systemd; the check is not.
FAILS_CHECK = "raise RuntimeError('this version is broken')"
CRASHES = "import os\nif os.getppid() == 1:\n    raise RuntimeError('this version is broken')"
HANGS_ONCE = """\
import os, time
if os.getppid() == 1 and os.path.exists('/run/hang'):
    open('/run/flip/hanging', 'w').close()
    time.sleep(600)"""


def repack(target, defect=""):
    """Write the package with the version `LATER`, and optionally with a defect."""
    with TemporaryDirectory(dir=target.parent) as directory:
        tree = Path(directory, "tree")
        output("dpkg-deb", "--raw-extract", built_package(), tree)
        (site,) = tree.glob("usr/lib/flip-ha/lib/*/site-packages")
        (metadata,) = site.glob("flip-*.dist-info")
        metadata = metadata.rename(site / f"flip-{LATER}.dist-info")
        for file in (tree / "DEBIAN" / "control", metadata / "METADATA"):
            file.write_text(re.sub(r"(?m)^Version: .*", f"Version: {LATER}", file.read_text()))
        with (site / "flip" / "tap.py").open("a") as module:
            print(defect, file=module)
        (tree / "DEBIAN" / "md5sums").unlink()
        output("dpkg-deb", "-Znone", "--build", tree, target)
