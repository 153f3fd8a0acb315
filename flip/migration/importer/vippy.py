"""Validates the vippy.conf files of one cluster, and converts them to a flip cluster.

A file lists `nodes`, and in `vips` the groups of addresses that move together, each with an
optional preferred node. Of several files, the newest, with the highest `version`, decides the
settings. A group on one interface becomes a data point of the shard system "vips", and a group on
several becomes a failover system. `flip import` calls `convert`.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Interface, IPv6Interface, ip_address, ip_interface
from typing import NamedTuple

from flip.migration.importer.model import (
    COMMON_DIFFERENCES,
    Conversion,
    Disposition,
    ImportedSystem,
    ImportOptions,
    ReportEntry,
    ReportNote,
)
from flip.migration.importer.source import (
    ImportObstacle,
    ImportRefused,
    Location,
    interface_mistake,
)
from flip.migration.importer.vippy_syntax import Located, parse_literal

# flip's setting for each of vippy's durations.
_DURATIONS = {"interval": "gossip_interval", "stale": "ping_timeout", "mature": "failback"}
_DEFAULTS = {"interval": 1, "stale": 3, "mature": 5}  # vippy's, in seconds
_SHORTEST_DURATION = 100  # milliseconds
_LONGEST_DURATION = 86_400_000  # milliseconds
# flip's level for each of vippy's severities, the most detailed first.
_LOG_LEVELS = {
    "debug": "debug",
    "info": "info",
    "notice": "info",
    "warning": "warning",
    "err": "error",
}
_UNICAST = "flip's nodes talk to each other by unicast"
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
    'flip runs no JavaScript. Rewrite a plugin that calls config.active() as a "check", and one '
    'that listens for up and down as "on_acquire" and "on_release".'
)


_EXAMPLE_VIP = '{"interface": "eth0", "ip": "192.0.2.10/24"}'
_NUMBERS = ("version", "interval", "stale", "mature")


@dataclass(frozen=True, slots=True)
class VippyAddress:
    """A VIP, with all the keys of its object."""

    address: IPv4Interface | IPv6Interface
    interface: str | None
    keys: dict[str, Located]

    @property
    def ip(self) -> str:
        """The address without a prefix length."""
        return str(self.address.ip)

    @property
    def member(self) -> str:
        """The address as `data` lists it."""
        return str(self.address).removesuffix(f"/{self.address.max_prefixlen}")


@dataclass(frozen=True, slots=True)
class VippyGroup:
    """An entry of `vips`: addresses that move together, and the node that they prefer."""

    location: Location
    preferred: str | None
    addresses: tuple[VippyAddress, ...]


@dataclass(frozen=True, slots=True)
class VippyFile:
    """A valid file.

    :ivar keys: all top-level keys.
    :ivar numbers: those of `version`, `interval`, `stale` and `mature` that are set and not 0,
        which vippy treats as unset.
    """

    keys: dict[str, Located]
    nodes: tuple[str, ...]
    groups: tuple[VippyGroup, ...]
    numbers: dict[str, float]

    @property
    def version(self) -> float:
        """The version of `nodes` and `vips`. A cluster runs the highest one."""
        return self.numbers.get("version", 0)


class _Point(NamedTuple):
    """A data point: the addresses of one group that are on one interface."""

    members: list[str]
    interface: str | None
    preferred: str | None = None

    @classmethod
    def of(cls, vips: Sequence[VippyAddress], interfaces: Mapping[str, str]) -> _Point:
        """Return the data point of addresses. It names an interface only if all files agree."""
        members = [vip.member for vip in vips]
        return cls(members, interfaces.get(vips[0].ip))

    def written(self) -> object:
        """Return the shortest form that `data` accepts."""
        is_group = len(self.members) > 1
        if not (self.preferred or self.interface):
            return self.members if is_group else self.members[0]
        point: dict[str, object] = {"members": self.members} if is_group else {}
        if self.preferred:
            point["prefer"] = self.preferred
        if self.interface:
            point["config"] = {"interface": self.interface}
        return {"id": self.members[0]} | point


def convert(paths: Sequence[str], options: ImportOptions) -> Conversion:
    """Convert the files of one or more nodes. As in vippy, the highest `version` is in effect.

    :raises ImportRefused: a file is invalid, the files disagree, or an address is missing.
    """
    files = [read_vippy(path) for path in paths]
    newest = max(files, key=lambda file: file.version)
    _require_agreement(files, newest)
    conversion = Conversion("vippy", nodes=_nodes(newest, options))
    interfaces = _interfaces(files)
    conversion.systems = _systems(newest, interfaces)
    for key, setting in _DURATIONS.items():
        origin = key if key in newest.numbers else f"default {key}"
        comment = f"vippy's {origin}, in milliseconds."
        if setting == "failback":  # a setting of each system; the others are the cluster's
            for system in conversion.systems.values():
                system.settings[setting] = {"after": _milliseconds(newest, key)}
                system.comments[(setting,)] = comment
        else:
            conversion.settings[setting] = _milliseconds(newest, key)
            conversion.comments[setting] = comment
    if level := _log_level(newest):
        conversion.settings["log_level"] = level
    for file in files:
        conversion.entries += _entries(file, newest)
    conversion.differences += (*_differences(newest), *COMMON_DIFFERENCES)
    conversion.actions += _actions(newest, interfaces, options)
    return conversion


def _layout(file: VippyFile) -> object:
    """Return what must be the same on all nodes."""
    groups = [(group.preferred, {vip.address for vip in group.addresses}) for group in file.groups]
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
    """Return the address of each node, from its ``--node`` or else from its name."""
    nodes = {name: options.nodes.get(name) or _as_address(name) for name in file.nodes}
    if missing := [name for name, address in nodes.items() if not address]:
        flags = " ".join(f"--node {name}=ADDRESS" for name in missing)
        problem = f"vippy finds its nodes by multicast, but flip needs their addresses; add {flags}"
        obstacles = [ImportObstacle(file.keys["nodes"].location, problem)]
        if tiebreaker := options.witness_problem(len({*nodes, *options.nodes})):
            obstacles.append(ImportObstacle(None, tiebreaker))
        raise ImportRefused(obstacles)
    return nodes | dict(options.nodes)


def _as_address(name: str) -> str:
    """Return a node's name as an IP address, or "" if it is not one."""
    try:
        return str(ip_address(name))
    except ValueError:
        return ""


def _interfaces(files: Sequence[VippyFile]) -> dict[str, str]:
    """Return the interface of each address for which all files name the same one.

    vippy lets each node name a different interface. A file does not say which node it belongs to,
    so an address on which the files differ is left out.
    """
    named: dict[str, set[str | None]] = {}
    for file in files:
        for group in file.groups:
            for vip in group.addresses:
                named.setdefault(vip.ip, set()).add(vip.interface)
    unanimous = {ip: names.pop() for ip, names in named.items() if len(names) == 1}
    return {ip: name for ip, name in unanimous.items() if name}


def _systems(file: VippyFile, interfaces: Mapping[str, str]) -> dict[str, ImportedSystem]:
    """Return the shard system, if any, and a failover system for each group on several links."""
    systems = {}
    spread = []  # the data points of the shard system
    for number, group in enumerate(file.groups, 1):
        preferred = group.preferred if group.preferred in file.nodes else None
        # The interfaces in this file split the group, even those on which the files differ.
        by_interface: dict[str | None, list[VippyAddress]] = {}
        for vip in group.addresses:
            by_interface.setdefault(vip.interface, []).append(vip)
        points = [_Point.of(vips, interfaces) for vips in by_interface.values()]
        if len(points) == 1:
            spread.append(points[0]._replace(preferred=preferred))
            continue
        comment = "A group on several interfaces: a failover system keeps its data points together."
        system = _system("failover", points, file, comment)
        systems[f"group{number}"] = system
        if preferred:
            system.settings["order"] = [preferred]
    if not spread:
        return systems
    comment = "Each group of vips is a data point. They are spread evenly over the nodes."
    return {"vips": _system("shard", spread, file, comment)} | systems


def _system(type: str, points: Sequence[_Point], file: VippyFile, comment: str) -> ImportedSystem:
    config: dict[str, object] = {}
    common, *others = {point.interface for point in points}
    if common and not others:
        config["interface"] = common
        points = [point._replace(interface=None) for point in points]
    data = [point.written() for point in points]
    settings = {"provider": "address", "type": type, "config": config, "data": data}
    comments: dict[tuple[str, ...], str] = {(): comment}  # () is the path of the system itself
    return ImportedSystem(settings, file.nodes, comments, origin=file.keys["vips"].location)


def _milliseconds(file: VippyFile, key: str) -> int:
    milliseconds = file.numbers.get(key, _DEFAULTS[key]) * 1000
    return round(min(max(milliseconds, _SHORTEST_DURATION), _LONGEST_DURATION))


def _log_level(file: VippyFile) -> str | None:
    """Return the level that includes the most detailed severity that the mask enables."""
    mask = _members(_members(file.keys.get("logging")).get("mask"))
    if not mask:
        return None
    enabled = (level for name, level in _LOG_LEVELS.items() if name in mask and mask[name].value)
    return next(enabled, "error")


def _members(located: Located | None) -> dict[str, Located]:
    """Return the members of an object; none for any other value."""
    return located.value if located and isinstance(located.value, dict) else {}


def _entries(file: VippyFile, newest: VippyFile) -> Iterator[ReportEntry]:
    """Yield the report's entries for all keys of a file."""
    for key, located in file.keys.items():
        location = located.location
        if key in ("vips", "nodes") and file.version < newest.version:
            detail = f"{_superseded_by(newest)}: higher version"
            yield ReportEntry(location, key, Disposition.NOT_NEEDED, detail)
        elif key == "vips":
            yield ReportEntry(location, key, Disposition.CONVERTED, "cluster.system")
            for group in file.groups:
                yield from _group_entries(group, file.nodes)
        elif key == "nodes":
            yield ReportEntry(location, key, Disposition.CONVERTED, "servers")
        elif key in _DURATIONS:
            yield _duration_entry(key, file, newest)
        elif key == "logging" and _members(located):
            yield from _logging_entries(located, newest)
        elif key == "plugins" and located.value:
            yield ReportEntry(location, key, Disposition.UNSUPPORTED, _PLUGINS)
        else:
            yield _unconverted(key, located)


def _superseded_by(newest: VippyFile) -> str:
    return f"the value at {newest.keys['vips'].location.file} is used"


def _duration_entry(key: str, file: VippyFile, newest: VippyFile) -> ReportEntry:
    location = file.keys[key].location
    if key not in file.numbers:
        return ReportEntry(location, key, Disposition.NOT_NEEDED, "0 selects the default")
    if file.numbers[key] != newest.numbers.get(key):
        return ReportEntry(location, key, Disposition.NOT_NEEDED, _superseded_by(newest))
    detail = f"{_DURATIONS[key]}: {_milliseconds(file, key)} ms"
    return ReportEntry(location, key, Disposition.CONVERTED, detail)


def _logging_entries(logging: Located, newest: VippyFile) -> Iterator[ReportEntry]:
    level = _log_level(newest)
    for name, member in _members(logging).items():
        if name == "mask" and level:
            detail = f"log_level: {level}"
            yield ReportEntry(member.location, "logging.mask", Disposition.CONVERTED, detail)
        else:
            yield _unconverted(f"logging.{name}", member)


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
        for key, located in vip.keys.items():
            if key not in ("ip", "interface"):
                yield _unconverted(f"vips.{key}", located)


def _unconverted(key: str, located: Located) -> ReportEntry:
    detail = _NOT_NEEDED.get(key, "has no effect in vippy itself")
    return ReportEntry(located.location, key, Disposition.NOT_NEEDED, detail)


def _actions(
    file: VippyFile, interfaces: Mapping[str, str], options: ImportOptions
) -> Iterator[ReportNote]:
    if unlisted := [id for id in options.nodes if id not in file.nodes]:
        yield ReportNote(
            "confirm the servers",
            f"A --node that the file lacks holds no address: {', '.join(unlisted)}.",
            (file.keys["nodes"].location,),
        )
    vips = (vip for group in file.groups for vip in group.addresses)
    if detected := [vip.keys["ip"].location for vip in vips if vip.ip not in interfaces]:
        yield ReportNote(
            "interface",
            "The files name no interface for these addresses, or different ones. Each host will "
            "use the one that is in their subnet; run 'flip check' on every host to confirm it.",
            tuple(detected),
        )
    yield ReportNote(
        "plugins", f"vippyd may also load plugins with -p; check its command line. {_PLUGINS}"
    )
    yield ReportNote(
        "firewall",
        "flip cannot form a cluster with vippy, and does not use its multicast group. Allow flip's "
        "port, for UDP and TCP, between the nodes.",
    )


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
    yield ReportNote(
        "after a failed link",
        "flip moves the addresses of an interface that loses its link. vippy moved them only if "
        "its announcements stopped too.",
    )
    if "notify" in file.keys:
        yield ReportNote(
            "announcements",
            f"vippy sends an ARP reply to each host in notify, and {_BROADCAST}. A client that "
            "ignores broadcasts needs a failover system with virtual_mac.",
            (file.keys["notify"].location,),
        )


def read_vippy(path: str) -> VippyFile:
    """Read and validate a file.

    :raises ImportRefused: with all the mistakes in it.
    """
    top = parse_literal(path)
    if not isinstance(top.value, dict):
        raise ImportRefused.at(top.location, "expected an object with vips and nodes")
    reader = _Reader(path, top.value)
    file = VippyFile(top.value, reader.nodes(), reader.groups(), reader.numbers())
    if reader.obstacles:
        raise ImportRefused(reader.obstacles)
    return file


class _Reader:
    """Validates the top-level keys of a file, and collects its mistakes in `obstacles`."""

    def __init__(self, path: str, keys: dict[str, Located]) -> None:
        self.obstacles: list[ImportObstacle] = []
        self._keys = keys
        self._absent = Located(Location(path), None)
        self._first_seen: dict[str, Location] = {}

    def nodes(self) -> tuple[str, ...]:
        names = []
        for node in self._list("nodes", "host names"):
            if isinstance(node.value, str) and node.value:
                names.append(node.value)
            else:
                self._refuse(node, "expected a host name in quotes")
        return tuple(dict.fromkeys(names))

    def groups(self) -> tuple[VippyGroup, ...]:
        groups = map(self._group, self._list("vips", f"groups such as [{_EXAMPLE_VIP}]"))
        return tuple(filter(None, groups))

    def numbers(self) -> dict[str, float]:
        numbers = {}
        for key in _NUMBERS:
            if key not in self._keys:
                continue
            number = _number(self._keys[key].value)
            if not 0 <= number < math.inf:
                self._refuse(self._keys[key], f"{key} must be a number that is not negative")
            elif number:
                numbers[key] = number
        return numbers

    def _list(self, key: str, description: str) -> list[Located]:
        located = self._keys.get(key, self._absent)
        if isinstance(located.value, list) and located.value:
            return located.value
        self._refuse(located, f"{key} is missing or empty; it must be a list of {description}")
        return []

    def _group(self, group: Located) -> VippyGroup | None:
        elements = group.value if isinstance(group.value, list) else []
        preferred = None
        # A group may begin with the name of its preferred node.
        if elements and isinstance(elements[0].value, str):
            preferred = elements[0].value
            elements = elements[1:]
        if not elements:
            self._refuse(
                group, f"expected a group with at least one address, such as [{_EXAMPLE_VIP}]"
            )
            return None
        return VippyGroup(
            group.location, preferred, tuple(filter(None, map(self._address, elements)))
        )

    def _address(self, element: Located) -> VippyAddress | None:
        if not isinstance(element.value, dict) or "ip" not in element.value:
            self._refuse(element, f"expected an address such as {_EXAMPLE_VIP}")
            return None
        ip = element.value["ip"]
        interface = element.value.get("interface", self._absent)
        try:
            address = ip_interface(str(ip.value))
        except ValueError:
            self._refuse(ip, "ip must be an IP address, such as 192.0.2.10/24; correct it")
            return None
        if str(address.ip) in self._first_seen:
            line = self._first_seen[str(address.ip)].line
            self._refuse(ip, f"{address.ip} is already listed on line {line}; remove one")
        self._first_seen.setdefault(str(address.ip), ip.location)
        if not isinstance(interface.value, str | None):
            self._refuse(interface, "interface must be a name in quotes")
            return None
        if mistake := interface_mistake(interface.value or ""):
            self._refuse(interface, mistake)
        return VippyAddress(address, interface.value or None, element.value)

    def _refuse(self, where: Located, message: str) -> None:
        self.obstacles.append(ImportObstacle(where.location, message))


def _number(value: object) -> float:
    """Convert a value as JavaScript's arithmetic does, which accepts "90"."""
    try:
        return float(value or 0) if isinstance(value, str | float | None) else math.nan
    except ValueError:
        return math.nan
