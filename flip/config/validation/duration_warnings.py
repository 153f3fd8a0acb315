"""Warnings about durations that were plainly typed in seconds instead of milliseconds.

The durations that are not examined here have a minimum that already refuses such values, except for
`ping_timeout`, which has a warning of its own.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.config.locations import JsonPath, ValidationIssue
from flip.config.sections.exclusive import hook_timeout_advice
from flip.config.values import Config, System

# By setting, the fewest milliseconds above 0 that are likely to be meant.
LEAST_PLAUSIBLE = {
    "gossip_interval": 50,
    "delay": 50,
    "hook_timeout": 100,
    "retry_after": 250,
    "after": 250,
    "check_interval": 100,
    "timeout": 100,
    "rise_after": 100,
    "fall_after": 50,
}
# Values such as 300 are suspect too, but only in a setting that usually lasts many seconds.
WHOLE_MINUTES = (*range(60, 1000, 60), 1800, 3600)


def in_seconds(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each duration that makes sense only as a number of seconds."""
    yield from _examine(("gossip_interval",), config.gossip_interval)
    for name, system in config.systems.items():
        path = ("cluster", "system", name)
        yield from _hook_timeout(system, (*path, "hook_timeout"))
        yield from _examine((*path, "delay"), system.delay)
        yield from _examine((*path, "retry_after"), system.retry_after, usually_long=True)
        yield from _examine((*path, "failback", "after"), system.failback, usually_long=True)
        if system.verify_check is None:
            yield from _examine((*path, "check_interval"), system.check_interval, usually_long=True)
        for check in system.probed:
            for setting in ("timeout", "rise_after", "fall_after"):
                yield from _examine((*system.place_of(check), setting), getattr(check, setting))


def _hook_timeout(system: System, path: JsonPath) -> Iterator[ValidationIssue]:
    shortens_failover = system.exclusive and system.has_timed_hooks and system.fence is None
    remedy = hook_timeout_advice(system, system.hook_timeout * 1000)
    return _examine(path, system.hook_timeout, usually_long=not shortens_failover, remedy=remedy)


def _examine(
    path: JsonPath, seconds: float, *, usually_long: bool = False, remedy: str = ""
) -> Iterator[ValidationIssue]:
    written = round(seconds * 1000, 6)
    is_tiny = 0 < written < LEAST_PLAUSIBLE[str(path[-1])]
    if is_tiny or (usually_long and written in WHOLE_MINUTES):
        remedy = remedy or f"write {written * 1000:.0f}"
        message = f"is only {written:g} ms, because durations are in milliseconds"
        yield ValidationIssue(path, f"{message}; for {written:g} s, {remedy}")
