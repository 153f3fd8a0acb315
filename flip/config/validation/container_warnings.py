"""Warnings about settings that do not work, or are unsafe, in flip's container image."""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.container import NO_SYSTEMD, USE_PACKAGE, in_container, lacks_volume
from flip.config.locations import ValidationIssue
from flip.config.values import Config, System


def faults(config: Config) -> Iterator[ValidationIssue]:
    """Warn of state without a volume, and of this node's systems that need a host."""
    if not in_container():
        return
    if lacks_volume(config.state_dir):
        message = (
            f"{config.state_dir} is not on a volume, so a new container would forget committed"
            f" changes, drains and lease votes; mount a volume at {config.state_dir.parent}"
        )
        yield ValidationIssue(("state_dir",), message)
    for name in config.me.systems:
        for setting, hazard in _hazards(config.systems[name]):
            yield ValidationIssue(("cluster", "system", name, setting), f"{hazard}; {USE_PACKAGE}")


def _hazards(system: System) -> Iterator[tuple[str, str]]:
    """Yield each setting of a system that needs a host, with the reason."""
    if system.units:
        yield "units", f"{NO_SYSTEMD}, so this node can neither start nor stop these units"
    elif system.exclusive and system.runs_programs:
        hazard = (
            "a killed container takes the lease watchdog along, so the down hook would not run, and"
            " the resource could be active on two hosts"
        )
        yield "exclusive", hazard
    if system.fence:
        hazard = (
            "without the watchdog device, this container is never an owner; with it, killing the"
            " container also kills the lease watchdog, which resets the host"
        )
        yield "fence", hazard
