"""A base class for tests that read files from a temporary directory."""

import os
import shutil
import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from flip.migration.importer.source import ImportRefused


class FileTestCase(SynchronousTestCase):
    """Gives each test an empty directory."""

    def setUp(self):
        self.directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, self.directory)

    def write(self, content, name="keepalived.conf"):
        """Write text or bytes to a file, and return its path."""
        path = self.directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return str(path)

    def refusal(self, function, *arguments):
        """Return the obstacles that a call raises, as lines without the directory."""
        error = self.assertRaises(ImportRefused, function, *arguments)
        return [str(one).replace(f"{self.directory}{os.sep}", "") for one in error.obstacles]


def shape(directives):
    """Return directives as strings, or as (string, shape) if they have a block."""
    return [
        " ".join(one.words) if one.block is None else (" ".join(one.words), shape(one.block))
        for one in directives
    ]
