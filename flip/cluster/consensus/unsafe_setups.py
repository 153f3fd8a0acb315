"""Finds the unsafe set-ups of a configuration on a host, and those that a change introduces.

The functions may block, and raise `SystemdUnavailable` if the units cannot be examined.
"""

from __future__ import annotations

from collections.abc import Iterable

from flip.cluster.consensus.host import HostAccess
from flip.config import Config
from flip.config.resources import system_origins
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.config.validation.unsafe_rules import unaccepted


def unsafe_setups(
    host: HostAccess, config: Config, systems: Iterable[str] | None = None
) -> tuple[UnsafeSetup, ...]:
    """Return the set-ups of the file, and of this host's units.

    :param systems: those whose units are examined; by default, this node's.
    """
    names = config.me.systems if systems is None else systems
    with_units = [config.systems[name] for name in names if config.systems[name].units]
    of_units = host.unsafe_units(with_units) if with_units else ()
    in_effect = (setup for setup in of_units if not _is_unshared_disk(setup, config))
    return (*config.unsafe, *unaccepted(in_effect, config))


def _is_unshared_disk(setup: UnsafeSetup, config: Config) -> bool:
    return setup.kind is UnsafeKind.UNFENCED_DISK and len(config.servers_of(setup.system)) < 2


def introduced(
    host: HostAccess, before: Config, after: Config, setups: Iterable[UnsafeSetup]
) -> list[UnsafeSetup]:
    """Return those of the `setups` of `after` that `before` does not have.

    One is not new if its system is renamed. Nor is it if this node joins a system that has it,
    unless the cause is on this host.
    """
    setups = list(setups)
    if not setups:
        return []
    origins = system_origins(before.systems, after.systems)

    def former_names(setup: UnsafeSetup) -> set[str]:
        names = {setup.system, *origins.get(setup.system, ())}
        is_about_served_system = setup.kind.is_per_host and setup.system
        return names.intersection(before.me.systems) if is_about_served_system else names

    examined = {name for setup in setups for name in former_names(setup) if name in before.systems}
    existing = {
        (setup.kind, setup.system, setup.subject)
        for setup in unsafe_setups(host, before, sorted(examined))
    }
    return [
        setup
        for setup in setups
        if existing.isdisjoint((setup.kind, name, setup.subject) for name in former_names(setup))
    ]
