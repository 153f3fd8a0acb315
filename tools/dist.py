"""Build the files of a release: ``python -m tools.dist DIRECTORY``, which `make dist` runs.

The wheel and the packages are built from the source archive, which shows that it is complete.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tools.package.sources import CHECKSUMS, ROOT, commit_time, record_version

MACHINES = ("x86_64", "aarch64")
PRODUCTS = ("flip-*.tar.gz", "flip-*.whl", "flip-ha_*.deb", "flip-ha-*.rpm")
# setuptools would add every file that an earlier build listed in its egg-info.
NOT_SOURCES = (".venv", "build", "dist", "*.egg-info", "_trial_temp*", "__pycache__", "*.key")


def copy_sources(root: Path, target: Path) -> None:
    """Copy the files that Git tracks or, outside a checkout, all except `NOT_SOURCES`."""
    if not (root / ".git").exists():
        shutil.copytree(root, target, ignore=shutil.ignore_patterns(*NOT_SOURCES))
        return
    tracked = subprocess.check_output(["git", "ls-files", "-z"], cwd=root, text=True)
    for name in tracked.split("\0"):
        if (root / name).is_file():
            (target / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(root / name, target / name)


def build(scratch: Path) -> list[Path]:
    """Build the source archive, the wheel and the packages in an empty directory."""
    sources = scratch / "sources"
    copy_sources(ROOT, sources)
    record_version(sources)
    committed = commit_time().timestamp()
    os.utime(sources / "setup.py", (committed, committed))  # for `commit_time` in the archive

    built = scratch / "built"
    subprocess.check_call([sys.executable, "-I", "-m", "build", "--outdir", built, sources])
    (archive,) = built.glob("*.tar.gz")
    subprocess.check_call(["tar", "--extract", "--file", archive], cwd=scratch)
    unpacked = scratch / archive.name.removesuffix(".tar.gz")
    for machine in MACHINES:
        subprocess.check_call(["make", "deb", "rpm", f"MACHINE={machine}"], cwd=unpacked)
    for package in (unpacked / "dist").iterdir():
        package.move_into(built)
    return sorted(built.iterdir())


def deliver(files: list[Path], output: Path) -> None:
    """Replace the earlier builds in `output` with the files, and write their checksums."""
    output.mkdir(parents=True, exist_ok=True)
    for pattern in PRODUCTS:
        for earlier in output.glob(pattern):
            earlier.unlink()
    with (output / CHECKSUMS).open("w") as checksums:
        for file in files:
            shutil.copy(file, output)
            digest = hashlib.sha256(file.read_bytes()).hexdigest()
            checksums.write(f"{digest}  {file.name}\n")


def main(output: Path) -> None:
    """Build everything, and change `output` only if that succeeds."""
    with TemporaryDirectory(prefix="flip-dist-") as scratch:
        try:
            files = build(Path(scratch))
        except subprocess.CalledProcessError:
            sys.exit(f"A step failed, so {output} is unchanged. See the messages above.")
        deliver(files, output)
    print(f"built in {output}:\n{(output / CHECKSUMS).read_text()}", end="")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
