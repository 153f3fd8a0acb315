"""Everything in a package loads on the oldest glibc."""

import subprocess

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from tests.labs.arm import tree

LOAD = """
import ctypes, os, pathlib, platform, sqlite3, sys
import boto3, hcloud, openstack
import flip.cli, flip.control.web.tls, flip.node.daemon
for module in pathlib.Path(sys.prefix).rglob("*.so"):
    ctypes.CDLL(module, os.RTLD_NOW)
sqlite3.connect(":memory:").execute("CREATE TABLE t (c)")
print(platform.machine(), os.confstr("CS_GNU_LIBC_VERSION"))
"""


class PayloadTests(SynchronousTestCase):
    def assert_loads(self, machine):
        ended = subprocess.run([*tree.python(machine), "-c", LOAD], capture_output=True, text=True)
        assert_that(ended.stdout, equal_to(f"{machine} glibc 2.28\n"), ended.stderr)

    def test_x86_64(self):
        self.assert_loads("x86_64")

    def test_arm64(self):
        self.assert_loads("aarch64")
