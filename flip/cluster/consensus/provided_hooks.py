"""Decides for which systems the address provider acts in place of `ip_up` and `ip_down` here.

`flip.config.address_hooks` has the conditions on the file. On a host where the provider would serve
less than the hooks, or where those names mean other programs, a system keeps its hooks.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import cache

from flip.config import Config, System
from flip.config.address_hooks import (
    DOWN,
    UP,
    hook_configs,
    names_address_hook,
    obstacle,
    with_provider,
)
from flip.errors import HookNotFound
from flip.process.programs.hooks import find_hook, is_own
lazy from flip.kernel import capabilities


def with_provided_hooks(config: Config, path: str) -> Config:
    """Return a configuration as a node with this process's rights runs it; may block.

    :param path: the value of PATH.
    """
    reasons = reasons_to_keep_hooks(config, path)
    return with_provider(config, [name for name, reason in reasons.items() if reason is None])


def reasons_to_keep_hooks(config: Config, path: str) -> dict[str, str | None]:
    """Return why each system with `ip_up` keeps its hooks, or None if the provider acts for it."""
    systems = [system for system in config.systems.values() if names_address_hook(system)]
    if not systems:
        return {}
    other_program = next(_other_programs(config, path), None)
    return {
        system.name: obstacle(config, system)
        or other_program
        or next(_alternative_names(config, system), None)
        or missing_rights()
        for system in systems
    }


def _other_programs(config: Config, path: str) -> Iterator[str]:
    """Yield a reason for each of the two names that does not mean the built-in hook."""
    for name in (UP, DOWN):
        try:
            hook = find_hook(name, base=config.path.parent, hook_dir=config.hook_dir, path=path)
        except HookNotFound:
            yield f"{name} cannot be run"
        else:
            if not is_own(hook):
                yield f"{name} is {hook.argv[-1]}, not the built-in hook"


def _alternative_names(config: Config, system: System) -> Iterator[str]:
    """Yield a reason for each interface that is named by an altname, which only the hooks take."""
    for name in sorted({hook_config["interface"] for hook_config in hook_configs(config, system)}):
        with suppress(OSError):  # this host has no such interface
            real_name = socket.if_indextoname(socket.if_nametoindex(name))
            if real_name != name:
                yield f"{name} is only an alternative name of {real_name}"


@cache
def missing_rights() -> str | None:
    """Return what this process lacks for the provider; `ip_up` needs only CAP_NET_ADMIN."""
    if sys.platform != "linux":
        return "the address provider requires Linux"
    if lacking := capabilities.missing():
        return f"the process lacks {' and '.join(lacking)}"
    try:
        socket.socket(socket.AF_PACKET, socket.SOCK_RAW).close()
    except OSError as error:  # a sandbox may forbid the address family
        return f"the process cannot open a packet socket ({error.strerror})"
    return None
