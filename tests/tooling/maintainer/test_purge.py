"""What a purge of the package deletes, in a temporary root directory."""

import os
import subprocess
from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cli.installation.setup import STAMP, UNIT_DIRECTORY
from tests.support.checkout import ROOT

POSTRM = ROOT / "debian/postrm"
FILES = [
    "etc/flip/flip.key",
    "etc/systemd/system/multi-user.target.wants/flip.service",
    "var/lib/flip/web1/agreement.json",
]


class PurgeTests(SynchronousTestCase):
    def remaining(self, unit):
        """Purge a host with this text in /etc's flip.service, and return the node's files."""
        root = Path(self.mktemp()).resolve()
        for name in FILES:
            (root / name).parent.mkdir(parents=True)
            (root / name).touch()
        (root / UNIT_DIRECTORY / "flip.service").write_text(unit)
        environ = os.environ | {"DPKG_ROOT": str(root)}
        subprocess.run(["sh", POSTRM, "purge"], env=environ, capture_output=True, check=True)
        return [name for name in FILES if (root / name).exists()]

    def test_key_and_state_are_deleted(self):
        assert_that(self.remaining("# A copy of the packaged unit.\n"), empty())

    def test_installation_with_pip_keeps_them(self):
        assert_that(self.remaining(f"{STAMP}0123\n"), equal_to(FILES))
