"""Runs `flip health` for the control socket in its argument, until standard input closes.

Each output line has the time of the answer (CLOCK_MONOTONIC), the exit status and the message. The
command runs inside this process, because starting Python so often would load the host.
"""

from __future__ import annotations

import io
import select
import sys
import time
from contextlib import redirect_stdout

import flip.cli

INTERVAL = 1.0  # seconds


def main() -> None:
    """Print one line per interval."""
    while not select.select([sys.stdin], [], [], INTERVAL)[0]:
        with redirect_stdout(io.StringIO()) as output:
            status = flip.cli.main(["health", "--socket", sys.argv[1]])
        message, _, _ = output.getvalue().partition("|")
        sys.stdout.write(f"{time.monotonic()} {status} {message.strip()}\n")  # in one write
        sys.stdout.flush()


if __name__ == "__main__":
    main()
