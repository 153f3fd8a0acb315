"""Computed defaults and validation of the settings of exclusive systems.

docs/reference/lease-timing.md gives the default and minimum length of a lease.

`faults` runs on a `PartialDocument`, from which invalid values have been removed. It skips a rule
whose input is in `parts.lost`, so that one mistake is reported only once.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence

from flip.config.declarations import (
    EXCLUSIVE_HOOK_TIMEOUT,
    GUARD_DELAY,
    MAX_VOTERS,
    ONE_OWNER,
    TYPES,
)
from flip.config.locations import ValidationIssue, shown, unknown_name
from flip.config.sections.address_settings import (
    KERNEL_DELAY,
    SHORTEST_EXCLUSIVE_LEASE,
    WHOLE_SECOND,
)
from flip.config.sections.points import ids
from flip.config.sections.units import has_service
from flip.config.settings import ping_timeout
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import System

MAX_DATUM = 256  # bytes; a lease request for one data point must fit the smallest `max_packet`
# A fenced lease has three equal parts: renewal, and two for the release and the watchdog device.
FENCED_PARTS = 3
FENCED_LEASE = 12_000  # milliseconds; for a device timeout of 3 s
SHORTEST_FENCED_LEASE = 4000  # milliseconds; for a device timeout of 1 s
_HOOK_TIMEOUT = 10_000  # milliseconds; the usual default
OWN = ("lease", "voters", "fence")  # the settings that only exclusive systems have


def hook_timeout(system: Section) -> float:
    """Return a system's `hook_timeout` or its default, in milliseconds."""
    # An exclusive system has a short default, because its lease must outlast the hooks.
    short = system.get("exclusive") and "units" not in system and "fence" not in system
    return float(system.get("hook_timeout", EXCLUSIVE_HOOK_TIMEOUT if short else _HOOK_TIMEOUT))


def lease(top: Section, system: Section) -> float:
    """Return an exclusive system's `lease` or its default, in milliseconds."""
    default = 2 * ping_timeout(top) + 2 * hook_timeout(system)
    if "fence" in system:
        default = max(FENCED_LEASE, FENCED_PARTS * (2 * ping_timeout(top) + WHOLE_SECOND))
    return float(system.get("lease", max(default, shortest_lease(top, system))))


def shortest_lease(top: Section, system: Section) -> float:
    """Return the minimum lease in milliseconds: time for one probe, `alive` and `down`.

    A hook that starts at the last moment is killed at its deadline. `down` then needs its own
    timeout, and the guard may be late. Before that, the owner must tolerate unresponsive voters for
    as long as the failure detector tolerates an unresponsive peer.

    With a provider, the kernel enforces the lease. It counts whole seconds and may be late.
    With a fence, no hook has to finish in time.
    """
    ping = ping_timeout(top)
    hook = hook_timeout(system)
    if "fence" in system:
        return max(SHORTEST_FENCED_LEASE, FENCED_PARTS * (ping + WHOLE_SECOND))
    if "provider" not in system:
        return ping + hook + max(hook, GUARD_DELAY)
    margin = max(KERNEL_DELAY, hook + GUARD_DELAY if has_service(system) else 0)
    return max(SHORTEST_EXCLUSIVE_LEASE, ping + WHOLE_SECOND + margin)


def _shortest_lease_formula(top: Section, system: Section) -> str:
    """Spell out `shortest_lease` for a message. Keep the cases of the two functions the same."""
    ping = ping_timeout(top)
    hook = hook_timeout(system)
    if "fence" in system:
        return (
            f"with a fence, the larger of {SHORTEST_FENCED_LEASE} and"
            f" {FENCED_PARTS} x (ping_timeout {ping:g} + {WHOLE_SECOND})"
        )
    if "provider" not in system:
        return f"ping_timeout {ping:g} + hook_timeout {hook:g} + {max(hook, GUARD_DELAY):g}"
    if has_service(system) and hook + GUARD_DELAY > KERNEL_DELAY:
        margin = f"hook_timeout {hook:g} + {GUARD_DELAY}"
    else:
        margin = f"kernel delay {KERNEL_DELAY}"
    return (
        f"the larger of {SHORTEST_EXCLUSIVE_LEASE} and ping_timeout {ping:g}"
        f" + kernel rounding {WHOLE_SECOND} + {margin}"
    )


def hook_timeout_advice(system: System, needed: float) -> str:
    """Return the advice to raise `hook_timeout` to `needed` seconds, with the matching `lease`.

    That lease exceeds its minimum by at least as much as the present one, so the owner survives as
    long without its voters.
    """
    timeout = math.ceil(round(needed * 1000, 3))
    advice = f"raise hook_timeout to {timeout}"
    if not system.exclusive or system.fence is not None:
        return advice
    added = timeout - system.hook_timeout * 1000
    times_counted = 2 if system.provider is None else 1  # see `shortest_lease`
    new_lease = math.ceil(round(system.lease * 1000 + times_counted * added, 3))
    return f"{advice} and lease to {new_lease}"


def voters(servers: Sequence[str], system: Section) -> tuple[str, ...]:
    """Return the sorted IDs of an exclusive system's lease voters; by default, all servers."""
    return tuple(sorted(system.get("voters", servers)))


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors in the settings that concern exclusive systems."""
    exclusive = []
    for name, system in parts.systems.items():
        path = ("cluster", "system", name)
        if system.get("exclusive"):
            exclusive.append(name)
            yield from _system_faults(parts, path, system)
        elif (*path, "exclusive") not in parts.lost:
            for setting in OWN:
                if setting in system:
                    message = 'requires an exclusive system; set "exclusive": true or remove it'
                    yield ValidationIssue((*path, setting), message)
    yield from _quorum_faults(parts, exclusive)


def _system_faults(
    parts: PartialDocument, path: tuple[str, str, str], system: Section
) -> Iterator[ValidationIssue]:
    # The schema reports a missing or invalid type, so it passes here.
    if TYPES.get(system.get("type", ""), "shard") not in ONE_OWNER:
        message = "an exclusive system requires one owner per data point; expected shard, sharded"
        yield ValidationIssue(
            (*path, "type"), f"{message} or failover, not {shown(system['type'])}"
        )
    yield from _voter_faults(parts, path, system)
    yield from _lease_faults(parts, path, system)
    for at, id in ids(system):
        size = len(id.encode())
        if size > MAX_DATUM:
            message = f"is {size} bytes long; an exclusive system allows at most {MAX_DATUM}"
            yield ValidationIssue((*path, "data", at), f"{message}, so that it fits in a packet")


def _voter_faults(
    parts: PartialDocument, path: tuple[str, str, str], system: Section
) -> Iterator[ValidationIssue]:
    servers = parts.servers
    lost = (*path, "voters") in parts.lost
    if "voters" not in system and not lost and len(servers) > MAX_VOTERS:
        message = (
            f"required with {len(servers)} servers; list at most {MAX_VOTERS} of them as voters"
        )
        yield ValidationIssue((*path, "voters"), message)
    for at, id in enumerate(system.get("voters", ())):
        if servers and id not in servers:
            yield unknown_name((*path, "voters", at), "server", id, servers)


def _lease_faults(
    parts: PartialDocument, path: tuple[str, str, str], system: Section
) -> Iterator[ValidationIssue]:
    """Yield an error if a lease is too short."""
    timings = ((*path, "hook_timeout"), (*path, "lease"), (*path, "fence"), ("ping_timeout",))
    if any(timing in parts.lost for timing in timings):
        return
    least = shortest_lease(parts.top, system)
    given = lease(parts.top, system)
    if given < least:
        formula = _shortest_lease_formula(parts.top, system)
        yield ValidationIssue(
            (*path, "lease"), f"expected at least {least:g} ({formula}), not {given:g}"
        )


def _quorum_faults(parts: PartialDocument, exclusive: list[str]) -> Iterator[ValidationIssue]:
    quorum = parts.top.get("quorum")
    count = len(parts.servers)
    if exclusive and quorum is not None and count and 2 * quorum <= count:
        message = f"{quorum} of {count} is not a majority, which exclusive systems"
        least = count // 2 + 1
        yield ValidationIssue(
            ("quorum",), f"{message} ({', '.join(exclusive)}) require; expected at least {least}"
        )
