"""Where a package has its files. Paths are relative to the root directory."""

from __future__ import annotations

from importlib.metadata import distributions
from pathlib import Path

from tools.package.sources import ROOT, commit_time, package_version

PYTHON = f"python{(ROOT / '.python-version').read_text().strip()}"
HOME = Path("usr/lib/flip-ha")
PAYLOAD = HOME / "payload"  # a Python installation with flip and its libraries
SITE = Path("lib", PYTHON, "site-packages")  # relative to `PAYLOAD`
MANUAL = Path("usr/share/doc/flip-ha")


def write(path: Path, content: str | bytes) -> None:
    """Create a file and its directory."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content.encode() if isinstance(content, str) else content)


def version_in(tree: Path) -> str:
    """Return the version of a package that is made of a tree."""
    (flip,) = distributions(name="flip", path=[str(tree / PAYLOAD / SITE)])
    return package_version(flip.version, commit_time())
