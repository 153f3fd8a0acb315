"""Hosts install flip from the signed repository, with the commands of docs/start/install.md."""

import shutil
import subprocess
import sys

from hamcrest import assert_that, equal_to

from tests.labs.hosts import quick_start
from tests.labs.hosts.machines import GATEWAY, derive_tree
from tests.support import manual
from tests.support.signing import Keyring
from tests.support.waiting import wait_until
from tests.tooling.package import built_package

MINUTES = 1  # for all tests of this module

URL = "https://packages.example.org/flip"
WITHOUT_PYTHON = """
apt-get -qq update
apt-get -qq purge '*python3*'
apt-get -qq install --no-install-recommends curl
apt-get -qq --download-only install nginx
"""


def serve(network, *packages):
    """Serve a signed repository with packages from the client, and return its URL."""
    directory = network.directory / "dist"
    directory.mkdir()
    for package in packages:
        shutil.copy(package, directory)
    ended = Keyring(network.case).publish(directory)
    assert_that(ended.returncode, equal_to(0), ended.stderr)
    network.ip("link set lo up")
    server = sys.executable, "-m", "http.server", f"--bind={GATEWAY}", "8000"
    network.spawn(
        *server, cwd=directory / "repository", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    url = f"http://{GATEWAY}:8000"
    fetch = "curl", "-sfo", "/dev/null", "--noproxy", "*", url
    wait_until(lambda: network.spawn(*fetch).wait() == 0, "the repository is served")
    return url


def commands(client, url):
    """Return the commands with which apt or dnf installs flip from a repository."""
    (block,) = manual.blocks("start/install.md", f"Add the repository to {client}")
    return block.replace(URL, url)


class WithoutPythonTests(quick_start.QuickStartCase):
    """The README's quick start, on hosts that have no Python before or after it."""

    follow = quick_start.QuickStartTests.follow

    def install(self, count):
        self.steps = manual.quick_start()
        tree = derive_tree(["without", "python"], WITHOUT_PYTHON)
        self.boot(count, trees=[tree] * count, stem="lb")
        self.lb1, self.lb2 = self.hosts[:2]
        script = commands("apt", serve(self.network, built_package()))
        for host in self.hosts:
            # The hosts do not reach Debian's mirror.
            self.type(host, "apt install nginx; rm /etc/apt/sources.list")
            self.type(host, script)
            host.run("! compgen -c python")

    def test_pair(self):
        self.follow(2)
