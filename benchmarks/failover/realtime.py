"""Real-time priority for the instruments, so that load does not distort their timestamps."""

from __future__ import annotations

import ctypes
import gc
import os

PRIORITY = 50
MCL_CURRENT, MCL_FUTURE = 1, 2


def enter_realtime() -> None:
    """Give this process real-time priority, lock its memory and disable garbage collection.

    A step that is not permitted, as in a container, is skipped; the prober reports late ticks.
    """
    gc.disable()
    ctypes.CDLL(None).mlockall(MCL_CURRENT | MCL_FUTURE)
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(PRIORITY))
    except PermissionError:
        return
