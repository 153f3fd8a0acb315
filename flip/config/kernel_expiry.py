"""Bounds how long an address can outlive its valid lifetime. Times are in seconds.

Linux removes expired addresses in a scan. Each scan schedules the next one for the earliest expiry,
and the kernel's timer wheel rounds that up, more coarsely for a longer delay.
docs/internals/leases.md has the derivation.
"""

from __future__ import annotations

import math

TICK_RATES = (100, 250, 300, 1000)  # the choices of CONFIG_HZ
ROUNDING = 0.25  # maximum by which a scan is postponed to a whole second, ADDRCONF_TIMER_FUZZ
PAUSE = 1.0  # minimum between scheduled scans, ADDRCONF_TIMER_FUZZ_MAX
PERIOD = 120.0  # maximum between scheduled scans, before rounding, ADDR_CHECK_FREQUENCY
LATENCY = 0.12  # 0.1 for flip's request to reach the kernel, and the rest for its work queue
SLOTS = 63  # a level of the timer wheel takes delays of fewer than this many of its steps
COARSER = 8  # ratio between the steps of two adjacent levels


def granularity(delay: float, hz: int) -> float:
    """Return the step to which the timer wheel rounds up a timer that is due in `delay`.

    At 100 Hz, that is 0.01 s for a delay below 0.63 s, then 0.08 s below 5.04 s, and so on.
    """
    step = 1  # in ticks
    while delay * hz >= SLOTS * step:
        step *= COARSER
    return step / hz


def scan_delay(lifetime: float) -> float:
    """Return how long after the end of a lifetime the scan can be due, at any tick rate.

    The result is the worse of two cases, depending on when the previous scan ran:

    - Just before the end. The next one must wait for `PAUSE`, and the timer wheel rounds that up.
    - As early as the start of the lifetime. The next one is due at the end, plus `ROUNDING`. Its
      timer is long, so the wheel rounds it up by a coarser step.
    """
    # Lifetimes are whole seconds, and rounding can lengthen `PERIOD` by up to one.
    # This length only selects the step; `lateness` adds `LATENCY` to the result.
    longest_timer = min(math.floor(lifetime), PERIOD + 1) + ROUNDING + LATENCY
    after_recent_scan = max(PAUSE + granularity(PAUSE, hz) for hz in TICK_RATES)
    after_early_scan = max(ROUNDING + granularity(longest_timer, hz) for hz in TICK_RATES)
    return max(after_recent_scan, after_early_scan)


def lateness(lifetime: float) -> float:
    """Return the seconds by which an address can outlive a lifetime of at most this length.

    The result is rounded up to a tenth of a second.
    """
    tenths = (scan_delay(lifetime) + LATENCY) * 10
    return math.ceil(round(tenths, 6)) / 10  # `round` keeps a float error from adding a tenth


LATENESS = lateness(1)  # the least, which holds for short lifetimes
