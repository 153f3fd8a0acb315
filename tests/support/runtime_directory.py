"""The directory of an ordinary user's default control sockets during the tests."""

import os
import tempfile
from pathlib import Path


def use_short_runtime_directory():
    """Keep default sockets out of `state_dir`, whose path may be too long in a deep checkout."""
    if os.geteuid() != 0:  # root's sockets are always in /run
        directory = Path(tempfile.gettempdir(), f"flip-test-run-{os.geteuid()}")
        directory.mkdir(mode=0o700, exist_ok=True)
        os.environ["XDG_RUNTIME_DIR"] = str(directory)
