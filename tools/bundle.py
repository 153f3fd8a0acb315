"""``bundle.py DIRECTORY MACHINE``: install the locked libraries for every supported Python.

Python selects an extension module by the version in its file name, so one directory serves all
versions. This script needs only the standard library and pip.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterable
from importlib.metadata import distributions
from pathlib import Path
from tempfile import TemporaryDirectory

LOCK = Path(__file__).resolve().parent.parent / "debian" / "requirements.txt"
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")  # debian/flip-ha.triggers lists them too
# Fixed, because pip would otherwise choose wheels by the C library of the build host.
PLATFORMS = ("manylinux_2_28", "manylinux_2_17", "manylinux2014")


def locked() -> dict[str, str]:
    """Return the requirement of each library, with its hashes, by its normalized name."""
    lines = LOCK.read_text().replace("\\\n", "").splitlines()
    return {line.partition("==")[0]: line for line in lines if not line.startswith("#")}


def install(requirements: Iterable[str], python: str, target: Path, machine: str) -> None:
    """Install wheels for one version of Python and one architecture, such as aarch64."""
    platforms = [f"--platform={name}_{machine}" for name in PLATFORMS]
    pip = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check", "install"]
    options = ["--no-deps", "--require-hashes", "--only-binary=:all:", "--no-compile"]
    selection = [f"--python-version={python}", *platforms, "--requirement=/dev/stdin"]
    command = [*pip, *options, *selection, f"--target={target}"]
    if subprocess.run(command, input="\n".join(requirements), text=True).returncode:
        sys.exit(f"pip cannot install the libraries of {LOCK.name} for Python {python}.")


def main(target: Path, machine: str) -> None:
    """Install everything for the oldest Python, and add the extension modules of the others."""
    requirements = locked()
    install(requirements.values(), PYTHONS[0], target, machine)
    specific = [
        requirements[re.sub(r"[-_.]+", "-", library.name).lower()]
        for library in distributions(path=[str(target)])
        if re.search(r"^Tag: cp\d+-cp", library.read_text("WHEEL") or "", re.M)
    ]
    for python in PYTHONS[1:]:
        with TemporaryDirectory() as directory:
            install(specific, python, Path(directory), machine)
            for module in Path(directory).rglob("*.cpython-*.so"):
                shutil.copy(module, target / module.relative_to(directory))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2])
