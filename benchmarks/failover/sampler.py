"""twistd under a sampling CPU profiler.

The first argument is the output file, and the others are twistd's. Each line has the time
(CLOCK_MONOTONIC), the CPU seconds since the previous line, and flip's stack, innermost first.
"""

from __future__ import annotations

import signal
import sys
import time
import traceback
from types import FrameType

from twisted.scripts.twistd import run

PERIOD = 0.001  # CPU seconds; Linux rounds this up to a tick


def main() -> None:
    """Run twistd."""
    used = time.process_time()

    def sample(number: int, frame: FrameType | None) -> None:
        nonlocal used
        spent = time.process_time() - used
        stack = [
            f"{one.f_globals.get('__name__')}:{one.f_code.co_name}"
            for one, _ in traceback.walk_stack(frame)
        ]
        own = " ".join(name for name in stack if name.startswith("flip."))
        file.write(f"{time.monotonic()} {spent} {own}\n".encode())
        used = time.process_time()

    with open(sys.argv.pop(1), "ab", buffering=0) as file:
        signal.signal(signal.SIGPROF, sample)
        signal.setitimer(signal.ITIMER_PROF, PERIOD, PERIOD)
        try:
            run()
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)


if __name__ == "__main__":
    main()
