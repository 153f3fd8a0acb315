"""The payloads of both architectures, with the oldest glibc and with QEMU, in build/platforms.

Nothing is installed, because QEMU's package would register binfmt entries for the whole host.
"""

import shutil
import subprocess
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.tooling.package import built_package
from tools.package.layout import HOME, PAYLOAD, PYTHON
from tools.package.sources import ROOT

DIRECTORY = ROOT / "build" / "platforms"
SUBDIRS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}


def sysroot(machine):
    """Return a directory with glibc 2.28 and libgcc, from conda-forge."""
    prefix = DIRECTORY / f"glibc-{machine}"
    root = prefix / f"{machine}-conda-linux-gnu/sysroot"
    if not (root / "lib64/libgcc_s.so.1").exists():
        shutil.rmtree(prefix, ignore_errors=True)
        subdir = SUBDIRS[machine]
        options = "--quiet", "--yes", "--no-deps", "--override-channels", "--channel=conda-forge"
        place = f"--platform={subdir}", f"--prefix={prefix}"
        packages = f"sysroot_{subdir}=2.28", "libgcc"
        subprocess.check_call(["micromamba", "create", *options, *place, *packages])
        shutil.copy(prefix / "lib/libgcc_s.so.1", root / "lib64")
    return root


def emulator():
    """Return the program that runs an arm64 one."""
    program = DIRECTORY / "qemu-aarch64"
    if not program.exists():
        with TemporaryDirectory() as directory:
            subprocess.check_call(["apt-get", "-qq", "download", "qemu-user-static"], cwd=directory)
            (package,) = Path(directory).glob("*.deb")
            subprocess.check_call(["dpkg", "--extract", package, directory])
            shutil.copy(Path(directory, "usr/bin/qemu-aarch64-static"), program)
    return program


@cache
def unpacked(machine):
    """Return a directory with the files of the Debian package."""
    directory = DIRECTORY / f"package-{machine}"
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    subprocess.check_call(["dpkg", "--extract", built_package(machine), directory])
    return directory


def python(machine):
    """Return the command that runs the Python of a package on the oldest glibc."""
    interpreter = unpacked(machine) / PAYLOAD / "bin" / PYTHON
    root = sysroot(machine)
    if machine == "aarch64":
        loader = emulator(), "-cpu", "cortex-a72", "-L", root  # that of a Raspberry Pi 4
    else:
        loader = root / "lib64/ld-linux-x86-64.so.2", "--library-path", root / "lib64"
    return (*map(str, loader), str(interpreter), "-I")


def twistd(machine):
    """Return the command that runs the twistd of a package."""
    return (*python(machine), str(unpacked(machine) / HOME / "bin/twistd"))
