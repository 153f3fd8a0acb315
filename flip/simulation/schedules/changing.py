"""Schedules that combine configuration changes with other faults."""

from __future__ import annotations

import base64
import copy
import random
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Any

from flip.config import Config
from flip.config.changes.rules import obstacles
from flip.config.sections.points import id_of
from flip.errors import ConfigError
from flip.simulation.faults import read
from flip.simulation.faults.units import SlowStop
from flip.simulation.scaling import configured
from flip.simulation.schedules.clusters import INTERFACE, STATE_HOOKS
from flip.simulation.schedules.schedule import Schedule
from flip.simulation.schedules.services import SERVICE_CHANGES, main_system

MOST = 3  # maximum number of changes per schedule
CALM = 0.4  # share of the schedules that keep at most two other faults
STALE = 0.2  # share of the changes that do not increment `config_version`
DISASTERS = 0.08  # share of consensus schedules in which at least half are confirmed down
DRAINS = 0.5  # share of the schedules with a second system in which a whole node is drained
TRIES = 20  # attempts to find a change that the cluster accepts
AFTER = 1.5  # minimum seconds from the last change to the end of the faults
QUICK_STOP = 0.075  # seconds; three such stops fit the shortest `hook_timeout`
SPARE = "eth1"  # the second interface of every machine
OTHER = "t"  # the system that is added and removed

Settings = dict[str, Any]
Edit = Callable[[random.Random, Settings], None]


def changing(
    rng: random.Random, schedule: Schedule, *, consensus: bool = False, services: bool = False
) -> Schedule:
    """Add configuration changes to a schedule, and drop the faults incompatible with them.

    :param consensus: make the changes with commands, reloads and restarts instead of a node-by-node
        file rollout.
    :param services: make half of the changes to the system's service.
    """
    ordinary = not main_system(dict(schedule.config)).get("exclusive")
    if consensus and ordinary and not services and rng.random() < 2 * DISASTERS:
        return _disaster(rng, schedule)
    faults = schedule.faults
    if rng.random() < CALM:
        faults = faults[: rng.randint(0, 2)]
    moments = sorted(round(rng.uniform(0.5, schedule.duration), 2) for _ in range(MOST))
    files: dict[str, Settings] = {}
    description = copy.deepcopy(dict(schedule.config))
    config = configured(schedule.config)
    for at in moments[: rng.randint(1, MOST)]:
        changes = CHANGES | BY_CONSENSUS if consensus else CHANGES
        if services and rng.random() < 0.5:
            changes = SERVICE_CHANGES
        found = random_change(rng, description, config, changes)
        if found is not None:
            what, description, config = found
            name = f"{len(files) + 1}-{what}"
            files[name] = description
            faults = (*faults, f"{_method(rng, what) if consensus else 'rollout'} {name}@{at}")
    duration = max(schedule.duration, round(moments[-1] + AFTER, 2))
    holders = [id for id, server in schedule.config["servers"].items() if "systems" in server]
    if services and "units" in main_system(dict(schedule.config)):  # so that releases overlap
        stop = QUICK_STOP if rng.random() < 0.5 and not ordinary else 1.5
        faults = (*faults, f"slow-stop {','.join(holders)}:{stop}s@0.4-{duration}")
    if any(name.endswith("-system") for name in files) and rng.random() < DRAINS:
        faults = (*faults, f"drain {rng.choice(holders)}@0.4-{duration}")
    fitting = tuple(_tolerable(faults, (schedule.config, *files.values())))
    return replace(schedule, faults=fitting, files=files, duration=duration)


def _method(rng: random.Random, what: str) -> str:
    if what == "key":
        return "rotate"
    return (
        "apply"
        if what in ("server", "regroup", "rename", "readdress")
        else rng.choice(("apply", "apply", "reload", "reload", "deploy"))
    )


def _disaster(rng: random.Random, schedule: Schedule) -> Schedule:
    """Force a minority to continue alone, and sometimes the other half afterwards."""
    first = copy.deepcopy(dict(schedule.config))
    ids = rng.sample([*first["servers"]], len(first["servers"]))
    left = ",".join(ids[: len(ids) // 2])
    lost = ",".join(ids[len(ids) // 2 :])
    versions = {}
    for number in range(3):
        first = copy.deepcopy(first)
        main_system(first)["data"].append(f"192.0.2.{60 + number}")
        versions[f"{number + 1}-more"] = first
    back = round(rng.uniform(15, 17), 2)
    faults = ["apply 1-more@2", f"reboot {lost}@6-{back}", f"confirm-down {lost}@11"]
    faults.append("apply 2-more@11.5")
    if len(ids) % 2 == 0 and rng.random() < 0.7:
        faults += [f"reboot {left}@14-{back + 12}", f"confirm-down {left}@{back + 6}"]
        faults.append(f"apply 3-more@{back + 6.5}")
    return replace(schedule, faults=tuple(faults), files=versions, duration=back + 13)


def _tolerable(faults: Iterable[str], descriptions: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    """Yield only the faults that the systems of all these configurations must tolerate."""
    found = [system for one in descriptions for system in one["cluster"]["system"].values()]
    exclusive = {bool(system.get("exclusive")) for system in found}
    for fault in faults:
        kind, _, what = fault.partition(" ")
        breaks = kind in ("fail-hook", "hang-hook") and "/down" in what and True in exclusive
        if kind in ("fail-stop", "slow-stop"):
            breaks = any(map(_needs_quick_stops, found)) and (
                kind == "fail-stop" or _is_slow(fault)
            )
        if not breaks and not (kind == "mistrust" and False in exclusive):
            yield fault


def _needs_quick_stops(system: Settings) -> bool:
    return bool(system.get("exclusive")) and "fence" not in system


def _is_slow(fault: str) -> bool:
    """Return whether a stop may outlast the shortest `hook_timeout` that a change sets."""
    slow = read(fault)
    return isinstance(slow, SlowStop) and slow.seconds > QUICK_STOP


def random_change(
    rng: random.Random, description: Settings, before: Config, changes: Mapping[str, Edit]
) -> tuple[str, Settings, Config] | None:
    """Return a random change's name, JSON and `Config`, or None if no allowed one was found."""
    for _ in range(TRIES):
        changed = copy.deepcopy(description)
        what = rng.choice(list(changes))
        changes[what](rng, changed)
        if changed == description:
            continue
        if rng.random() >= STALE:
            changed["config_version"] = description.get("config_version", 0) + 1
        try:
            after = configured(changed)
        except ConfigError:
            continue  # incompatible settings
        if what == "key" or next(obstacles(before, after), None) is None:
            return what, changed, after
    return None


def _another(rng: random.Random, system: Settings) -> str:
    """Return a random data point ID, which may have been used before."""
    number = rng.randrange(50, 60)
    return f"192.0.2.{number}" if "provider" in system else f"d{number}"


def _absent(system: Settings, text: str) -> list[str]:
    members = [
        one
        for point in system["data"]
        for one in (point if isinstance(point, list) else [id_of(point)])
    ]
    return [] if text in members else [text]


def _more(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    system["data"] += _absent(system, _another(rng, system))


def _in_front(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    system["data"][:0] = _absent(system, _another(rng, system))


def _less(rng: random.Random, description: Settings) -> None:
    data = main_system(description)["data"]
    if len(data) > 1:
        del data[rng.randrange(len(data))]


def _config(rng: random.Random, description: Settings) -> None:
    """Change the interface of one data point or of the whole system."""
    system = main_system(description)
    config = {"interface": rng.choice((INTERFACE, SPARE))}
    if rng.random() < 0.3:
        system["config"] = system.get("config", {}) | config
        return
    data = system["data"]
    number = rng.randrange(len(data))
    if isinstance(data[number], str):
        data[number] = {"id": data[number], "config": config}
    elif isinstance(data[number], dict):
        data[number]["config"] = config


def _hooks(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if "alive" in system:
        system[rng.choice(("alive", "down"))] = rng.choice(("ip_up", "ip_down", "another"))


def _times(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    description["gossip_interval"] = rng.choice((300, 500, 1000))
    description["ping_timeout"] = rng.choice((500, 1000, 1500))
    system["delay"] = rng.choice((0, 50, 300))
    if "alive" in system:
        system["hook_timeout"] = rng.choice((300, 600, 2000))
    if "shared_lease" in system.get("config", {}):
        system["config"]["shared_lease"] ^= True
    if system.get("exclusive"):
        system["lease"] = rng.choice((2000, 3000, 5000, 6000))
    elif "kernel_lease" in system.get("config", {}):
        system["config"]["kernel_lease"] = rng.choice((2000, 3000, 5000))
        system["config"]["wait_for_lease"] = rng.random() < 0.5


def _priority(rng: random.Random, description: Settings) -> None:
    rng.choice(list(description["servers"].values()))["priority"] = rng.randrange(4)


def _type(rng: random.Random, description: Settings) -> None:
    main_system(description)["type"] = rng.choice(("shard", "failover", "replicate"))


def _exclusive(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if system.pop("exclusive", False):
        system.pop("lease", None)
        system.pop("voters", None)
    else:
        system["exclusive"] = True


def _check(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if isinstance(checks := system.get("check"), list) and len(checks) > 1 and rng.random() < 0.7:
        del checks[rng.randrange(len(checks))]
    elif "check" in system and rng.random() < 0.5:
        del system["check"]
    else:
        interval = rng.choice((300, 1000))
        timeout = rng.choice((200, 500))
        system["check"] = {"tcp": "127.0.0.1:5432", "interval": interval, "timeout": timeout}


def _failback(rng: random.Random, description: Settings) -> None:
    main_system(description)["failback"] = rng.choice(
        ("auto", "manual", {"after": 1000}, {"after": 6000})
    )


def _other(rng: random.Random, description: Settings) -> None:
    """Add the second system, or remove it if it exists."""
    systems = description["cluster"]["system"]
    servers = description["servers"].values()
    if systems.pop(OTHER, None) is not None:
        for server in servers:
            if OTHER in server.get("systems", ()):
                server["systems"].remove(OTHER)
        return
    hooks = {"alive": "up", "down": "off", "hook_timeout": 500, **STATE_HOOKS}
    systems[OTHER] = hooks | {"type": "failover", "data": ["x", "y"]}
    if rng.random() < 0.5:
        systems[OTHER]["exclusive"] = True
    for server in servers:
        if "systems" in server and rng.random() < 0.8:
            server["systems"].append(OTHER)


def _server(rng: random.Random, description: Settings) -> None:
    """Add or remove a server."""
    servers = description["servers"]
    if len(servers) > 3 and rng.random() < 0.5:
        del servers[rng.choice(list(servers))]
        return
    number = next(number for number in range(9) if f"n{number}" not in servers)
    servers[f"n{number}"] = {"ip": f"10.0.0.{number + 1}", "port": 2200}
    if rng.random() < 0.8:
        servers[f"n{number}"]["systems"] = ["s"]


def _key(rng: random.Random, description: Settings) -> None:
    description["key"] = base64.b64encode(rng.randbytes(32)).decode()


def _regroup(rng: random.Random, description: Settings) -> None:
    """Give a data point a different ID, making it a new data point for the same resource."""
    data = main_system(description)["data"]
    number = rng.randrange(len(data))
    # A simulated host maps an address to one data point only.
    if isinstance(data[number], str) and "provider" not in main_system(description):
        data[number] = {"id": f"group{rng.randrange(1000)}", "members": [data[number]]}


CHANGES: dict[str, Edit] = {
    "more": _more,
    "front": _in_front,
    "less": _less,
    "config": _config,
    "hooks": _hooks,
    "times": _times,
    "priority": _priority,
    "type": _type,
    "exclusive": _exclusive,
    "check": _check,
    "failback": _failback,
    "system": _other,
    "server": _server,
}
BY_CONSENSUS = {"key": _key, "regroup": _regroup}
