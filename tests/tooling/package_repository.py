"""`make repository`, as the real apt, dnf and rpm read it. `make test-deb` runs these tests."""

import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from hamcrest import assert_that, contains_string, equal_to, is_not
from twisted.trial.unittest import SynchronousTestCase

from tests.support.required import require
from tests.support.signing import Keyring
from tests.tooling.package import ENVIRONMENT, built_package, built_rpm

CONTROL = "Package: flip-ha\nVersion: 0.1\nArchitecture: all\nMaintainer: m\nDescription: old\n"


def attempt(*command, **options):
    output = {"text": True, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    return subprocess.run(command, env=ENVIRONMENT, **output, **options)


def succeed(*command, **options):
    ended = attempt(*command, **options)
    assert ended.returncode == 0, ended.stdout
    return ended.stdout


class RepositoryTests(SynchronousTestCase):
    """The clients keep their state in a temporary directory, and install nothing."""

    def setUp(self):
        require("apt-ftparchive", "createrepo_c", "dnf", "rpmsign")
        self.dist = Path(self.enterContext(TemporaryDirectory()))
        self.repository = self.dist / "repository"
        self.key = self.repository / "flip-ha.asc"
        self.keyring = Keyring(self)

    def publish(self, package):
        shutil.copy(package, self.dist)
        ended = self.keyring.publish(self.dist)
        assert_that(ended.returncode, equal_to(0), ended.stderr)
        (self.dist / package.name).unlink()

    def old_package(self):
        tree = Path(self.enterContext(TemporaryDirectory()))
        (tree / "files/DEBIAN").mkdir(parents=True)
        (tree / "files/DEBIAN/control").write_text(CONTROL)
        succeed("dpkg-deb", "--nocheck", "--build", tree / "files", tree / "flip-ha_0.1_all.deb")
        return tree / "flip-ha_0.1_all.deb"

    def apt(self):
        """Return the command of an apt that knows only the repository."""
        state = Path(self.enterContext(TemporaryDirectory()))
        (state / "flip.list").write_text(
            f"deb [signed-by={self.key}] file:{self.repository}/apt ./"
        )
        (state / "apt.conf").write_text("#clear APT::Update;\n")  # hooks that act on the host
        options = {
            "Dir::Etc::sourcelist": "/dev/null",
            "Dir::Etc::sourceparts": state,
            "Dir::State::lists": state / "lists",
            "Dir::Cache": state,
            "APT::Sandbox::User": "root",
        }
        (state / "lists").mkdir()
        settings = (f"--option={name}={value}" for name, value in options.items())
        return ["apt-get", f"--config-file={state}/apt.conf", *settings]

    def dnf(self):
        """Return the command of a dnf that knows only the repository."""
        root = self.enterContext(TemporaryDirectory())
        settings = {"repo_gpgcheck": 1, "gpgkey": self.key.as_uri(), "skip_if_unavailable": 0}
        return [
            *("dnf", "--assumeyes", f"--installroot={root}", "--releasever=9"),
            *(f"--setopt=reposdir={root}", f"--repofrompath=flip,{self.repository}/dnf"),
            *(f"--setopt=flip.{name}={value}" for name, value in settings.items()),
        ]

    def trust_a_different_key(self):
        self.key.write_bytes(Keyring(self).public_key())

    def test_apt_verifies_the_index_and_finds_the_new_and_the_earlier_package(self):
        self.publish(self.old_package())
        self.publish(built_package())
        apt = self.apt()
        succeed(*apt, "update", "--error-on=any")
        assert_that(
            succeed(*apt, "download", "--print-uris", "flip-ha=0.1"), contains_string("0.1")
        )
        succeed(*apt, "download", "flip-ha", cwd=self.dist)
        (downloaded,) = self.dist.glob("*.deb")
        assert downloaded.read_bytes() == built_package().read_bytes()
        self.trust_a_different_key()
        assert_that(attempt(*self.apt(), "update").stdout, contains_string("is not signed"))

    def test_dnf_verifies_the_index_and_rpm_the_package(self):
        self.publish(built_rpm())
        assert_that(succeed(*self.dnf(), "list", "flip-ha"), contains_string("flip-ha."))
        rpmkeys = ["rpmkeys", f"--dbpath={self.enterContext(TemporaryDirectory())}"]
        check = [*rpmkeys, "--checksig", self.repository / "dnf" / built_rpm().name]
        assert_that(attempt(*check).returncode, is_not(0))
        succeed(*rpmkeys, "--import", self.key)
        assert_that(succeed(*check), contains_string("signatures OK"))
        self.trust_a_different_key()
        assert_that(attempt(*self.dnf(), "list", "flip-ha").stdout, contains_string("signature"))

    def test_mistake_is_explained_and_leaves_the_repository_as_it_was(self):
        assert_that(self.keyring.publish(self.dist).stderr, contains_string("Run 'make deb'"))
        self.publish(self.old_package())
        index = (self.repository / "apt/InRelease").read_text()
        (self.dist / "flip-ha-1-1.x86_64.rpm").write_text("damaged")
        for key, message in (
            ("", "KEY="),
            ("nobody@example.org", "has 0 secret keys"),
            ("ops", ""),
        ):
            ended = self.keyring.publish(self.dist, key)
            assert_that(ended.returncode, is_not(0))
            assert_that(ended.stderr, contains_string(message))
        assert_that((self.repository / "apt/InRelease").read_text(), equal_to(index))
        assert_that([*self.dist.glob("repository*")], equal_to([self.repository]))
