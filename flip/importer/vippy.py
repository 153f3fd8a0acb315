"""Conversion of the vippy.conf files of one cluster."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import ip_address
from typing import Any

from flip.importer.model import (
    Conversion,
    Disposition,
    ImportedSystem,
    ImportOptions,
    ReportEntry,
    ReportNote,
)
from flip.importer.source import ImportRefused, Obstacle
from flip.importer.vippy_file import VippyFile, VippyGroup, read_vippy
from flip.importer.vippy_syntax import Located

SYSTEM = "vips"

_DURATIONS = {"interval": "gossip_interval", "stale": "ping_timeout", "mature": "failback"}
_SHORTEST, _LONGEST = 100, 86_400_000  # milliseconds
_LOG_LEVELS = {
    "debug": "debug",
    "info": "info",
    "notice": "info",
    "warning": "warning",
    "err": "error",
}
_UNICAST = "flip's nodes talk to each other by unicast, on port 2200"
_BROADCAST = "flip broadcasts gratuitous ARP to the whole subnet"
_NOT_NEEDED = {
    "chat": _UNICAST,
    "chat_interface": _UNICAST,
    "secret": "the cluster gets a new key",
    "version": "'flip apply' changes the configuration of a running cluster",
    "arp-cache": _BROADCAST,
    "notify": _BROADCAST,
    "management": "flip's commands find its control socket themselves",
    "logging.driver": "flip logs to the journal or to a file",
    "logging.facility": "flip logs to the journal or to a file",
    "vips.state": "flip adds and removes addresses, and keeps none in a disabled state",
}
_PLUGINS = (
    "flip runs no JavaScript; rewrite a plugin that calls config.active() as the system's check, "
    "and one that listens for up and down as on_acquire and on_release"
)


def convert(paths: Sequence[str], options: ImportOptions) -> Conversion:
    """Convert the files of one or more nodes. As in vippy, the highest `version` is in effect.

    :raises ImportRefused: a file is invalid, the files disagree, or an address is missing.
    """
    files = [read_vippy(path) for path in paths]
    newest = max(files, key=lambda file: file.version)
    _require_agreement(files, newest)
    result = Conversion("vippy", nodes=_nodes(newest, options))
    system = result.systems[SYSTEM] = _system(files, newest, result)
    for key, setting in _DURATIONS.items():
        if key not in newest.numbers:
            continue
        comment = f"vippy's {key}, in milliseconds"
        if setting == "failback":
            system.settings[setting] = {"after": _milliseconds(newest, key)}
            system.comments[setting,] = comment
        else:
            result.settings[setting] = _milliseconds(newest, key)
            result.comments[setting] = comment
    if level := _log_level(newest):
        result.settings["log_level"] = level
    for file in files:
        result.entries += _entries(file, newest)
    result.differences += _differences(newest)
    result.actions.append(
        ReportNote("plugins", f"If vippyd is started with -p, it loads plugins. {_PLUGINS}.")
    )
    return result


def _layout(file: VippyFile) -> object:
    """Return what must be the same on all nodes."""
    groups = [(one.preferred, {vip.address for vip in one.addresses}) for one in file.groups]
    return file.nodes, groups


def _require_agreement(files: Sequence[VippyFile], newest: VippyFile) -> None:
    for file in files:
        if file.version == newest.version and _layout(file) != _layout(newest):
            key = "vips" if file.nodes == newest.nodes else "nodes"
            raise ImportRefused.at(
                file.keys[key].location,
                f"{key} differs from {newest.keys[key].location} although the version is the "
                "same, so these nodes ignore each other; import only the file that is right",
            )


def _nodes(file: VippyFile, options: ImportOptions) -> dict[str, str]:
    nodes = {name: options.nodes.get(name) or _as_address(name) for name in file.nodes}
    if missing := [name for name, address in nodes.items() if not address]:
        flags = " ".join(f"--node {name}=ADDRESS" for name in missing)
        problem = f"vippy finds its nodes by multicast, but flip needs their addresses; add {flags}"
        obstacles = [Obstacle(file.keys["nodes"].location, problem)]
        if tiebreaker := options.witness_problem(len({*nodes, *options.nodes})):
            obstacles.append(Obstacle(None, tiebreaker))
        raise ImportRefused(obstacles)
    return nodes | dict(options.nodes)


def _as_address(name: str) -> str:
    try:
        return str(ip_address(name))
    except ValueError:
        return ""


def _system(files: Sequence[VippyFile], newest: VippyFile, result: Conversion) -> ImportedSystem:
    # Each node may use its own interface for an address, and no file says which node it is for.
    named: dict[object, set[str | None]] = {}
    for file in files:
        for group in file.groups:
            for vip in group.addresses:
                named.setdefault(vip.address.ip, set()).add(vip.interface)
    interfaces = []
    for group in newest.groups:
        names = set().union(*(named[vip.address.ip] for vip in group.addresses))
        interfaces.append(names.pop() if len(names) == 1 else None)
    if detected := [one for one, name in zip(newest.groups, interfaces, strict=True) if not name]:
        result.actions.append(
            ReportNote(
                "interface",
                "These addresses have no single interface, so each host will use the one that is "
                "in their subnet. Run 'flip check' on every host to confirm that it has one.",
                tuple(group.location for group in detected),
            )
        )
    common = interfaces[0] if len(set(interfaces)) == 1 else None
    settings: dict[str, Any] = {"provider": "address", "type": "shard"}
    if common:
        settings["config"] = {"interface": common}
    settings["data"] = [
        _data_point(group, None if common else interface, newest.nodes)
        for group, interface in zip(newest.groups, interfaces, strict=True)
    ]
    comment = "Each group of vips is a data point. They are spread evenly over the nodes."
    return ImportedSystem(settings, newest.nodes, {(): comment})


def _data_point(group: VippyGroup, interface: str | None, nodes: Sequence[str]) -> object:
    members = [str(vip.address).removesuffix("/32") for vip in group.addresses]
    point: dict[str, object] = {}
    if group.preferred in nodes:
        point["prefer"] = group.preferred
    if interface:
        point["config"] = {"interface": interface}
    if not point:
        return members if len(members) > 1 else members[0]
    return {"id": members[0]} | ({"members": members} if len(members) > 1 else {}) | point


def _milliseconds(file: VippyFile, key: str) -> int:
    return round(min(max(file.numbers[key] * 1000, _SHORTEST), _LONGEST))


def _log_level(file: VippyFile) -> str | None:
    """Return the level that includes the most detailed severity that the mask enables."""
    mask = _members(_members(file.keys.get("logging")).get("mask"))
    if not mask:
        return None
    enabled = (level for name, level in _LOG_LEVELS.items() if name in mask and mask[name].value)
    return next(enabled, "error")


def _members(found: Located | None) -> dict[str, Located]:
    return found.value if found and isinstance(found.value, dict) else {}


def _entries(file: VippyFile, newest: VippyFile) -> Iterator[ReportEntry]:
    superseded = f"the value at {newest.keys['vips'].location.file} is used"
    for key, found in file.keys.items():
        if key in ("vips", "nodes") and file.version < newest.version:
            yield ReportEntry(
                found.location, key, Disposition.NOT_NEEDED, f"{superseded}: higher version"
            )
        elif key == "vips":
            yield ReportEntry(found.location, key, Disposition.CONVERTED, f"system {SYSTEM}")
            for group in file.groups:
                yield from _group_entries(group, file.nodes)
        elif key == "nodes":
            yield ReportEntry(found.location, key, Disposition.CONVERTED, "servers")
        elif key in _DURATIONS and key not in file.numbers:
            yield ReportEntry(found.location, key, Disposition.NOT_NEEDED, "0 selects the default")
        elif key in _DURATIONS and file.numbers[key] != newest.numbers.get(key):
            yield ReportEntry(found.location, key, Disposition.NOT_NEEDED, superseded)
        elif key in _DURATIONS:
            detail = f"{_DURATIONS[key]}: {_milliseconds(file, key)} ms"
            yield ReportEntry(found.location, key, Disposition.CONVERTED, detail)
        elif key == "logging" and _members(found):
            for name, member in _members(found).items():
                if name == "mask" and (level := _log_level(newest)):
                    detail = f"log_level: {level}"
                    yield ReportEntry(
                        member.location, "logging.mask", Disposition.CONVERTED, detail
                    )
                else:
                    yield _unconverted(f"logging.{name}", member)
        elif key == "plugins" and found.value:
            yield ReportEntry(found.location, key, Disposition.UNSUPPORTED, _PLUGINS)
        else:
            yield _unconverted(key, found)


def _group_entries(group: VippyGroup, nodes: Sequence[str]) -> Iterator[ReportEntry]:
    if group.preferred is not None:
        directive = f"preferred node {group.preferred}"
        if group.preferred in nodes:
            yield ReportEntry(group.location, directive, Disposition.CONVERTED, "prefer")
        else:
            detail = "not in nodes, so vippy ignores it; set prefer to a server if it was meant"
            yield ReportEntry(group.location, directive, Disposition.UNSUPPORTED, detail)
    for vip in group.addresses:
        directive = f"{vip.address} on {vip.interface}" if vip.interface else str(vip.address)
        detail = "a member of a group in data" if len(group.addresses) > 1 else "data"
        yield ReportEntry(vip.keys["ip"].location, directive, Disposition.CONVERTED, detail)
        for key, found in vip.keys.items():
            if key not in ("ip", "interface"):
                yield _unconverted(f"vips.{key}", found)


def _unconverted(key: str, found: Located) -> ReportEntry:
    detail = _NOT_NEEDED.get(key, "has no effect in vippy itself")
    return ReportEntry(found.location, key, Disposition.NOT_NEEDED, detail)


def _differences(file: VippyFile) -> Iterator[ReportNote]:
    if any(group.preferred not in file.nodes for group in file.groups):
        yield ReportNote(
            "placement",
            "vippy places a group without a preferred node by a hash of its address, and flip "
            "gives each node an equal share, so owners may change. 'flip plan' shows them.",
            (file.keys["vips"].location,),
        )
    yield ReportNote(
        "in a network partition",
        "Every vippy node that hears no other takes all addresses. A flip node acquires addresses "
        "only while it has quorum, which includes the first start.",
    )
    if "notify" in file.keys:
        yield ReportNote(
            "announcements",
            f"vippy sends an ARP reply to each host in notify, and {_BROADCAST}. A client that "
            "ignores broadcasts needs virtual_mac.",
            (file.keys["notify"].location,),
        )
