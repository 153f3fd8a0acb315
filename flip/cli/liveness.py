"""``python -m flip.cli.liveness``: the health check of the container image.

It asks only whether the daemon answers. ``flip health`` judges the cluster, so with that, a runtime
would restart the node that has survived its peer.
"""

from __future__ import annotations

import os
import sys

from flip.control import client
from flip.control.socket_discovery import directories, discover
from flip.errors import FlipError

TIMEOUT = 10  # seconds; less than the timeout in the Dockerfile
UNHEALTHY = 1  # exit status; Docker reserves 2


def main() -> int:
    """Print whether the daemon answers, and return the exit status."""
    user = os.geteuid()
    sockets = discover(directories(os.environ, user), user)
    found = [*sockets.answering, *sockets.silent]
    if not found:
        print("The daemon has no control socket. Check the container's log.")
        return UNHEALTHY
    try:
        client.request(found[0], "status", timeout=TIMEOUT)
    except FlipError as error:
        print(error)
        return UNHEALTHY
    print("The daemon answers.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
