"""``python -m tests.arm.tree``: unpack an arm64 Python, flip's libraries and QEMU in build/arm64.

The packages come from this host's apt sources. None is installed, because QEMU's would register
binfmt entries for the whole host.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tools.deb import ROOT

from tools import bundle

MACHINE = "aarch64"
TREE = ROOT / "build" / "arm64"
SYSTEM = TREE / "system"
LIBRARY = TREE / "library"
EMULATOR = TREE / "qemu-aarch64"
INTERPRETER = SYSTEM / "usr" / "bin" / "python3"
# The command that runs the arm64 Python on this checkout. The CPU is that of a Raspberry Pi 4.
PYTHON = (
    *("env", "--unset=PYTHONDONTWRITEBYTECODE"),  # compiling is slow under emulation
    *(f"PYTHONHOME={SYSTEM}/usr", f"PYTHONPATH={ROOT}:{LIBRARY}"),
    *(str(EMULATOR), "-cpu", "cortex-a72", "-L", str(SYSTEM), str(INTERPRETER), "-s"),
)


def unpack(architecture: str, packages: list[str], target: Path) -> None:
    """Unpack packages and their dependencies, without changing the state of this host's apt."""
    (target / "usr" / "lib").mkdir(parents=True)
    with TemporaryDirectory() as state:
        Path(state).chmod(0o755)  # apt downloads as its own user
        Path(state, "archives", "partial").mkdir(parents=True)
        Path(state, "status").touch()
        options = {
            "APT::Architecture": architecture,
            "APT::Architectures": architecture,
            "Dir::Cache": state,
            "Dir::State": state,
            "Dir::State::status": f"{state}/status",
        }
        apt = ["apt-get", "-qq", *(f"--option={name}={value}" for name, value in options.items())]
        Path(state, "apt.conf").write_text("#clear APT::Update;\n")  # hooks that act on the host
        apt.append(f"--config-file={state}/apt.conf")
        subprocess.check_call([*apt, "update", "--error-on=any"])
        subprocess.check_call(
            [*apt, "install", "--download-only", "--no-install-recommends", *packages]
        )
        for package in Path(state, "archives").glob("*.deb"):
            subprocess.check_call(["dpkg", "--extract", package, target])
    if not (target / "lib").exists():  # since Debian 13, packages have files only in /usr
        (target / "lib").symlink_to("usr/lib")


def main() -> None:
    """Replace the tree."""
    shutil.rmtree(TREE, ignore_errors=True)
    unpack("arm64", ["python3", "libgcc-s1"], SYSTEM)
    with TemporaryDirectory() as directory:
        unpack("amd64", ["qemu-user-static"], Path(directory))
        shutil.copy(Path(directory, "usr/bin/qemu-aarch64-static"), EMULATOR)
    version = INTERPRETER.resolve().name.removeprefix("python")
    bundle.install(bundle.locked().values(), version, LIBRARY, MACHINE)
    subprocess.check_call([*PYTHON, "-c", "import flip.node.node"])  # also caches the bytecode


if __name__ == "__main__":
    try:
        main()
    except (FileNotFoundError, subprocess.CalledProcessError) as error:
        sys.exit(f"Cannot prepare {TREE}, which needs Debian on amd64 and its archive: {error}")
