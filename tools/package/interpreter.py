"""Lock and download the CPython of the packages, which is conda-forge's build.

    interpreter.py lock MACHINE
    interpreter.py install MACHINE DIRECTORY

This script runs before the build has Python 3.15, so it must work with 3.10. It needs py-rattler.
CONDA_CHANNEL names a mirror of conda-forge.
"""

from __future__ import annotations

import asyncio
import os
import sys
from pathlib import Path

import rattler
from rattler.exceptions import InstallerError

ROOT = Path(__file__).resolve().parents[2]
CHANNEL = rattler.Channel(os.environ.get("CONDA_CHANNEL") or "conda-forge")
SUBDIRS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
# OpenSSL reads its configuration below the prefix, so that must be a place where only root writes.
PREFIX = "/usr/lib/flip-ha"
OLDEST_HOST = {"__glibc": "2.28", "__linux": "4.18", "__unix": "0"}
# Python, and the libraries of the modules that flip needs. libgcc is the host's.
PACKAGES = ("libexpat", "libffi", "libmpdec", "libsqlite", "libzlib", "openssl", "python")
HEADER = "# Written by 'make lock'. Packages of conda-forge: NAME VERSION BUILD SHA256"


def lock_file(machine: str) -> Path:
    """Return the path of the lock for an architecture."""
    return ROOT / "packaging" / f"python-{machine}.lock"


async def newest(spec: str, machine: str, *constraints: str) -> dict[str, rattler.RepoDataRecord]:
    """Return the newest build of a package and those of its dependencies, by name."""
    host = [
        rattler.GenericVirtualPackage(
            rattler.PackageName(name), rattler.Version(oldest), rattler.BuildString("0")
        )
        for name, oldest in OLDEST_HOST.items()
    ]
    platforms = [rattler.Subdir(SUBDIRS[machine]), rattler.Subdir("noarch")]
    records = await rattler.solve(
        [CHANNEL], [spec], platforms=platforms, virtual_packages=host, constraints=constraints
    )
    return {record.name.normalized: record for record in records}


async def lock(machine: str) -> None:
    """Record the newest builds for the Python that .python-version names."""
    version = (ROOT / ".python-version").read_text().strip()
    abi = f"cp{version.replace('.', '')}"  # not the free-threaded one
    records = await newest(f"python {version}.* *_{abi}", machine)
    # Some builds of SQLite load ICU, which has 40 MiB. The newest one without it may be older than
    # the one that Python was built with; `make test-arm` shows that it has all that Python calls.
    records["libsqlite"] = (await newest("libsqlite", machine, "icu <0"))["libsqlite"]
    lines = [HEADER]
    for name in PACKAGES:
        record = records[name]
        lines.append(f"{name} {record.version} {record.build} {record.sha256.hex()}")
    lock_file(machine).write_text("\n".join(lines) + "\n")


def locked(line: str, subdir: str) -> rattler.RepoDataRecord:
    """Return the package that a line of a lock names."""
    name, version, build, checksum = line.split()
    package = rattler.PackageRecord(
        name, version, rattler.BuildString(build), 0, subdir, sha256=bytes.fromhex(checksum)
    )
    file = f"{name}-{version}-{build}.conda"
    url = f"{CHANNEL.base_url}{subdir}/{file}"
    return rattler.RepoDataRecord(package, file, url, CHANNEL.base_url)


async def install(machine: str, directory: Path) -> None:
    """Download the locked packages, verify their checksums, and install them in a directory."""
    subdir = SUBDIRS[machine]
    lines = lock_file(machine).read_text().splitlines()
    await rattler.install(
        [locked(line, subdir) for line in lines if not line.startswith("#")],
        directory,
        cache_dir=directory / "downloads",  # they have the license files
        platform=rattler.Subdir(subdir),
        alternative_target_prefix=PREFIX,
        show_progress=False,
    )


def main(command: str, machine: str, directory: str = "") -> None:
    """Run one of the two commands."""
    if command == "lock":
        asyncio.run(lock(machine))
        return
    try:
        asyncio.run(install(machine, Path(directory).resolve()))
    except InstallerError as error:
        sys.exit(
            f"Cannot install the Python of {lock_file(machine).name}: {error}\n"
            f"The build must reach {CHANNEL.base_url}, or a mirror that CONDA_CHANNEL names."
        )


if __name__ == "__main__":
    main(*sys.argv[1:])
