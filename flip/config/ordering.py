"""Puts settings into the order of the reference, because a revision has them sorted by name."""

from __future__ import annotations

from typing import Any

from flip.config.locations import JsonPath
from flip.config.sections.alert import ALERT
from flip.config.settings import SCHEMA_LINK, SERVER, TOP
from flip.config.system_settings import POINT, SYSTEM


def ordered(value: Any, path: JsonPath = ()) -> Any:
    """Return a copy of the JSON value at `path`, with the settings in their declared order."""
    if isinstance(value, list):
        return [ordered(item, (*path, index)) for index, item in enumerate(value)]
    if not isinstance(value, dict):
        return value
    names = dict.fromkeys((*_declared_names(path), *value))
    return {name: ordered(value[name], (*path, name)) for name in names if name in value}


def _declared_names(path: JsonPath) -> list[str]:
    match path:
        case ():
            return [setting.name for setting in (SCHEMA_LINK, *TOP)]
        case ("alert",):
            return [setting.name for setting in ALERT]
        case ("servers", _):
            return [setting.name for setting in SERVER]
        case ("cluster", "system", _):
            return [setting.name for setting in SYSTEM]
        case ("cluster", "system", _, "data", _):
            return [setting.name for setting in POINT]
    return []
