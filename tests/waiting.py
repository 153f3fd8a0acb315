"""Waiting for a state of real processes, however busy the machine is."""

import time

LIMIT = 100.0  # seconds; only a failing test waits this long


def wait_until(condition, what):
    """Block until `condition()` is true; fail with the description `what` after `LIMIT`."""
    deadline = time.monotonic() + LIMIT
    while not condition():
        assert time.monotonic() < deadline, f"not within {LIMIT:.0f} s: {what}"
        time.sleep(0.01)
