"""A file system that a test can freeze, as a backup does, and one that never answers."""

import os
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import mkdtemp

from twisted.trial.unittest import SkipTest


def _run(*command, **options):
    subprocess.run(command, check=True, capture_output=True, timeout=60, **options)


@contextmanager
def unreadable(pid, directories):
    """Make every access below some directories hang, for a process with its own mount namespace.

    Each is covered with a FUSE file system whose server never answers.
    """
    namespace = os.readlink(f"/proc/{pid}/ns/mnt")
    assert namespace != os.readlink("/proc/self/ns/mnt"), "this would hang the host"
    enter = ("nsenter", f"--target={pid}", "--mount")
    plain = ("--internal-only", "--no-canonicalize", "--no-mtab")
    with ExitStack() as undo:
        for directory in directories:
            try:
                device = os.open("/dev/fuse", os.O_RDWR)
            except OSError as error:
                raise SkipTest(f"needs FUSE ({error})") from None
            undo.callback(os.close, device)  # which fails the accesses that hang
            options = f"fd={device},rootmode=40000,user_id=0,group_id=0"
            _run(
                *enter,
                "mount",
                *plain,
                "-tfuse",
                "-o",
                options,
                "hung",
                directory,
                pass_fds=[device],
            )
            undo.callback(_run, *enter, "umount", *plain, "--lazy", directory)
        yield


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
