"""Build the Debian package: ``python3 tools/deb.py DIRECTORY``, which `make deb` runs.

dpkg-buildpackage runs on a copy of the sources, because it needs a changelog with the version of
this commit and writes to the parent directory. This script needs only the standard library.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from datetime import UTC, datetime
from email.utils import format_datetime
from pathlib import Path
from runpy import run_path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parent.parent
CHECKSUMS = "SHA256SUMS"  # written by `make dist`
DIRECTORIES = ("debian", "docs", "etc", "flip", "models", "tools", "twisted")
FILES = ("LICENSE", "MANIFEST.in", "pyproject.toml", "setup.py")


def debian_version(version: str, committed: datetime) -> str:
    """Translate a version of flip into one that dpkg sorts by age.

    A tilde sorts before the release. The time of the commit is added, because the commits of one
    day would otherwise sort by their hashes.
    """
    dated = re.sub(r"\.dev\d{8}", f"~dev{committed.astimezone(UTC):%Y%m%d.%H%M%S}", version)
    return dated.replace(".dev", "~dev")


def commit_time() -> datetime:
    """Return the time of the last commit or, outside a checkout, that of the sources."""
    if not (ROOT / ".git").exists():
        return datetime.fromtimestamp((ROOT / "setup.py").stat().st_mtime, UTC)
    seconds = subprocess.check_output(["git", "log", "-1", "--format=%ct"], cwd=ROOT)
    return datetime.fromtimestamp(int(seconds), UTC)


def changelog(version: str, committed: datetime) -> str:
    """Return debian/changelog for one build."""
    control = (ROOT / "debian" / "control").read_text(encoding="utf-8")
    (maintainer,) = re.findall(r"^Maintainer: (.*)$", control, re.M)
    return (
        f"flip-ha ({debian_version(version, committed)}) unstable; urgency=medium\n\n"
        f"  * Build of flip {version}. See CHANGELOG.md.\n\n"
        f" -- {maintainer}  {format_datetime(committed)}\n"
    )


def record_version(sources: Path, version: str) -> None:
    """Write the version into a copy of the sources, so that a development build keeps its date."""
    (sources / "PKG-INFO").write_text(f"Metadata-Version: 2.1\nName: flip\nVersion: {version}\n")


def copy_sources(target: Path) -> None:
    """Copy the sources, and record their version for setup.py and for dpkg."""
    for name in DIRECTORIES:
        shutil.copytree(
            ROOT / name, target / name, ignore=shutil.ignore_patterns("__pycache__", "*.cache")
        )
    for name in FILES:
        shutil.copy(ROOT / name, target)
    for page in ROOT.glob("*.md"):
        shutil.copy(page, target)
    sys.path.insert(0, str(ROOT))
    version = run_path(str(ROOT / "flip" / "base" / "version.py"))["find"](ROOT)
    record_version(target, version)
    (target / "debian" / "changelog").write_text(changelog(version, commit_time()))


def main(output: Path) -> None:
    """Build the package, and replace earlier builds in `output` with it."""
    if shutil.which("dpkg-buildpackage") is None:
        sys.exit("dpkg-buildpackage is missing. Install the build tools: apt build-dep ./")
    with TemporaryDirectory(prefix="flip-deb-") as directory:
        sources = Path(directory, "flip-ha")
        copy_sources(sources)
        command = ["dpkg-buildpackage", "--build=binary", "--no-sign", "--no-pre-clean"]
        if subprocess.run([*command, "--check-builddeps"], cwd=sources).returncode:
            sys.exit("The build failed. If build dependencies are unmet, run: apt build-dep ./")
        output.mkdir(parents=True, exist_ok=True)
        for earlier in output.glob("flip-ha_*.deb"):
            earlier.unlink()
        (output / CHECKSUMS).unlink(missing_ok=True)  # it describes the earlier package
        (package,) = Path(directory).glob("*.deb")
        print(f"built {shutil.move(package, output)}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
