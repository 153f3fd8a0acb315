"""The locks of the packages, which `make lock` writes."""

import re

from hamcrest import assert_that, equal_to, has_items, matches_regexp, only_contains
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from twisted.trial.unittest import SynchronousTestCase

from tools.package.layout import PYTHON
from tools.package.sources import PACKAGING, ROOT


class LockTests(SynchronousTestCase):
    def test_every_requirement_and_sdk_is_locked_in_a_version_that_it_accepts(self):
        locked = dict(
            re.findall(r"(?m)^(\S+)==(\S+)", (PACKAGING / "requirements.txt").read_text())
        )
        text = (ROOT / "setup.py").read_text().partition("install_requires=")[2]
        requirements = [*map(Requirement, re.findall(r'"([\w-]+>=[^"]+)"', text))]
        assert_that([found.name for found in requirements], has_items("Twisted", "boto3"))
        for requirement in requirements:
            assert locked[canonicalize_name(requirement.name)] in requirement.specifier, requirement

    def test_both_architectures_have_the_same_python_with_checksums(self):
        versions = set()
        for machine in ("x86_64", "aarch64"):
            _, *lines = (PACKAGING / f"python-{machine}.lock").read_text().splitlines()
            assert_that(lines, only_contains(matches_regexp(r"^\S+ \S+ \S+ [0-9a-f]{64}$")))
            versions |= {line.split()[1] for line in lines if line.startswith("python ")}
        (version,) = versions
        assert_that(f"python{version.rpartition('.')[0]}", equal_to(PYTHON))

    def test_no_lock_names_a_server(self):
        for lock in (*PACKAGING.glob("*.lock"), *PACKAGING.glob("*requirements.txt")):
            assert "://" not in lock.read_text(), lock
