"""Finds the unsafe set-ups of a configuration on a host, and those that a change introduces.

The functions may block, and most raise `SystemdUnavailable` if the units cannot be examined.
"""

from __future__ import annotations

from collections.abc import Iterable

from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.host import HostAccess
from flip.config import Config
from flip.config.resources import system_origins
from flip.config.unsafe import UnsafeKind, UnsafeSetup
from flip.config.validation.insecure_keys import is_weak
from flip.config.validation.unsafe_rules import unaccepted
from flip.errors import SystemdUnavailable


def unsafe_setups(
    host: HostAccess, config: Config, systems: Iterable[str] | None = None
) -> tuple[UnsafeSetup, ...]:
    """Return the set-ups of the file, and of this host's secrets and units.

    :param systems: those whose units are examined; by default, this node's.
    """
    names = config.me.systems if systems is None else systems
    with_units = [config.systems[name] for name in names if config.systems[name].units]
    of_units = host.unsafe_units(with_units) if with_units else ()
    in_effect = (setup for setup in of_units if not _is_unshared_disk(setup, config))
    return (*file_setups(host, config), *unaccepted(in_effect, config))


def file_setups(host: HostAccess, config: Config) -> tuple[UnsafeSetup, ...]:
    """Return the set-ups of the file and its secrets, which show without systemd."""
    of_secrets = (*host.unsafe_keys(config), *host.readable_secrets(config))
    return (*config.unsafe, *unaccepted(of_secrets, config))


def evident_setups(host: HostAccess, config: Config) -> tuple[UnsafeSetup, ...]:
    """Return all set-ups, or only those of the file if systemd does not answer."""
    try:
        return unsafe_setups(host, config)
    except SystemdUnavailable:  # the survey of the units reports it
        return file_setups(host, config)


def is_shared(system: str, config: Config) -> bool:
    """Return whether several servers can mount the disks of a system."""
    return len(config.servers_of(system)) > 1


def _is_unshared_disk(setup: UnsafeSetup, config: Config) -> bool:
    return setup.kind is UnsafeKind.UNFENCED_DISK and not is_shared(setup.system, config)


def exposed_secrets(state: AcceptorState, setups: Iterable[UnsafeSetup]) -> list[UnsafeSetup]:
    """Return the set-ups of the key and secrets that have become readable since the last start.

    `introduced` cannot find them, because a file has the same mode for both configurations.
    """
    was_private = {
        UnsafeKind.READABLE_KEY: state.had_private_key,
        UnsafeKind.READABLE_SECRET: state.had_private_secrets,
    }
    return [setup for setup in setups if was_private.get(setup.kind)]


def introduced(
    host: HostAccess, before: Config, after: Config, setups: Iterable[UnsafeSetup]
) -> list[UnsafeSetup]:
    """Return those of the `setups` of `after` that `before` does not have.

    One is not new if its system is renamed. Nor is it if this node joins a system that has it,
    unless the cause is on this host. An unfenced disk is new if it also loses `exclusive`,
    and a weak key unless `before` has the same key.
    """
    setups = list(setups)
    if not setups:
        return []
    origins = system_origins(before.systems, after.systems)

    def former_names(setup: UnsafeSetup) -> set[str]:
        names = {setup.system, *origins.get(setup.system, ())}
        if setup.kind is UnsafeKind.UNFENCED_DISK and not after.systems[setup.system].exclusive:
            names -= {name for name, system in before.systems.items() if system.exclusive}
        is_about_served_system = setup.kind.is_per_host and setup.system
        return names.intersection(before.me.systems) if is_about_served_system else names

    examined = {name for setup in setups for name in former_names(setup) if name in before.systems}
    existing = {
        (setup.kind, setup.system, setup.subject): setup
        for setup in unsafe_setups(host, before, sorted(examined))
    }

    def is_new(setup: UnsafeSetup) -> bool:
        identities = ((setup.kind, name, setup.subject) for name in former_names(setup))
        precursors = [existing[identity] for identity in identities if identity in existing]
        if not precursors:
            return True
        if setup.kind is UnsafeKind.WEAK_KEY:  # it has no members, which would disclose the keys
            return any(is_weak(key) for key in after.keys if key not in before.keys)
        former_members = {member for precursor in precursors for member in precursor.members}
        return not former_members.issuperset(setup.members)

    return [setup for setup in setups if is_new(setup)]
