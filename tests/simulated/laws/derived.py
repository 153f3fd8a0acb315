"""Finds values that a node derived from its configuration at startup, and did not update."""

from collections import deque
from collections.abc import Mapping
from enum import Enum
from functools import cache

from twisted.internet.task import LoopingCall

PLAIN = (str, bytes, int, float, bool, type(None), Enum, frozenset)
MISSING = "(missing)"
# Attributes that record the past, so that they differ between a changed node and a new one.
HISTORY = {
    "previous",
    "_former",
    "loaded",  # includes the file as it was last read
    "page",  # the stored consensus state
    "record",  # the gossiped state, which is still incomplete at startup
    "_fitting",  # the same, encoded
    "contents",  # of the state database
    "_all_due",
    "_asked",
    "_ping_deferred",  # until the guard has answered its outstanding ping
    "_last_attempt",
    "_timeout_set_for",
    "_owned",  # the routes that flip removes if it finds them
    "_interfaces",  # detected after the start
    "_is_starting_with_witness",  # until the node is first ready
    "_held_down",
    "_undecided",
    "_fault_ages",
    "_abandoned",  # by the previous run, under its names
    "_hold_down_until",  # a voter without stored grants is silent after its start
    "hold_down",
}
# A held resource is still owed the `on_release` call of an earlier configuration.
OWED = {("parts", "state_hooks", "_duties"), ("parts", "state_hooks", "_listing")}
# After the last fence is removed, the timeout stays for what is still being released.
KEPT = {("guard", "fencing", "wanted"), ("guard", "fencing", "keeper", "_wanted_delay")}
EVENTS = ("journal", "_writer", "_history")  # their texts describe the past
COUNTER = ("_eligibility", "version")  # of the changes so far
RANDOM = ("consensus", "_loop", "interval")
# The longest hook timeout never drops, because hooks of an earlier configuration may still run.
ONLY_RISES = {("guard", "_processes", "longest"), ("guard", "_fallback", "_lock", "longest")}


@cache
def slots(cls):
    return [name for base in cls.__mro__ for name in vars(base).get("__slots__", ())]


@cache
def kind(cls):
    """Return how `snapshot` treats the instances of a class; None if it skips them."""
    module = cls.__module__
    if issubclass(cls, PLAIN) or module.startswith("flip.config"):
        return "value"
    if issubclass(cls, set):
        return "set"
    if issubclass(cls, dict):
        return "mapping"
    if issubclass(cls, tuple | list):
        return "sequence"
    own = module.startswith("flip.") and not module.startswith("flip.simulation")
    return "object" if own or cls is LoopingCall else None


def snapshot(node):
    """Return every plain value that can be reached from a node, by its shortest path."""
    # These lists have the parts by position, and `parts` has the same ones by name.
    attributes = vars(node) | {"_ordered": (), "_started": ()}
    values, seen, queue = {}, set(), deque([((), attributes)])
    while queue:
        path, value = queue.popleft()
        match kind(type(value)):
            case "value":
                values[path] = value
            case "set":
                values[path] = frozenset(value)
            case None:
                pass
            case _ if id(value) not in seen or not value:
                seen.add(id(value))
                values[path] = kind(type(value))
                queue.extend(((*path, key), child) for key, child in children(value))
    return values


def children(value):
    if isinstance(value, dict):
        return [(key, child) for key, child in value.items() if isinstance(key, str | tuple)]
    if isinstance(value, tuple | list):
        return enumerate(value)
    if isinstance(value, LoopingCall):
        return [("interval", value.interval)] if value.running else []
    attributes = {name: getattr(value, name, None) for name in slots(type(value))}
    return sorted((attributes | getattr(value, "__dict__", {})).items())


def below(values, path):
    """Return the contents of a container; one whose contents have changed is not stale."""
    return {child: value for child, value in values.items() if child[: len(path)] == path}


def stale(started: Mapping, before: Mapping, after: Mapping, fresh: Mapping):
    """Return the paths whose value depends on the configuration, but has never changed.

    :param started: the snapshot of a node that has just started with the old configuration.
    :param before: that of the same node before the change.
    :param after: that of the same node after the change.
    :param fresh: that of a node that has just started with the new configuration.
    """
    found = []
    for path, value in started.items():
        if value == before.get(path, MISSING) == after.get(path, MISSING):
            # A part that is no longer needed may stay, but not an entry for something removed.
            expected = fresh.get(path, MISSING if fresh.get(path[:-1]) == "mapping" else value)
            if (
                expected != value
                and "object" not in (value, expected)
                and HISTORY.isdisjoint(path)
                and (expected != MISSING or below(started, path) == below(after, path))
                and path[:3] != EVENTS
                and path[-2:] != COUNTER
                and path[-3:] != RANDOM
                and not (expected == 0 and path in KEPT)
                and not (path in ONLY_RISES and expected < value)
                and not (expected == MISSING and path[:3] in OWED)
            ):
                name = ".".join(map(str, path))
                found.append(f"stale {name}: {value!s:.60} instead of {expected!s:.60}")
    return found
