"""Converts a `Config` back into settings, in the names and units of the file.

Unlike the file, the result has the computed defaults, such as `quorum` and `lease`, so a comparison
shows the side effects of an edit. Settings that have their fixed default are omitted.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping
from dataclasses import fields
from pathlib import Path
from typing import Any

from flip.config.address_hooks import as_written
from flip.config.declarations import Setting
from flip.config.sections.alert import ALERT
from flip.config.sections.check_settings import CHECK
from flip.config.sections.cloud import CLOUD
from flip.config.sections.http import HTTP
from flip.config.sections.keepalived_notify import ENTRY
from flip.config.settings import SERVER, TOP, WITNESS
from flip.config.system_settings import SYSTEM
from flip.config.values import (
    Alert,
    Check,
    Config,
    Http,
    NotifyScripts,
    Point,
    SecretFile,
    Server,
    System,
)

# For the fields of `Config` and `System` that are not named after their setting: that setting.
NAMES = {"keys": "key", "common_config": "config", "verify_check": "verify"}
DERIVED = {  # fields that are computed, or whose changes are reported separately
    "id", "path", "warnings", "digest", "revision", "homes", "joining", "addressing", "fenced",
    "key_file", "failbacks", "unsafe", "replaces_hooks",
}  # fmt: skip


def effective_settings(config: Config, other: Config) -> dict[str, Any]:
    """Return the settings of a configuration, including its secrets, to compare with `other`.

    A system that is the same in both is omitted, and such a data point is reduced to its ID,
    because there may be 100,000.
    """
    values = _fields(config)
    values["servers"] = {id: _server(server) for id, server in config.servers.items()}
    systems = {
        name: _system(as_written(system), other.systems.get(name))
        for name, system in config.systems.items()
        if not _is_same(system, other.systems.get(name))
    }
    values["cluster"] = {"system": systems}
    if accepted := values.pop("accept_unsafe"):
        values["cluster"]["accept_unsafe"] = [*accepted]
    if config.witness:
        witness = _fields(config.witness) | {"ping": config.witness.addresses}
        values["witness"] = _section(WITNESS, witness)
    if config.http:
        values["http"] = _http(config.http)
    if config.alert:
        values["alert"] = _alert(config.alert)
    return _section(TOP, values)


def _is_same(system: System, other: System | None) -> bool:
    """Also compare `own_config`, which can have no effect on this host, but one on others."""
    if other is None or system != other:
        return False
    points = system.special.items()
    return all(point.own_config == other.special[id].own_config for id, point in points)


def _fields(value: Any) -> dict[str, Any]:
    """Return the fields of a dataclass by setting; of two for one setting, the later one wins."""
    names = [field.name for field in fields(value) if field.name not in DERIVED]
    return {NAMES.get(name, name): getattr(value, name) for name in names}


def _section(settings: Iterable[Setting], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return the JSON object with those `settings` that have a value other than their default."""
    section = {}
    for setting in settings:
        value = values.get(setting.name)
        if value is None or value == ():
            continue
        if isinstance(value, float) and "milliseconds" in setting.schema.get("description", ""):
            value *= 1000
        value = _json(value)
        if value != setting.default:
            section[setting.name] = value
    return section


def _json(value: Any) -> Any:
    if isinstance(value, float):
        value = float(f"{value:.15g}")  # without the error of the conversion to seconds and back
        return int(value) if value.is_integer() else value
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, Path | SecretFile):
        return str(value)
    return [*map(_json, value)] if isinstance(value, tuple) else value


def _http(http: Http) -> dict[str, Any]:
    tls = _fields(http.tls) if http.tls else {}
    return _section(HTTP, _fields(http) | tls | {"listen": endpoint_text(http.host, http.port)})


def _alert(alert: Alert) -> dict[str, Any]:
    values = _fields(alert)
    values["smtp"] = endpoint_text(*alert.smtp)
    values["from"] = alert.sender
    return _section(ALERT, values)


def endpoint_text(host: str, port: int) -> str:
    """Return HOST:PORT as it is written in a file or a URL."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _server(server: Server) -> dict[str, Any]:
    values = _fields(server)
    values["systems"] = sorted(server.systems)  # their order has no effect
    values["config"] = server.config or None
    values["system_config"] = server.system_config or None
    return _section(SERVER, values)


def _system(system: System, other: System | None) -> dict[str, Any]:
    values = _fields(system)
    if system.units or not system.alive:  # the file has no such hooks
        del values["alive"], values["down"]
    values["config"] = system.common_config or None
    values["lease"] = system.lease or None
    values["failback"] = _failback(system.failback)
    values["keepalived_notify"] = tuple(map(_scripts, system.keepalived_notify))
    others = other.special if other else {}
    special = {id: point for id, point in system.special.items() if _differs(point, others.get(id))}
    values["data"] = [_point(special[id]) if id in special else id for id in system.data]
    checks = tuple(map(_check, system.checks))
    values["check"] = checks[0] if isinstance(system.check, Check) else checks
    values["verify"] = system.verify
    if system.verify_check:
        values["verify"] = _check(system.verify_check)
        values["verify"].pop("name", None)  # it is internal
    if system.cloud:
        cloud = _section(CLOUD, _fields(system.cloud))
        values["cloud"] = cloud["api"] if cloud.keys() == {"api"} else cloud
    return _section(SYSTEM, values)


def _failback(seconds: float) -> object:
    if math.isinf(seconds):
        return "manual"
    return {"after": _json(seconds * 1000)} if seconds else "auto"


def _differs(point: Point, other: Point | None) -> bool:
    if other is None or point.own_config != other.own_config:
        return True
    return point.members != other.members or point.prefer != other.prefer


def _point(point: Point) -> dict[str, Any]:
    written = {"id": point.id, "members": [*point.members], "config": point.own_config}
    return written if point.prefer is None else written | {"prefer": point.prefer}


def _check(check: Check) -> dict[str, Any]:
    values = _fields(check)
    values[check.kind] = check.program
    values["expect"] = check.expect if check.kind == "http" else check.answer
    for name in ("name", "send", "penalty"):
        values[name] = values[name] or None
    return _section(CHECK, values)


def _scripts(scripts: NotifyScripts) -> dict[str, Any]:
    values = {**_fields(scripts), **scripts.programs}
    values["type"] = "group" if scripts.group else "instance"
    values["priority"] = scripts.priority or None
    return _section(ENTRY, values)
