"""Decides which systems can have a penalty that no setting asks for.

A node's record has limited room for penalties. Validation reserves it for the configured ones. The
rest goes to silent services, and then to failures of `on_acquire`, in the order of the names.
"""

from __future__ import annotations

from collections.abc import Mapping

from flip.config import System
from flip.config.address_hooks import names_address_hook
from flip.config.sections.checks import PENALTY_ROOM, penalty_size


def ranked_systems(systems: Mapping[str, System]) -> set[str]:
    """Return the systems whose penalties fit into the gossiped record."""
    ranked = {name for name in systems if any(check.can_demote for check in systems[name].checks)}
    room = PENALTY_ROOM - sum(map(penalty_size, ranked))
    others = sorted(systems.keys() - ranked)
    silent = [
        name for name in others if any(check.awaits_reaction for check in systems[name].checks)
    ]
    hooked = [name for name in others if follows_on_acquire(systems[name])]
    for name in dict.fromkeys([*silent, *hooked]):
        room -= penalty_size(name)
        if room >= 0:
            ranked.add(name)
    return ranked


def follows_on_acquire(system: System) -> bool:
    """Return whether a failing `on_acquire` moves a system's resources.

    It moves only ordinary VIPs. Clients may not need the hook, so it must not restart a service.
    """
    is_plain_vip = not system.runs_programs or names_address_hook(system)
    is_ordinary = not (system.exclusive or system.role_check or system.type == "replicate")
    return system.on_acquire is not None and is_plain_vip and is_ordinary
