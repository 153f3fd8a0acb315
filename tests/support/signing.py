"""A throwaway key of GnuPG, and repositories that are signed with it."""

import os
import subprocess
from tempfile import TemporaryDirectory

from tests.support.required import require
from tools.package.sources import ROOT

KEY = "ops@example.org"


class Keyring:
    """A home directory of GnuPG with one secret key, until the test ends."""

    def __init__(self, case):
        require("gpg")
        self.environ = os.environ | {"GNUPGHOME": case.enterContext(TemporaryDirectory())}
        case.addCleanup(subprocess.run, ["gpgconf", "--kill", "all"], env=self.environ)
        generate = ["--quick-generate-key", f"flip <{KEY}>", "rsa2048", "sign", "never"]
        self._gpg("--passphrase=", *generate)

    def _gpg(self, *arguments):
        command = ["gpg", "--batch", "--quiet", *arguments]
        return subprocess.run(command, env=self.environ, capture_output=True, check=True).stdout

    def public_key(self):
        return self._gpg("--export", "--armor")

    def publish(self, directory, key=KEY):
        """Do what `make repository` does, for the packages in a directory."""
        command = [ROOT / "tools/package/repository", directory, key]
        return subprocess.run(command, env=self.environ, capture_output=True, text=True)
