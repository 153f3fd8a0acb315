"""``rpm.py MACHINE TREE OUTPUT``: pack a tree as the package for RHEL."""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tools.package.layout import version_in
from tools.package.sources import PACKAGING, deliver


def main(machine: str, tree: Path, output: Path) -> None:
    """Build the package, and replace earlier builds for its architecture."""
    if shutil.which("rpmbuild") is None:
        sys.exit("rpmbuild is missing. Run 'dnf install rpm-build', or 'apt install rpm'.")
    with TemporaryDirectory(dir=tree.resolve().parent) as directory:
        macros = {
            "flip_version": version_in(tree),
            "flip_tree": tree.resolve(),
            "_topdir": directory,
            "_dbpath": directory,  # a host without rpm's database would get an empty one
        }
        definitions = [f"--define={name} {value}" for name, value in macros.items()]
        options = ["--quiet", "-bb", f"--target={machine}", *definitions]
        if subprocess.run(["rpmbuild", *options, PACKAGING / "flip-ha.spec"]).returncode:
            sys.exit("rpmbuild has failed. See the messages above.")
        (package,) = Path(directory).glob("RPMS/*/*.rpm")
        deliver(package, output, f"flip-ha-*.{machine}.rpm")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
