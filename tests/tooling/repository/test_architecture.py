"""`make` refuses the package and the image on a system for which their libraries have no wheels."""

import os
import re
import shlex
import subprocess
import sys

from hamcrest import assert_that, equal_to, has_items, string_contains_in_order
from twisted.trial.unittest import SynchronousTestCase

from tests.support.required import require
from tools.package.sources import ROOT

MAKEFILES = ("Makefile", "tests/labs/labs.mk", "benchmarks/benchmarks.mk")
PYTHON = (
    "import platform, runpy, sys; platform.machine = lambda: {machine!r}; sys.maxsize = {maxsize}; "
    "runpy.run_path(sys.argv[1], run_name='__main__')"
)


def make(target, bits, machine):
    """Print a target's commands without running them, with the Python of a different system."""
    require("make")
    program = PYTHON.format(machine=machine, maxsize=2 ** (bits - 1) - 1)
    python = shlex.join([sys.executable, "-S", "-c", program])
    options = ["--dry-run", "--always-make", "--keep-going", "--jobs"]
    return subprocess.run(
        ["make", *options, f"HOST_PYTHON={python}", "IMAGE_VERSION=1", target],
        cwd=ROOT,
        env={"PATH": os.environ["PATH"]},  # without the flags of a calling make
        capture_output=True,
        text=True,
    )


class ArchitectureTests(SynchronousTestCase):
    """The refusal precedes every command, and thus every download."""

    def assert_refused(self, ended, system):
        assert_that((ended.returncode, ended.stdout), equal_to((2, "")), ended.args[-1])
        page = "docs/reference/platforms.md"
        assert_that(ended.stderr, string_contains_in_order(system, "pip", page))

    def test_every_build_stops_on_a_32_bit_system_with_a_64_bit_kernel(self):
        rules = "".join((ROOT / name).read_text() for name in MAKEFILES)
        dependents = re.findall(r"(?m)^([\w-]+):[^#\n]* (?:deb|rpm|dist|image)\s", rules)
        assert_that(dependents, has_items("test-deb", "pacemaker"))
        for target in ("python", "deb", "rpm", "dist", "image", *dependents):
            self.assert_refused(make(target, 32, "aarch64"), "32-bit")

    def test_build_stops_on_other_architectures(self):
        self.assert_refused(make("deb", 32, "armv7l"), "32-bit")
        self.assert_refused(make("deb", 64, "s390x"), "s390x")

    def test_amd64_and_arm64_build(self):
        for machine in ("x86_64", "aarch64", "arm64"):
            assert_that(make("image", 64, machine).returncode, equal_to(0), machine)

    def test_32_bit_system_installs_with_pip(self):
        ended = make("demo", 32, "armv7l")
        assert_that(ended.stdout, string_contains_in_order("pip install", "flip demo"))
