"""Serves what the Dockerfile downloads, because a test host reaches only its own LAN."""

import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.labs.container.base import MIRROR, MIRROR_PORT, SLIM
from tests.labs.hosts.machines import GATEWAY, derive_tree, output
from tests.support.checkout import ROOT
from tests.support.waiting import wait_until
from tests.tooling.package import MACHINE
from tools.package.payload import NEWEST_GLIBC_MINOR

PYTHON_VERSION = "3.11"  # of the base image, where it starts the build
CONDA_CHANNEL = f"{MIRROR}conda-forge"
FETCHER = ROOT / "build/package/fetcher/bin/python"  # has py-rattler after `make python`
# The build keeps only the content of these archives.
DOWNLOAD_PYTHON = """
import asyncio, sys
from pathlib import Path
import interpreter, rattler.package_streaming

async def download(machine, channel):
    subdir = interpreter.SUBDIRS[machine]
    Path(channel, subdir).mkdir(parents=True)
    for line in interpreter.lock_file(machine).read_text().splitlines()[1:]:
        record = interpreter.locked(line, subdir)
        target = Path(channel, subdir, record.file_name)
        await rattler.package_streaming.download_to_path(rattler.Client(), record.url, target)

asyncio.run(download(*sys.argv[1:]))
"""


def dockerfile_packages():
    """Return the names of the Debian packages that the Dockerfile installs."""
    text = (ROOT / "Dockerfile").read_text().replace("\\\n", "")
    lists = re.findall(r"apt-get install --yes --no-install-recommends ([^&\n]+)", text)
    return " ".join(lists).split()


def add_packages(directory):
    """Make a directory an apt repository with all that the base image lacks."""
    packages = dockerfile_packages()
    download = f"apt-get -qq --download-only --no-install-recommends install {' '.join(packages)}"
    tree = derive_tree(["slim", "downloads", *packages], f"{SLIM}apt-get -qq update; {download}")
    for package in tree.glob("var/cache/apt/archives/*.deb"):
        (directory / package.name).symlink_to(package)
    index = output("dpkg-scanpackages", ".", cwd=directory, stderr=subprocess.DEVNULL)
    (directory / "Packages").write_text(f"{index}\n")


def add_wheels(directory):
    """Download the locked libraries, and the tools that build the package."""
    pip = [sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", f"--dest={directory}"]
    pip.append("--only-binary=:all:")
    locks = ROOT / "packaging"
    output(*pip, f"--python-version={PYTHON_VERSION}", "-rfetch-requirements.txt", cwd=locks)
    output(*pip, "--no-binary=argparse-manpage", "-rbuild-requirements.txt", cwd=locks)
    tags = [
        "manylinux2014",
        *(f"manylinux_2_{minor}" for minor in range(17, NEWEST_GLIBC_MINOR + 1)),
    ]
    platforms = [f"--platform={tag}_{MACHINE}" for tag in reversed(tags)]
    output(*pip, *platforms, "-rrequirements.txt", cwd=locks)


def add_python(directory):
    """Make a directory a channel with the locked packages of conda-forge."""
    output(FETCHER, "-Bc", DOWNLOAD_PYTHON, MACHINE, directory, cwd=ROOT / "tools/package")


@contextmanager
def mirror(network):
    """Serve the packages, the wheels and Python from the client of a `Network`."""
    with TemporaryDirectory() as directory:
        add_packages(Path(directory))
        add_wheels(Path(directory))
        add_python(Path(directory, "conda-forge"))
        serve = [sys.executable, "-m", "http.server", f"--bind={GATEWAY}", str(MIRROR_PORT)]
        server = network.spawn(
            *serve, cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        listeners = ["ss", f"--net={network.name}", "-Hltn", f"sport = {MIRROR_PORT}"]
        try:
            wait_until(lambda: output(*listeners), "the mirror listens")
            yield
        finally:
            server.kill()
            server.wait()
