"""The setting `cloud` of a system, and the systems that cannot have it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial

from flip.config.declarations import (
    HOOK,
    TYPES,
    Setting,
    milliseconds,
    one_of,
    program,
    structure,
    value_of,
)
from flip.config.locations import JsonPath, ValidationIssue, place
from flip.config.sections import per_server
from flip.config.sections.points import members_of, written_points
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import Cloud, Config

APIS = ("aws", "hetzner", "openstack")
MOST_VIPS = 100  # of all systems together; a record can name each

CLOUD = (
    Setting(
        "api",
        one_of(*APIS),
        None,
        "The cloud whose SDK flip uses.",
        "**required** without `run`",
    ),
    Setting(
        "run",
        HOOK,
        None,
        "For any other cloud, the [program](../reference/cloud.md#other-clouds) that reads and"
        " assigns the addresses.",
        "**required** without `api`",
    ),
    Setting(
        "interval",
        milliseconds(500, 3_600_000),
        35000,
        "How often each node asks the cloud where the VIPs are.",
    ),
    Setting(
        "timeout",
        milliseconds(1000, 3_600_000),
        15000,
        "How long a call of the API or of the program may take.",
    ),
)
_FORMS = f'one of {", ".join(APIS)}, or an object with "api" or "run"'
SCHEMA = {
    "anyOf": [{"type": "string", "enum": [*APIS], "description": _FORMS}, structure(_FORMS, CLOUD)],
    "description": _FORMS,
}
# The settings of VIPs that do not work in a cloud, with the reason.
_CONFLICTS = {
    "connection_draining": "a cloud's network drops the old owner's replies",
    "virtual_mac": "a cloud's network drops frames from other MAC addresses",
    "shared_lease": "the old owner keeps a VIP with a lifetime of its own",
}


def cloud(system: Section) -> Cloud | None:
    """Return the setting of a validated system, if it has one."""
    written = system.get("cloud")
    if written is None:
        return None
    section = {"api": written} if isinstance(written, str) else written
    value = partial(value_of, CLOUD, section)
    return Cloud(
        api=section.get("api"),
        run=program(section, "run"),
        interval=value("interval") / 1000,
        timeout=value("timeout") / 1000,
    )


def uses_cloud(config: Config) -> bool:
    """Return whether a system of this node has the setting `cloud`."""
    return any(config.systems[name].cloud for name in config.me.systems)


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield the errors of the systems that have the setting."""
    count = 0
    for name, system in parts.systems.items():
        path: JsonPath = ("cluster", "system", name)
        if "cloud" not in system or any(lost[: len(path)] == path for lost in parts.lost):
            continue
        reasons = [*_system_faults(system), *_config_faults(parts, name)]
        count += sum(len(members_of(point)) for _, point in written_points(system))
        if count > MOST_VIPS:
            reasons.append(f"a cluster can have at most {MOST_VIPS} VIPs with this setting")
        for reason in dict.fromkeys(reasons):
            yield ValidationIssue((*path, "cloud"), reason)


def _system_faults(system: Section) -> Iterator[str]:
    written = system["cloud"]
    if isinstance(written, Mapping) and ("api" in written) == ("run" in written):
        yield 'expected either "api" or "run"'
    if "provider" not in system:
        yield 'needs "provider": "address", because only VIPs are routed'
    if TYPES[system["type"]] != "failover":
        yield 'needs "type": "failover"; to spread the VIPs, use several systems with "order"'
    for _, point in written_points(system):
        if isinstance(point, Mapping) and {"interface", "virtual_mac"} & {*point.get("config", ())}:
            yield 'not allowed with a data point that has its own "interface" or "virtual_mac"'


def _config_faults(parts: PartialDocument, name: str) -> Iterator[str]:
    for config, places, _ in per_server.variants(parts, name):
        for setting, reason in _CONFLICTS.items():
            if config.get(setting):
                yield f"not allowed with {place(places[setting])}, because {reason}"
        if config.get("on_conflict") == "wait":
            where = place(places["on_conflict"])
            yield f"not allowed with {where}, because a cloud's network answers for any address"
