"""Declaration, validation and parsing of `keepalived_notify`."""

from __future__ import annotations

from collections.abc import Iterator

from flip.config.declarations import (
    HOOK,
    ID,
    REQUIRED,
    SCOPE,
    SCRIPT_USER,
    Setting,
    one_of,
    program,
    structure,
    whole,
)
from flip.config.locations import JsonPath, ValidationIssue, unknown_name
from flip.config.validation.partial import PartialDocument, Section
from flip.config.values import NotifyScripts, Program, System

SETTING = "keepalived_notify"
PROGRAMS = ("notify_master", "notify_backup", "notify_fault", "notify_stop", "notify")
DEFAULT_PRIORITY = 100

ENTRY = (
    Setting(
        "name",
        {"type": "string", "pattern": r"^[^\u0000]+$", "description": "a non-empty string"},
        REQUIRED,
        "The name of the instance or sync group, which `notify` receives as an argument.",
    ),
    Setting(
        "type",
        one_of("instance", "group"),
        "instance",
        "Whether `notify` receives `INSTANCE` or `GROUP`.",
    ),
    Setting(
        "priority",
        {
            "type": "object",
            "propertyNames": ID,
            "additionalProperties": whole(0, 255),
            "description": "an object with a priority for each server ID",
        },
        None,
        "The priority that `notify` receives as an argument, by server ID. It does not affect"
        " placement.",
        f"`{DEFAULT_PRIORITY}`; `0` for a group",
    ),
    Setting(
        "servers",
        SCOPE,
        None,
        "The servers that run these programs.",
        "all servers of the system",
    ),
    *(
        Setting(name, HOOK, None, f"Runs when the node {when}.", "none")
        for name, when in (
            ("notify_master", "has acquired the system"),
            ("notify_backup", "becomes a healthy standby"),
            ("notify_fault", "is unhealthy and holds nothing"),
            ("notify_stop", "stops"),
        )
    ),
    Setting(
        "notify",
        HOOK,
        None,
        "Runs in all four cases. The type, name, state and priority are appended to its arguments.",
        "none",
    ),
    SCRIPT_USER,
)
ENTRIES = {
    "type": "array",
    "items": structure('an object with "name" and programs', ENTRY),
    "description": "a list with an object for each instance and sync group",
}


def scripts(system: Section) -> tuple[NotifyScripts, ...]:
    """Return the entries of a validated system."""
    return tuple(
        NotifyScripts(
            name=entry["name"],
            group=entry.get("type") == "group",
            priority={id: int(value) for id, value in entry.get("priority", {}).items()},
            servers=tuple(entry.get("servers", ())),
            programs={name: script for name in PROGRAMS if (script := program(entry, name))},
            user=entry.get("user"),
        )
        for entry in system.get(SETTING, ())
    )


def hook_key(entry: int, setting: str) -> str:
    """Return the key of an entry's program among its system's resolved hooks."""
    return f"{SETTING}[{entry}].{setting}"


def programs_of(system: System, server: str) -> Iterator[tuple[str, JsonPath, Program]]:
    """Yield the key, the path within the system and the value of each program of a server."""
    for at, entry in enumerate(system.keepalived_notify):
        if not entry.servers or server in entry.servers:
            for setting, script in entry.programs.items():
                yield hook_key(at, setting), (SETTING, at, setting), script


def faults(parts: PartialDocument) -> Iterator[ValidationIssue]:
    """Yield an error for each entry that has no program or names an unknown server."""
    # The first four steps of a path are "cluster", "system", its name and one of its settings.
    invalid = {path[:4] for path in parts.lost}
    for name, system in parts.systems.items():
        path = ("cluster", "system", name, SETTING)
        if path in invalid:
            continue
        for at, entry in enumerate(system.get(SETTING, ())):
            if entry.keys().isdisjoint(PROGRAMS):
                message = f"expected at least one of {', '.join(PROGRAMS)}"
                yield ValidationIssue((*path, at), message)
            for setting in ("priority", "servers"):
                for id in entry.get(setting, ()):
                    if parts.servers and id not in parts.servers:
                        yield unknown_name((*path, at, setting), "server", id, parts.servers)
