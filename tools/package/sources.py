"""The sources that a build uses, and the version that it gives the packages."""

from __future__ import annotations

import re
import shutil
import subprocess
from datetime import UTC, datetime
from pathlib import Path

from flip.base.version import version

ROOT = Path(__file__).resolve().parents[2]
PACKAGING = ROOT / "packaging"
CHECKSUMS = "SHA256SUMS"  # written by `make dist`
# What setup.py needs for a wheel.
DIRECTORIES = ("docs", "etc", "flip", "models", "twisted")
PATTERNS = (
    "*.md",
    "LICENSE",
    "packaging/README.md",
    "pyproject.toml",
    "setup.py",
    "tests/**/README.md",
)


def package_version(version: str, committed: datetime) -> str:
    """Translate a version of flip into one that dpkg and rpm sort by age.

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


def record_version(sources: Path) -> None:
    """Write the version into a copy of the sources, so that a development build keeps its date."""
    (sources / "PKG-INFO").write_text(f"Metadata-Version: 2.1\nName: flip\nVersion: {version()}\n")


def copy_sources(target: Path) -> None:
    """Copy the sources of the wheel, so that its build writes nothing into the checkout."""
    ignore = shutil.ignore_patterns("__pycache__", "*.cache", "*.key")
    for name in DIRECTORIES:
        shutil.copytree(ROOT / name, target / name, ignore=ignore)
    for pattern in PATTERNS:
        for file in ROOT.glob(pattern):
            copy = target / file.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
    record_version(target)


def deliver(package: Path, output: Path, earlier: str) -> None:
    """Move a package to `output`, in place of the builds that match the pattern `earlier`."""
    output.mkdir(parents=True, exist_ok=True)
    for file in output.glob(earlier):
        file.unlink()
    (output / CHECKSUMS).unlink(missing_ok=True)  # it describes the earlier package
    print(f"built {package.move_into(output)}")
