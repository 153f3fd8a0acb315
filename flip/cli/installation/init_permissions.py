"""Gives flip's service the permissions that a new node needs, for ``flip init`` and ``import``."""

from __future__ import annotations

import os
import sys
from functools import partial

from flip.base.container import in_container
from flip.cli.installation import guard_choice, private_files
from flip.config import Config, paths
from flip.errors import UnusableOption
lazy from flip.cli.installation import allow, check
lazy from flip.cli.installation.allow import SCRIPT_USERS
lazy from flip.hooks.units import BOOTED
lazy from flip.process.programs.hooks import script_users
lazy from flip.units.mount_guard import guard_files


def _has_script_users(config: Config) -> bool:
    return any(script_users(config.systems[name], config.id) for name in config.me.systems)


def check_script_users(config: Config, has_flag: bool) -> None:
    """Require the flag that shows, in the command line, what an invitation would grant."""
    if _has_script_users(config) and not has_flag:
        raise UnusableOption(
            "this configuration runs scripts as other users; add --script-users to accept that."
            f" The service may then {SCRIPT_USERS}"
        )


def _is_service(config: Config) -> bool:
    """Return whether root is writing the file of an installed flip.service."""
    is_service_file = config.path.absolute() == paths.SYSTEM_FILE
    # `BOOTED` exists while systemd runs, and `service_group` is None unless this user is root.
    return is_service_file and os.path.isdir(BOOTED) and private_files.service_group() is not None


def allow_service(config: Config) -> None:
    """Give the system service the permissions that a new node needs, or print how to.

    :raises NotAllowed: some permissions are not in effect.
    """
    if in_container():
        return  # it has no service, and the configuration's warnings say so
    if _has_script_users(config):
        allow_script_users(config)
    _allow_units(config)


def allow_script_users(config: Config) -> None:
    """Let the system service run programs as their `user`, or print how to.

    :raises NotAllowed: the permission cannot be installed.
    """
    say = partial(print, file=sys.stderr)
    if _is_service(config):
        say("\nPermissions of flip.service:")
        allow.allow_script_users(say)
    else:
        say("\nOnce flip.service is installed, run as root: flip allow --script-users")


def _allow_units(config: Config) -> None:
    """Let the system service control the node's units, or print how to.

    :raises NotAllowed: some permissions are not in effect.
    """
    systems = [config.systems[name] for name in config.me.systems]
    units = [unit for system in systems for unit in system.units]
    if not units:
        return
    say = partial(print, file=sys.stderr)
    if len(config.servers) == 2:
        say("\nwarning: both of two nodes can run the units in a partition, or if flip dies or")
        say('stalls; shared storage needs a third node, such as an arbiter, and "exclusive": true.')
    if _is_service(config):
        say("\nPermissions of flip.service:")
        fenced = any(system.fence for system in systems)
        watchdog_device = allow.device_of(str(config.path)) if fenced else None
        guard = guard_choice.GuardRequest(guard_files.choice(), systems)
        allow.allow(units, watchdog_device, say, keep=True, guard=guard)
        for warning in check.unit_warnings(config):
            say(f"warning: {warning.problem}")
    else:
        say(f"\nOnce flip.service is installed, run as root: flip allow -c {config.path}")
