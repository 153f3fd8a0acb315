"""``deb.py MACHINE TREE OUTPUT``: pack a tree as the package for Debian and Ubuntu."""

from __future__ import annotations

import gzip
import hashlib
import os
import re
import shutil
import subprocess
import sys
from email.utils import format_datetime
from pathlib import Path
from tempfile import TemporaryDirectory

from tools.package.layout import MANUAL, version_in, write
from tools.package.sources import ROOT, commit_time, deliver

DEBIAN = ROOT / "debian"
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
SCRIPTS = ("preinst", "postinst", "prerm", "postrm")


def _add_debian_files(tree: Path, version: str, maintainer: str) -> None:
    changelog = (
        f"flip-ha ({version}) unstable; urgency=medium\n\n"
        "  * See CHANGELOG.md.\n\n"
        f" -- {maintainer}  {format_datetime(commit_time())}\n"
    )
    write(tree / MANUAL / "changelog.gz", gzip.compress(changelog.encode(), compresslevel=9))
    write(tree / "usr/share/lintian/overrides/flip-ha", (DEBIAN / "lintian-overrides").read_text())


def _add_control_files(tree: Path, version: str, architecture: str) -> None:
    """Complete the package's paragraph of debian/control, and add it with the scripts and lists."""
    source, binary = (DEBIAN / "control").read_text().split("\n\n")
    fields = dict(re.findall(r"(?m)^(Section|Priority|Maintainer): (.*)", source))
    _add_debian_files(tree, version, fields["Maintainer"])
    paths = sorted(path for path in tree.rglob("*") if path.is_file(follow_symlinks=False))
    files = {path.relative_to(tree): path.read_bytes() for path in paths}
    fields |= {
        "Version": version,
        "Architecture": architecture,
        "Installed-Size": sum(len(content) // 1024 + 1 for content in files.values()),
    }
    control = re.sub(r"(?m)^Architecture: .*\n", "", binary)
    control += "".join(f"{name}: {value}\n" for name, value in fields.items())
    write(tree / "DEBIAN/control", control)
    configuration = [name for name in files if name.is_relative_to("etc")]
    write(tree / "DEBIAN/conffiles", "".join(f"/{name}\n" for name in configuration))
    checksums = (
        f"{hashlib.md5(content, usedforsecurity=False).hexdigest()}  {name}\n"
        for name, content in files.items()
        if name not in configuration
    )
    write(tree / "DEBIAN/md5sums", "".join(checksums))
    for name in SCRIPTS:
        (DEBIAN / name).copy_into(tree / "DEBIAN").chmod(0o755)


def main(machine: str, shared: Path, output: Path) -> None:
    """Build the package, and replace earlier builds for its architecture."""
    if shutil.which("dpkg-deb") is None:
        sys.exit("dpkg-deb is missing. Build on Debian or Ubuntu, or run 'make rpm' for RHEL.")
    os.umask(0o022)
    architecture = ARCHITECTURES[machine]
    with TemporaryDirectory(dir=shared.parent) as directory:
        tree = Path(directory, "tree")
        shutil.copytree(shared, tree, symlinks=True, copy_function=os.link)
        _add_control_files(tree, version_in(tree), architecture)
        # gzip takes little CPU time on a host that is serving, and every dpkg reads it.
        options = ["--root-owner-group", "-Zgzip", "-z3"]
        subprocess.check_output(["dpkg-deb", *options, "--build", tree, directory])
        (package,) = Path(directory).glob("*.deb")
        deliver(package, output, f"flip-ha_*_{architecture}.deb")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]))
