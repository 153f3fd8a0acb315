"""Warnings about settings that other settings leave without effect.

Most such combinations are errors; see `flip.config.sections`. These are the ones that a release has
accepted, so a node must still start with them.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.config.declarations import ONE_OWNER
from flip.config.locations import ValidationIssue, shown
from flip.config.validation.parameter_warnings import has_own_programs
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Config, Server, System


def ineffective(config: Config, parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield a warning for each setting that the rest of the file leaves without effect."""
    if config.joining:
        return  # the systems are not known yet
    if config.watchdog_device and not any(system.fence for system in config.systems.values()):
        message = (
            'has no effect, so flip never resets this host; set "fence": "watchdog" in an exclusive'
            " system, or remove it"
        )
        yield ValidationIssue(("watchdog_device",), message)
    for name, system in config.systems.items():
        for setting, message in _of_system(config, system, parts.systems[name]):
            yield ValidationIssue(("cluster", "system", name, setting), message)
        yield from _of_notify_scripts(config, system)
    for id, server in config.servers.items():
        for setting, message in _of_server(config, server):
            yield ValidationIssue(("servers", id, setting), message)


def _of_system(config: Config, system: System, written: Section) -> Iterator[tuple[str, str]]:
    """Yield the name of each ineffective setting of a system, with its warning."""
    never_loses_quorum = config.quorum == 1 and config.witness is None
    if system.on_isolation == "release" and never_loses_quorum and len(config.servers) > 1:
        message = (
            "has no effect, because a node never loses a quorum of 1; remove"
            ' "quorum", and give a pair an arbiter or a witness'
        )
        yield "on_isolation", message
    if system.exclusive and not (system.remove_on_start or system.units):
        message = "has no effect in an exclusive system, which always cleans up; remove it"
        yield "remove_on_start", message
    # The provider watches the links of its VIPs without any check.
    detects_failures = system.provider or any(not check.penalty for check in system.checks)
    if system.all_unfit != "stay" and not detects_failures:
        message = (
            "has no effect when the service fails, because no check makes a node unhealthy; add a"
            ' "check" without "penalty", or remove it'
        )
        yield "all_unfit", message
    if system.vip_first and not (system.provider and system.runs_programs):
        missing = '"units", or "alive" and "down"' if system.provider else '"provider": "address"'
        yield (
            "vip_first",
            f"has no effect without both VIPs and a service; add {missing}, or remove it",
        )
    has_only_units = system.units and not has_own_programs(system)
    if "hook_timeout" in written and has_only_units and not system.exclusive:
        message = (
            "has no effect on the time limits of units; set TimeoutStartSec= and TimeoutStopSec= in"
            " the units instead"
        )
        yield "hook_timeout", message


def _of_notify_scripts(config: Config, system: System) -> Iterator[ValidationIssue]:
    for at, entry in enumerate(system.keepalived_notify):
        path = ("cluster", "system", system.name, "keepalived_notify", at, "servers")
        for id in entry.servers:
            if id not in config.servers_of(system.name):
                message = (
                    f"has no effect on {shown(id)}, which does not list the system; add the system"
                    " to that server, or remove the server here"
                )
                yield ValidationIssue(path, message)


def _of_server(config: Config, server: Server) -> Iterator[tuple[str, str]]:
    """Yield the name of each ineffective setting of a server, with its warning."""
    types = {config.systems[name].type for name in server.systems}
    if server.weight != 1 and "shard" not in types:
        message = (
            "has no effect, because this server lists no shard system, and every node has one vote;"
            ' remove it, or rank the owners with "priority"'
        )
        yield "weight", message
    if server.priority is not None and types.isdisjoint(ONE_OWNER):
        message = (
            "has no effect, because this server lists no failover or shard system; list one in"
            ' "systems", or remove it'
        )
        yield "priority", message
    if server.config and not server.systems:
        yield "config", 'has no effect on an arbiter; list a system in "systems", or remove it'
