"""Releases the resources of a restart whose next run exits before `flip.tap.makeService`.

A wrapper, twistd's options and an application's code all run before flip does, and cannot safely be
tried beside the running daemon. Python imports this module before any of them. The previous run
may be of a different version, so the path of this file must not change.
"""

from __future__ import annotations

import atexit
import os
import sys


def _release() -> None:
    state = os.environ.pop("FLIP_RESTART", "")  # `makeService` removes it, and takes over this duty
    if state:
        import json

        ticket = json.loads(state)
        # As `RestartTicket.keeps` and `flip.tap.RELEASE`; flip may not be importable here. The last
        # argument is the exit status.
        if ticket["deadline"] > 0:
            arguments = "-P", "-m", "flip.failed_start", ticket["state_dir"], ticket["id"], "1"
            os.execv(sys.executable, [sys.executable, *arguments])


def _cancel() -> None:
    atexit.unregister(_release)


def _restore_path() -> None:
    """Remove this directory from the path, and import the module that this one has hidden."""
    directory, _, original = os.environ.pop("PYTHONPATH").partition(os.pathsep)
    if original:
        os.environ["PYTHONPATH"] = original
    sys.path.remove(directory)
    del sys.modules[__name__]
    __import__(__name__)  # if there is none, Python ignores the ImportError


if __name__ == "sitecustomize":
    atexit.register(_release)
    # After a fork, one process may exit while the other starts the node.
    os.register_at_fork(before=_cancel)
    _restore_path()
