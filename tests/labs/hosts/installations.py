"""Each way to install flip gives hosts that need no checkout, and that fail over and alert."""

import shutil

from hamcrest import assert_that, contains_string, equal_to

from flip.base.version import NEXT, RELEASED
from tests.labs.hosts import pip_install
from tests.labs.hosts.cluster import ENABLE, INSTALL, VIPS, ClusterCase, report
from tests.labs.hosts.machines import output
from tests.labs.hosts.relay import MailRelay
from tests.labs.hosts.traffic import Pings
from tests.support.checkout import ROOT
from tests.support.waiting import wait_until

MINUTES = 3  # for all tests of this module

PIP_PACKAGES = ("git", "python3-venv")
FROM_GIT = "/opt/flip/bin/pip install 'flip @ git+file://localhost/mnt/flip.git'"


class InstallationTests(ClusterCase):
    """A pair of hosts, with the gateway as witness."""

    def assert_failover(self):
        """Create the cluster, and cut the power of the first VIP's owner."""
        version = self.hosts[0].run("flip version")
        assert_that(version, contains_string(f"flip {NEXT} (" if RELEASED else "+g"))
        relay = MailRelay(self.network)
        self.initialize("--alert ops@example.org", f"--smtp {relay.host.address}")
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        (owner,) = self.holders(VIPS[0])
        pings = Pings(self.network, VIPS)
        owner.cut_power()
        self.wait_for_failover(owner)
        pings.stop()
        report(f"{version}; power lost: {pings}")
        assert_that([self.network.reaches(vip) for vip in VIPS], equal_to([True] * len(VIPS)))
        wait_until(lambda: f"{owner} is down" in "".join(relay.subjects()), "a mail says so")
        report(relay.subjects())

    def test_wheel(self):
        self.boot(2, PIP_PACKAGES)
        pip_install.install(self.hosts)
        shutil.rmtree(self.network.shared / "checkout")
        self.assert_failover()

    def test_git_url(self):
        """pip installs the last commit, without uncommitted changes."""
        self.boot(2, PIP_PACKAGES)
        shared = self.network.shared
        pip_install.add_python(self.hosts)
        for host in self.hosts:
            host.environment.update(PIP_NO_INDEX="1", PIP_FIND_LINKS="/mnt/index")
        # With the whole history, because pip's partial clone of a shallow repository never ends.
        output("git", "clone", "--quiet", "--bare", ROOT, shared / "flip.git")
        pip_install.copy_checkout(shared / "checkout")  # names the libraries to download
        pip_install.download_libraries(self.hosts[0], shared / "checkout", shared / "index")
        shutil.rmtree(shared / "checkout")
        for command in (pip_install.CREATE, FROM_GIT, pip_install.SETUP):
            self.everywhere(command)
        shutil.rmtree(shared / "flip.git")
        self.assert_failover()

    def test_debian_package(self):
        self.boot(2)
        self.everywhere(INSTALL)
        self.assert_failover()
