"""Validation of one vippy.conf, and typed access to its nodes and address groups."""

from __future__ import annotations

import math
from dataclasses import dataclass
from ipaddress import IPv4Interface

from flip.importer.source import ImportRefused, Location, Obstacle
from flip.importer.vippy_syntax import Located, parse_literal

_VIP = '{"interface": "eth0", "ip": "192.0.2.10/24"}'
_NUMBERS = ("version", "interval", "stale", "mature")


@dataclass(frozen=True, slots=True)
class VippyAddress:
    """A VIP, with all the keys of its object."""

    address: IPv4Interface
    interface: str | None
    keys: dict[str, Located]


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
    def __init__(self, path: str, keys: dict[str, Located]) -> None:
        self.obstacles: list[Obstacle] = []
        self._keys = keys
        self._absent = Located(Location(path), None)
        self._first_seen: dict[str, Location] = {}

    def nodes(self) -> tuple[str, ...]:
        names = []
        for node in self._list("nodes", "host names"):
            if isinstance(node.value, str) and node.value:
                names.append(node.value)
            else:
                self._object(node, "expected a host name in quotes")
        return tuple(dict.fromkeys(names))

    def groups(self) -> tuple[VippyGroup, ...]:
        groups = map(self._group, self._list("vips", f"groups such as [{_VIP}]"))
        return tuple(filter(None, groups))

    def numbers(self) -> dict[str, float]:
        numbers = {}
        for key in filter(self._keys.__contains__, _NUMBERS):
            number = _number(self._keys[key].value)
            if not 0 <= number < math.inf:
                self._object(self._keys[key], f"{key} must be a number that is not negative")
            elif number:
                numbers[key] = number
        return numbers

    def _list(self, key: str, what: str) -> list[Located]:
        found = self._keys.get(key, self._absent)
        if isinstance(found.value, list) and found.value:
            return found.value
        self._object(found, f"{key} is missing or empty; it must be a list of {what}")
        return []

    def _group(self, group: Located) -> VippyGroup | None:
        items = group.value if isinstance(group.value, list) else []
        preferred = None
        if items and isinstance(items[0].value, str):
            preferred, items = items[0].value, items[1:]
        if not items:
            self._object(group, f"expected a group with at least one address, such as [{_VIP}]")
            return None
        return VippyGroup(group.location, preferred, tuple(filter(None, map(self._address, items))))

    def _address(self, item: Located) -> VippyAddress | None:
        if not isinstance(item.value, dict) or "ip" not in item.value:
            self._object(item, f"expected an address such as {_VIP}")
            return None
        ip, interface = item.value["ip"], item.value.get("interface", self._absent)
        try:
            address = IPv4Interface(str(ip.value))
        except ValueError:
            self._object(ip, "ip must be an IPv4 address, such as 192.0.2.10/24; correct it")
            return None
        if str(address.ip) in self._first_seen:
            line = self._first_seen[str(address.ip)].line
            self._object(ip, f"{address.ip} is already listed on line {line}; remove one")
        self._first_seen.setdefault(str(address.ip), ip.location)
        if not isinstance(interface.value, str | None):
            self._object(interface, "interface must be a name in quotes")
            return None
        return VippyAddress(address, interface.value or None, item.value)

    def _object(self, where: Located, message: str) -> None:
        self.obstacles.append(Obstacle(where.location, message))


def _number(value: object) -> float:
    """Convert a value as JavaScript's arithmetic does, which accepts "90"."""
    try:
        return float(value or 0) if isinstance(value, str | float | None) else math.nan
    except ValueError:
        return math.nan
