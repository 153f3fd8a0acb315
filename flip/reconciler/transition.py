"""Configuration transitions for systems that must be emptied before a change applies.

Most changes affect individual data points and are handled by `ResourceTable.switch`. A system that
is removed from this node, or whose exclusivity or guarded provider changes, continues without data
points until all its resources are released. Only then is it removed or recreated.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from flip.config import Config
from flip.programs.call import Hook
from flip.reconciler.acquisitions import is_recreated
from flip.reconciler.system import SystemReconciler

Hooks = Mapping[str, Mapping[str, Hook]]  # by system and event


def outlives(reconciler: SystemReconciler, config: Config) -> bool:
    """Return whether a system's reconciler can continue under a new configuration."""
    before, name = reconciler.system, reconciler.system.name
    return name in config.me.systems and not is_recreated(before, config.systems[name])


def interim(config: Config, hooks: Hooks, left: Sequence[SystemReconciler]) -> tuple[Config, Hooks]:
    """Return the new configuration and hooks, plus the outgoing systems without data points.

    :param left: the reconcilers of the systems that must be emptied.
    """
    if not left:
        return config, hooks
    emptied = {one.system.name: replace(one.system, data=(), special={}) for one in left}
    me = replace(config.me, systems=tuple(sorted({*config.me.systems, *emptied})))
    return (
        replace(
            config,
            servers={**config.servers, me.id: me},
            systems=dict(sorted({**config.systems, **emptied}.items())),
        ),
        {**hooks, **{one.system.name: one.hooks for one in left}},
    )
