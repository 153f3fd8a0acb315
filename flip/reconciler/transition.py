"""From one configuration to the next: what has to be let go of before the new one holds.

Most of a change concerns single data points, and `ResourceTable.switch` sees to it. A system that this
server has no more, or whose right to serve comes from elsewhere from now on, goes on as one
without any data until nothing of it is left. Only then it ends, or begins anew.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from flip.config import Config, System
from flip.programs.call import Hook
from flip.reconciler.system import SystemReconciler

Hooks = Mapping[str, Mapping[str, Hook]]  # per system, by event


def outlives(reconciler: SystemReconciler, config: Config) -> bool:
    """Whether a keeper can go on under another configuration."""
    before, name = reconciler.system, reconciler.system.name
    if name not in config.me.systems:
        return False
    after = config.systems[name]
    # The guard of an exclusive system has the orders to let go of what was begun.
    return _guarded(before) == _guarded(after)


def interim(config: Config, hooks: Hooks, left: Sequence[SystemReconciler]) -> tuple[Config, Hooks]:
    """What this node goes by now: the configuration, with what is left of earlier ones.

    :param left: the keepers of systems that have to be emptied.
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


def _guarded(system: System) -> tuple[bool, str | None]:
    return system.exclusive, system.provider if system.exclusive else None
