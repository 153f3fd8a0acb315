"""``python -m flip.cli.demo.supervised``: a twistd process that exits with its parent.

Standard input is a pipe whose other end the parent keeps open. The kernel closes that end however
the parent exits, including by SIGKILL, so no node outlives the demo on any Unix.
"""

from __future__ import annotations

import os
import signal
import threading

lazy from twisted.scripts import twistd


def run() -> None:
    """Run twistd with this process's arguments, in a new session.

    In the parent's session, Ctrl-C would also stop the nodes while the demo still queries them.
    """
    os.setsid()
    threading.Thread(target=_watch, args=(0,), name="parent-watch", daemon=True).start()
    twistd.run()


def _watch(pipe: int) -> None:
    while os.read(pipe, 1):
        pass
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    run()
