"""Serves the requests on standard input, and ends with it, and thus with the daemon.

Each request has a thread, so that a slow read delays no failover.
"""

from __future__ import annotations

import json
import os
import signal
import sys
import threading
from contextlib import suppress

from flip.cloud.worker.messages import Access, CloudRequest, line_of
from flip.cloud.worker.program import kill_programs
from flip.cloud.worker.server import CloudServer


def main() -> None:
    """Serve until the daemon closes the pipe."""
    # A terminal signals the whole group, but the daemon may need this process while it stops.
    for number in (signal.SIGINT, signal.SIGHUP):
        signal.signal(number, lambda *_: None)
    server = CloudServer(Access(**json.loads(sys.stdin.readline())))
    writing = threading.Lock()
    output = open(os.dup(1), "wb")  # noqa: SIM115 - it stays open until the exit
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # an SDK may print

    def serve(request: CloudRequest) -> None:
        reply = server.answer(request)
        with writing, suppress(OSError):
            output.write(line_of(reply))
            output.flush()

    for line in sys.stdin:
        request = CloudRequest(**json.loads(line))
        if request.verb == "cancel":
            server.withdrawn.add(request.id)
        else:
            threading.Thread(target=serve, args=(request,), daemon=True).start()
    kill_programs(os.getpid())
    os._exit(0)


if __name__ == "__main__":
    main()
