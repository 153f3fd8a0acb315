"""`flip.process.unloading`, with small packages and with the real twistd."""

import importlib
import subprocess
import sys
from pathlib import Path

from hamcrest import assert_that, equal_to, same_instance
from twisted.trial.unittest import SynchronousTestCase

from flip.process.unloading import unload

SOURCES = {
    "spare/__init__.py": "",
    "spare/part.py": "FACTOR = 2\ndef scale(number): return FACTOR * number",
    "spare_user.py": "from spare import part\nfrom spare.part import scale",
}
ALIASES = {"spare_user.part": "spare.part", "spare_user.scale": "spare.part:scale"}
UNDER_TWISTD = """
import contextlib, sys
from twisted.scripts.twistd import ServerOptions
options = ServerOptions()
options.parseOptions(["-n", "flip", "-c", "absent.json"])
with contextlib.suppress(SystemExit):
    options.loadedPlugins["flip"].makeService(options.subOptions)
import flip.kernel.linux, flip.addresses.service
print([name for name in ("unittest", "http.cookiejar", "html", "OpenSSL") if name in sys.modules])
import flip.web.site, flip.checks.http, urllib
from twisted.python import compat
print(compat.escape("<"), urllib.request.Request("http://example.org/a").selector)
"""


class UnloadTests(SynchronousTestCase):
    def setUp(self):
        root = Path(self.mktemp()).resolve()
        (root / "spare").mkdir(parents=True)
        for name, text in SOURCES.items():
            (root / name).write_text(text)
        self.patch(sys, "path", [str(root), *sys.path])
        for name in ("spare", "spare.part", "spare_user"):
            self.addCleanup(sys.modules.pop, name, None)
        self.user = importlib.import_module("spare_user")

    def loaded(self):
        return {name for name in sys.modules if name.startswith("spare")}

    def test_package_that_only_aliases_refer_to_is_unloaded(self):
        unload(["spare"], ALIASES)
        assert_that(self.loaded(), equal_to({"spare_user"}))

    def test_aliases_work_after_unloading(self):
        unload(["spare"], ALIASES)
        self.user.part.FACTOR += 1
        assert_that(self.user.scale(5), equal_to(15))

    def test_function_in_use_keeps_its_module_and_package(self):
        scale = self.user.scale
        unload(["spare"], ALIASES)
        assert_that(self.loaded(), equal_to({"spare", "spare.part", "spare_user"}))
        assert_that(sys.modules["spare"].part.scale, same_instance(scale))

    def test_aliases_that_do_not_exist_are_ignored(self):
        unload(["absent"], {"absent.name": "spare", "spare_user.absent": "spare"})
        assert_that(hasattr(self.user, "absent"), equal_to(False))


class TwistdTests(SynchronousTestCase):
    def test_node_runs_without_the_libraries_until_it_needs_them(self):
        command = [sys.executable, "-W", "ignore", "-c", UNDER_TWISTD]
        output = subprocess.check_output(command, stderr=subprocess.PIPE, text=True)
        assert_that(output.split(), equal_to(["[]", "&lt;", "/a"]))
