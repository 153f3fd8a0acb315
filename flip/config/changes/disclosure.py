"""Formats the value of a setting for a description of a change, without possible secrets.

Descriptions reach logs, events and the HTTP API, so a value is hidden unless it is known to be
public. Numbers, booleans and fixed words are public if they are valid for a declared setting. Other
strings must be listed in `_PUBLIC`. Of a program only the name is public, and of a URL the host.

A path selects a data point by its ID, and an item of any other list by its index.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any

from flip.config.declarations import HOOK, REQUIRED, Setting, milliseconds, whole
from flip.config.locations import JsonPath, printable
from flip.config.redaction import redact_arguments, redact_command_line, redact_urls_in_json
from flip.config.sections.address_settings import ANNOUNCE, CONFIG
from flip.config.sections.checks import CHECK, VERIFY
from flip.config.sections.http import HTTP
from flip.config.sections.keepalived_notify import ENTRY
from flip.config.sections.route_syntax import unsupported
from flip.config.settings import SERVER, TOP, WITNESS
from flip.config.system_settings import POINT, SYSTEM
from flip.config.validation.conformance import conforms

HIDDEN = "(hidden)"
LONGEST = 200  # the most characters of a value or a name

# The settings whose strings are names, addresses, paths or URLs.
_PUBLIC = {
    "id", "key_file", "bind", "hook_dir", "state_dir", "control", "watchdog_device", "ping",
    "listen", "names", "certificate", "private_key", "clients", "ip", "systems", "system", "units",
    "data", "members", "prefer", "order", "voters", "failback", "name", "user", "tcp", "http",
    "link", "host", "server_name", "ca_file", "servers", "interface", "label", "virtual_mac",
    "unwatched_links",
}  # fmt: skip
_FAILBACK = (Setting("after", milliseconds(0), None, ""),)
# The settings in each kind of object, by its path; "*" stands for a name that the user chooses.
_SECTIONS: dict[str, Iterable[Setting]] = {
    "": TOP,
    "witness": WITNESS,
    "http": HTTP,
    "servers": (),
    "servers.*": SERVER,
    "servers.*.system_config": (),
    "cluster": (),
    "cluster.system": (),
    "cluster.system.*": SYSTEM,
    "cluster.system.*.check": CHECK,
    "cluster.system.*.verify": CHECK,
    "cluster.system.*.failback": _FAILBACK,
    "cluster.system.*.keepalived_notify": ENTRY,
    "cluster.system.*.keepalived_notify.priority": (),
    "cluster.system.*.data.*": POINT,
}
_CONFIGS = (
    "cluster.config",
    "cluster.system.*.config",
    "cluster.system.*.data.*.config",
    "servers.*.config",
    "servers.*.system_config.*",
)
_SECTIONS |= dict.fromkeys(_CONFIGS, CONFIG)
_SECTIONS |= {f"{config}.announce": ANNOUNCE for config in _CONFIGS}


def is_section(path: JsonPath) -> bool:
    """Return whether flip declares an object at `path`; any other may have secrets as its keys."""
    return _pattern(path) in _SECTIONS


def is_program(path: JsonPath) -> bool:
    """Return whether a string or a list of strings at `path` is a program."""
    setting = declaration(path)
    return setting is not None and setting.schema in (HOOK, VERIFY)


def declaration(path: JsonPath) -> Setting | None:
    """Return the setting at a path, or None if flip declares none."""
    section = _pattern(path[:-1])
    if section == "cluster.system.*.keepalived_notify.priority":
        return Setting("priority", whole(0, 255), None, "")
    settings = _SECTIONS.get(section, ())
    return next((setting for setting in settings if setting.name == path[-1]), None)


def default_at(path: JsonPath) -> object:
    """Return the value that a setting has if it is omitted; None if that depends on others."""
    setting = declaration(path)
    is_inherited = setting in CONFIG or setting in ANNOUNCE  # from a less specific `config`
    if setting is None or is_inherited or setting.default is REQUIRED:
        return None
    return [] if setting.default == () else setting.default


def disclosed(path: JsonPath, value: Any) -> str:
    """Format a value like JSON, in one short line, with `HIDDEN` or "..." for possible secrets."""
    return shortened(_formatted(path, value))


def shortened(text: str) -> str:
    """Escape the unprintable characters of a text, and truncate it after `LONGEST` characters."""
    text = printable(text[: LONGEST + 1])
    return text if len(text) <= LONGEST else f"{text[:LONGEST]}..."


def _pattern(path: JsonPath) -> str:
    """Return a path in the notation of `_SECTIONS`."""
    pattern = ""
    for step in path:
        if isinstance(step, str):
            name = "*" if f"{pattern}.*" in _SECTIONS else step
            pattern = f"{pattern}.{name}" if pattern else name
    return pattern


def _formatted(path: JsonPath, value: Any) -> str:
    pattern = _pattern(path)
    if isinstance(value, dict):
        return _formatted_object(path, value) if pattern in _SECTIONS else HIDDEN
    if pattern == "cluster.system.*.data.*":  # a name, or the members of a group
        return _json(value)
    if isinstance(value, list) and pattern == "cluster.system.*.data":
        return f"[{', '.join(_formatted((*path, '*'), point) for point in value[:LONGEST])}]"
    if isinstance(value, list) and value and all(isinstance(item, dict) for item in value):
        return f"[{', '.join(_formatted(path, item) for item in value[:LONGEST])}]"
    setting = declaration(path)
    if setting is None or not conforms(value, setting.schema):
        return HIDDEN
    if is_program(path):
        return _json(_program(value))
    return _json(value) if _is_public(setting, value) else HIDDEN


def _formatted_object(path: JsonPath, section: dict[str, Any]) -> str:
    names = [*section][:LONGEST]
    members = (f"{_json(name)}: {_formatted((*path, name), section[name])}" for name in names)
    return f"{{{', '.join(members)}}}"


def _is_public(setting: Setting, value: Any) -> bool:
    if isinstance(value, int | float) or "enum" in setting.schema:
        return True
    if setting.name in ("routes", "rules"):  # a hook's parameter may have the same name
        return not any(unsupported(setting.name, entry) for entry in value[:LONGEST])
    return setting.name in _PUBLIC or value == []


def _program(value: str | list[str]) -> Any:
    """Return a program without its arguments, even if they were mistakenly put into its name."""
    if isinstance(value, list):
        return redact_arguments("run", [_program(value[0]), *value[1:]])
    return redact_command_line(value)


def _json(value: Any) -> str:
    return redact_urls_in_json(json.dumps(value, ensure_ascii=False))
