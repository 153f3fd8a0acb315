"""The package for RHEL, with the real dnf and rpm, on Debian hosts with systemd."""

import shutil

from hamcrest import assert_that, contains_string, equal_to, is_not

from flip.base.version import NEXT
from tests.labs.hosts import packages, repositories
from tests.labs.hosts.cluster import ENABLE, VIPS, ClusterCase
from tests.labs.hosts.machines import output
from tests.support.waiting import wait_until
from tests.tooling.package import built_rpm

MINUTES = 3  # for all tests of this module

# rpm does not know what dpkg has installed.
BASE_SYSTEM = """\
Name: base-system
Version: 1
Release: 1
Summary: Stands in for the packages of RHEL
License: MIT
BuildArch: noarch
Provides: /bin/sh, coreutils, glibc = 2.34, grep, libgcc, procps-ng, systemd, system-release
Provides: system-release(releasever) = 9
%description
%files
"""
UPGRADE = "rpm --upgrade /mnt/later.rpm"
CONFIGURE = "/usr/lib/flip-ha/maintainer/configure"
REFUSES_WHILE_MARKED = """\
import os
if os.path.exists('/run/broken'):
    raise RuntimeError('this version is broken')"""


def add_base_system(network, hosts):
    """Make rpm on some hosts believe that they have what the package requires."""
    directory = network.directory / "base-system"
    directory.mkdir()
    (directory / "spec").write_text(BASE_SYSTEM)
    macros = (f"--define={name} {directory}" for name in ("_topdir", "_dbpath"))
    output("rpmbuild", "--quiet", "-bb", *macros, directory / "spec")
    (package,) = directory.glob("RPMS/*/*.rpm")
    shutil.copy(package, network.shared / "base-system.rpm")
    for host in hosts:
        host.run("rpm --install /mnt/base-system.rpm; mkdir -p /etc/yum.repos.d")


class RpmTests(ClusterCase):
    """Three hosts with one VIP each."""

    def running_version(self, host):
        return host.run("flip status --json | grep -m1 '\"version\"'")

    def test_install_refuse_upgrade_and_erase(self):
        self.boot(3, ["dnf", "rpm"])
        first, second, _ = self.hosts
        packages.repack_rpm(self.network.shared / "later.rpm", REFUSES_WHILE_MARKED)
        add_base_system(self.network, self.hosts)
        script = repositories.commands("dnf", repositories.serve(self.network, built_rpm()))
        for host in self.hosts:
            host.run(script.replace("dnf install", "dnf --assumeyes install"))
        first.run("rpm --verify flip-ha")
        self.initialize()
        self.everywhere(ENABLE)
        self.wait_until_healthy()
        wait_until(lambda: all({*VIPS} & {*host.addresses()} for host in self.hosts), "a VIP each")

        def refuse_and_upgrade():
            refusal = first.attempt(f"touch /run/broken; {UPGRADE}")
            assert_that(refusal.stdout, contains_string("was NOT upgraded"))
            health = first.attempt("flip health")
            assert_that(health.returncode, equal_to(1), health.stdout)
            assert_that(health.stdout, contains_string(CONFIGURE))
            assert_that(self.running_version(first), contains_string(NEXT))
            assert_that(first.attempt(CONFIGURE).returncode, is_not(0))

            first.run(f"rm /run/broken; {CONFIGURE}; flip health")
            second.run(f"{UPGRADE}; flip health")
            for host in (first, second):
                assert_that(self.running_version(host), contains_string(packages.LATER))

        self.assert_undisturbed(refuse_and_upgrade)

        first.run("rpm --erase flip-ha")
        self.wait_for_failover(first)
        first.run("! pgrep --uid flip; test ! -e /usr/lib/flip-ha; test -s /etc/flip/flip.key")
        first.run("rpm --install /mnt/later.rpm; systemctl is-active flip")
        self.wait_until_healthy()
