"""A file system that a test can freeze, as a backup does."""

import shutil
import subprocess
from contextlib import contextmanager
from pathlib import Path
from tempfile import mkdtemp

from twisted.trial.unittest import SkipTest


def _run(*command):
    subprocess.run(command, check=True, capture_output=True, timeout=60)


class LoopDisk:
    """An ext4 file system at `path`, until the test `case` ends."""

    def __init__(self, case):
        root = Path(mkdtemp(prefix="flip-disk-"))
        case.addCleanup(shutil.rmtree, root)
        self.path = root / "disk"
        self.path.mkdir()
        try:
            _run("mkfs.ext4", "-q", root / "image", "64M")
            _run("mount", "-o", "loop", root / "image", self.path)
        except (OSError, subprocess.CalledProcessError) as error:
            raise SkipTest(f"needs mkfs.ext4 and a loop device ({error})") from None
        case.addCleanup(_run, "umount", "--lazy", self.path)

    @contextmanager
    def frozen(self):
        """Block all writes. Processes that attempt one cannot be killed until the block ends."""
        assert self.path.is_mount(), "fsfreeze would freeze the host's file system"
        _run("fsfreeze", "--freeze", self.path)
        try:
            yield
        finally:
            _run("fsfreeze", "--unfreeze", self.path)
