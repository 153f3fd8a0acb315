"""Decides whether a resource that is active still matches a different configuration; pure.

An `Acquisition` has the arguments with which a data point was activated. On a configuration change,
a resource stays active only if they are compatible with the new ones (`carries_over`; L1).
`ResourceTable` applies that rule, and the preview of a change predicts it.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from functools import lru_cache
from typing import Any, NamedTuple

from flip.config import System
from flip.config.declarations import value_of
from flip.config.hosts import host
from flip.config.sections.address_settings import DEFAULT_LABEL, OWN
from flip.kernel.capabilities import marks
from flip.process.programs.call import Hook

PLACE = frozenset(setting.name for setting in OWN)  # settings that locate an address


class Acquisition(NamedTuple):
    """The arguments with which a data point is activated.

    :ivar config: as JSON.
    :ivar provided: whether the built-in provider activates it, rather than a hook.
    :ivar service: the units; empty for hooks beside the provider; None if there are neither.
    :ivar behind_barrier: whether a lease barrier keeps the data point's lease from being renewed.
    """

    members: tuple[str, ...]
    config: str
    provided: bool
    service: tuple[str, ...] | None = None
    behind_barrier: bool = False


def acquisition(system: System, datum: str) -> Acquisition:
    """Return how a system activates one of its data points."""
    point = system.points[datum]
    provided = system.provider is not None
    config = as_json(point.config)
    return Acquisition(point.members, config, provided, service_of(system), datum in system.fenced)


def appended_units(old: Sequence[str] | None, new: Sequence[str] | None) -> Sequence[str]:
    """Return the units that a change adds at the end of a list, if it changes nothing else."""
    if not old or not new or new[: len(old)] != old:
        return ()
    return new[len(old) :]


def service_of(system: System) -> tuple[str, ...] | None:
    """Return `Acquisition.service` for a system."""
    return system.units if system.units or (system.provider and system.alive) else None


def recorded(down: Hook, members: tuple[str, ...], config: str) -> Acquisition:
    """Return how a data point was activated, given the hook that releases it."""
    service = down.units if down.units or down.service else None
    return Acquisition(members, config, down.provided, service)


def carries_over(old: Acquisition, new: Acquisition) -> bool:
    """Return whether a resource can stay active although its configuration changes.

    A hook may depend on anything in its config. For the provider only the resulting addresses
    count, and it moves an address itself if the detected interface is not the named one. Appended
    units start on top of the running ones.
    """
    if old.members != new.members:
        return False
    if old.provided and not new.provided:
        return False  # the provider maintains an address until its own release
    is_extended = bool(appended_units(old.service, new.service)) and not new.behind_barrier
    if old.service != new.service and not is_extended:
        return False  # only the recorded hook knows what to stop
    has_units = bool(old.service)
    if has_units and not new.provided:
        return True  # units do not receive the config
    if old.config == new.config:
        return True
    if not old.provided:
        return False  # a hook has acquired it, and may depend on what has changed
    return _same_addresses(old, new)


def _same_addresses(old: Acquisition, new: Acquisition) -> bool:
    """Return whether the provider makes the same addresses of two configs for the same members."""
    before = _place(old.config)
    after = _place(new.config)
    interfaces = {before["interface"], after["interface"]} - {None}
    other_interface = len(interfaces) > 1  # None, a detected interface, matches any
    return not other_interface and all(
        _address(member, before) == _address(member, after) for member in old.members
    )


def is_recreated(before: System, after: System) -> bool:
    """Return whether a system must release everything before it follows a change.

    The guard of an exclusive system holds the release calls for the resources that it started.
    """
    return before.exclusive != after.exclusive or (
        before.exclusive and _guarding(before) != _guarding(after)
    )


def _shared_settings(system: System) -> object:
    """Return the parts of an acquisition that all data points of a system have by default."""
    return as_json(system.config), system.provider, service_of(system)


def _guarding(system: System) -> object:
    """Return what decides whether the kernel, a process or a device ends an expired lease."""
    return system.provider, system.guarded, system.fence


def outdated(before: System, after: System | None) -> set[str]:
    """Return the data points that their owner must release in order to follow a change.

    :param before: the system as the owner sees it, as is `after`; None if it no longer lists it.
    """
    if after is None or is_recreated(before, after):
        return set(before.data)
    candidates: Iterable[str] = before.data
    if _shared_settings(before) == _shared_settings(after):
        # A data point that remains, and has no settings of its own, is then unchanged.
        plain = {*after.data}.difference(before.special, after.special)
        candidates = {*before.data} - plain
    return {
        datum
        for datum in candidates
        if datum not in after.points
        or not carries_over(acquisition(before, datum), acquisition(after, datum))
    }


def as_json(config: Mapping[str, Any]) -> str:
    """Return a hook config as the text that hooks receive and the state database stores."""
    return json.dumps(dict(config), sort_keys=True)


@lru_cache(maxsize=256)
def _place(config: str) -> Mapping[str, Any]:
    """Return the settings that locate an address, given a config as JSON."""
    values = json.loads(config)
    values.setdefault("label", False if marks() else DEFAULT_LABEL)
    return {name: value_of(OWN, values, name) for name in PLACE}


def _address(member: str, place: Mapping[str, Any]) -> object:
    """Return a value that differs if two places give a member a different address.

    That is the prefix length, label and virtual MAC that the address really has.
    """
    address = host(member)
    if address is None:
        return place  # it is no address, so any difference counts
    bits = 8 * len(address.packed)
    prefix = min(address.prefix or place["prefix"] or bits, bits)
    label = place["label"] if bits == 32 else None  # only IPv4 addresses have labels
    return prefix, label, str(place["virtual_mac"]).lower()
