"""The settings under which a system releases its resources before it is removed or recreated."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from flip.config import Config, System
from flip.config.resources import resource_of, slots
from flip.reconciler.local.acquisitions import is_recreated
from flip.reconciler.local.replacements import Hooks
from flip.reconciler.per_system.system import SystemReconciler


def outlives(reconciler: SystemReconciler, config: Config) -> bool:
    """Return whether a system's reconciler can continue under a new configuration."""
    before = reconciler.system
    is_listed = config.id in config.servers_of(before.name)
    return is_listed and not is_recreated(before, config.systems[before.name])


def interim(config: Config, hooks: Hooks, left: Sequence[SystemReconciler]) -> tuple[Config, Hooks]:
    """Return the new configuration and hooks, plus the outgoing systems without data points.

    Most changes affect individual data points and are handled by `ResourceTable.switch`. A system
    that is removed from this node, or whose exclusivity or guarded provider changes, continues
    without data points until all its resources are released. Only then is it removed or recreated.

    :param left: the reconcilers of the systems that must be emptied.
    """
    if not left:
        return config, hooks
    emptied = {reconciler.system.name: _emptied(reconciler, config) for reconciler in left}
    me = replace(config.me, systems=tuple(sorted({*config.me.systems, *emptied})))
    interim_config = replace(
        config,
        servers={**config.servers, me.id: me},
        systems=dict(sorted({**config.systems, **emptied}.items())),
    )
    outgoing_hooks = {reconciler.system.name: reconciler.hooks for reconciler in left}
    return interim_config, {**hooks, **outgoing_hooks}


def _emptied(reconciler: SystemReconciler, config: Config) -> System:
    """Return the settings of an outgoing system."""
    system = replace(reconciler.system, data=(), special={})
    if system.fence is None:
        return system
    # With a watchdog device, a release needs renewals until it ends, from the new voters (E13).
    configured = config.systems.get(system.name)
    if configured is not None and configured.voters:
        system = replace(system, voters=configured.voters)
    # The lease does not limit that release, so the operator can still give it more time.
    timeouts = [successor.hook_timeout for successor in _successors(reconciler, config)]
    return replace(system, hook_timeout=max([system.hook_timeout, *timeouts]))


def _successors(reconciler: SystemReconciler, config: Config) -> Iterator[System]:
    """Yield the configured systems that have the name or a resource of an outgoing one."""
    resources = {slot.resource for slot in slots(reconciler.system)}
    for holding in reconciler.holdings.values():
        if holding.outdated is not None:  # an earlier change has emptied the system already
            resources.update(map(resource_of, holding.outdated.members))
    for name, system in config.systems.items():
        has_resource = any(slot.resource in resources for slot in slots(system))
        if has_resource or name == reconciler.system.name:
            yield system
