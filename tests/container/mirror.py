"""Serves what the Dockerfile downloads, because a test host reaches only its own LAN."""

import re
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.container.base import MIRROR_PORT, SLIM
from tests.hosts.machines import GATEWAY, ROOT, derive_tree, output
from tests.waiting import wait_until

PYTHON_VERSION = "3.11"  # of the base image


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


def add_wheels(directory, extras):
    """Download the locked libraries, the version of setuptools that builds flip, and extras."""
    pip = [sys.executable, "-m", "pip", "download", "--quiet", f"--dest={directory}"]
    pip += ["--only-binary=:all:", f"--python-version={PYTHON_VERSION}"]
    if extras:
        output(*pip, *extras)
    pip.append("--no-deps")
    output(*pip, "--requirement=debian/requirements.txt", cwd=ROOT)
    output(*pip, "--constraint=debian/build-requirements.txt", "setuptools", cwd=ROOT)


@contextmanager
def mirror(network, extras=()):
    """Serve the packages and the wheels from the client of a `Network`."""
    with TemporaryDirectory() as directory:
        add_packages(Path(directory))
        add_wheels(Path(directory), extras)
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
