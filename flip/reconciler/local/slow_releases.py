"""Remembers the releases that took longer than the lease of their exclusive system allows.

An owner that is cut off starts its release a margin before its lease expires. Without a fence,
units that need longer are killed, and hooks overlap with the next owner. A later, quicker release
does not show that the slow one cannot recur, so the state database keeps each system's longest
until an operator runs ``flip retry``. It is an alarm whenever the active margin does not cover it.
"""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterator

from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.journal.journal import Journal
from flip.cluster.leases.lease import LeaseTerms
from flip.cluster.wire.claims import Phase
from flip.config import Config, System
from flip.config.resources import system_origins
from flip.config.sections.exclusive import hook_timeout_advice
from flip.reconciler.local.holding import Holding

HEADROOM = 4 / 3  # the lease watchdog may send SIGTERM after three quarters of `hook_timeout`
LONGEST_ADVISED = 3600.0  # seconds of a release beyond which a longer lease is no remedy


def note_release(journal: Journal, system: System, holding: Holding, seconds: float) -> None:
    """Record a release that has ended after `seconds`, if it is the system's slowest so far.

    A precautionary cleanup does not count, and neither does a release with former settings.
    """
    if holding.phase is not Phase.RELEASING or not holding.evidence.recorded or holding.outdated:
        return
    is_slowest = seconds > journal.slow_releases.get(system.name, 0.0)
    if is_slowest and _exceeds_margin(system, seconds):
        journal.remember_slow_releases({**journal.slow_releases, system.name: seconds})


def forget(journal: Journal, system: str | None) -> None:
    """Forget the slow release of a system, or those of all systems for None."""
    recorded = journal.slow_releases.items()
    kept = {name: seconds for name, seconds in recorded if system not in (None, name)}
    journal.remember_slow_releases(kept)


def follow_change(journal: Journal, before: Config, after: Config) -> None:
    """Pass each record on to the systems that have its resources after a change."""
    recorded = journal.slow_releases
    if not recorded:
        return
    inherited = {}
    for name, origins in system_origins(before.systems, after.systems).items():
        durations = [recorded[origin] for origin in (name, *origins) if origin in recorded]
        if durations:
            inherited[name] = max(durations)
    journal.remember_slow_releases(inherited)


def alarms(journal: Journal, config: Config) -> Iterator[Alarm]:
    """Yield an alarm for each of this node's systems whose margin is known to be too short."""
    for name, seconds in journal.slow_releases.items():
        if name not in config.me.systems:
            continue
        system = config.systems[name]
        if _exceeds_margin(system, seconds):
            consequence = "leave two owners"
            if system.units:
                consequence = "get its units killed, or leave two owners if that does not end them"
            message = (
                f"{name}: a release on this node took {seconds:.1f} s, but the lease reserves only"
                f" {_reserved(system):g} s, so a network partition can {consequence}"
            )
            yield Alarm(AlarmCode.RELEASE_TOO_SLOW, message, name, _remedy(system, seconds))


def _exceeds_margin(system: System, seconds: float) -> bool:
    """Return whether a release of this length can outlast the lease.

    It cannot if a fence resets the host, or if there are only VIPs, which the kernel removes.
    """
    relies_on_margin = system.exclusive and system.runs_programs and system.fence is None
    return relies_on_margin and seconds > _reserved(system)


def _reserved(system: System) -> float:
    """Return the seconds that an owner without a lease has for an orderly release."""
    terms = LeaseTerms.of(system)
    return terms.stop_time if system.units else terms.margin


def _remedy(system: System, seconds: float) -> str:
    repair = f"Make the release faster and run 'flip retry {shlex.quote(system.name)}'"
    if seconds > LONGEST_ADVISED:
        return f"{repair}, or add a fence"
    return f"{repair}, or {hook_timeout_advice(system, math.ceil(seconds * HEADROOM))}"
