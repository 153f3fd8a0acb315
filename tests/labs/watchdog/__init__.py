"""A stand-in for the Linux watchdog device, and a scenario for a real one in a virtual machine.

No test may open a watchdog device of the machine that runs the suite, which it could reset.
"""

import os

NO_WATCHDOG = {"FLIP_WATCHDOG_DEVICE": "/nonexistent/watchdog"}


def hide_real_devices():
    """Replace the default device for child processes, and forbid real ones in this process."""
    os.environ.update(NO_WATCHDOG)
    real_open = os.open

    def guarded_open(path, *args, **keywords):
        if os.fsdecode(path).startswith("/dev/watchdog"):
            raise AssertionError(f"a test must never open {path}")
        return real_open(path, *args, **keywords)

    for supported in (os.supports_dir_fd, os.supports_follow_symlinks):
        if real_open in supported:
            supported.add(guarded_open)
    os.open = guarded_open
