"""Schedules that combine configuration changes with other faults.

The generator calls `changing` to add changes to a finished schedule. A description is the JSON of a
configuration file, and an `Edit` modifies one in place. Each changed description is stored in
`Schedule.files`, and a fault such as ``apply NAME@TIME`` activates it.

A seed must keep its schedule, so the order of the random draws must not change.
"""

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
from flip.simulation.faults.units import FailStop, SlowStop
from flip.simulation.scaling import configured
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.clusters import INTERFACE, STATE_HOOKS
from tests.simulated.campaign.services import SERVICE_CHANGES, is_killable, main_system

MOST = 3  # maximum number of changes per schedule
CALM = 0.4  # share of the schedules that keep at most two other faults
STALE = 0.2  # share of the changes that do not increment `config_version`
DISASTERS = 0.08  # share of consensus schedules in which at least half are confirmed down
DRAINS = 0.5  # share of the schedules with a second system in which a whole node is drained
TRIES = 20  # attempts to find a change that the cluster accepts
AFTER = 1.5  # minimum seconds from the last change to the end of the faults
QUICK_STOP = 0.075  # seconds; three such stops fit the shortest `hook_timeout`
_SLOW_STOP = 1.5  # seconds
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
    # Only ordinary systems have disasters, and they are half of all schedules.
    if consensus and ordinary and not services and rng.random() < 2 * DISASTERS:
        return _disaster(rng, schedule)
    faults = schedule.faults
    if rng.random() < CALM:
        faults = faults[: rng.randint(0, 2)]
    # `MOST` times are always drawn. Only the first few get a change, but the last sets the end.
    moments = sorted(round(rng.uniform(0.5, schedule.duration), 2) for _ in range(MOST))
    used_moments = moments[: rng.randint(1, MOST)]

    def edits() -> Mapping[str, Edit]:
        if services and rng.random() < 0.5:
            return SERVICE_CHANGES
        return (CHANGES | BY_CONSENSUS) if consensus else CHANGES

    files, activations = _draw_changes(rng, schedule, used_moments, edits, consensus=consensus)
    duration = max(schedule.duration, round(moments[-1] + AFTER, 2))
    background = _background_faults(rng, schedule, files, duration, services=services)
    faults = (*faults, *activations, *background)
    fitting = tuple(tolerable(faults, (schedule.config, *files.values())))
    return replace(schedule, faults=fitting, files=files, duration=duration)


def with_changes(
    rng: random.Random, schedule: Schedule, edits: Mapping[str, Edit], moments: Iterable[float]
) -> Schedule:
    """Add one of these edits by consensus near each moment; drop the faults that do not fit."""
    times = sorted(round(moment + rng.uniform(-2, 2), 2) for moment in moments)
    files, activations = _draw_changes(rng, schedule, times, lambda: edits, consensus=True)
    fitting = tolerable((*schedule.faults, *activations), (schedule.config, *files.values()))
    return replace(schedule, faults=tuple(fitting), files=files)


def _background_faults(
    rng: random.Random,
    schedule: Schedule,
    file_names: Iterable[str],
    duration: float,
    *,
    services: bool,
) -> list[str]:
    """Return the faults that last through all changes: slow stops, and the drain of a node."""
    system = main_system(dict(schedule.config))
    holders = [id for id, server in schedule.config["servers"].items() if "systems" in server]
    throughout = f"0.4-{duration}"  # the first change is at 0.5 s or later
    faults = []
    if services and "units" in system:  # so that releases overlap
        is_quick = rng.random() < 0.5 and system.get("exclusive")
        stop_seconds = QUICK_STOP if is_quick else _SLOW_STOP
        faults.append(f"slow-stop {','.join(holders)}:{stop_seconds}s@{throughout}")
    # A file's name ends with its kind of change; see `CHANGES`.
    has_second_system = any(name.endswith("-system") for name in file_names)
    if has_second_system and rng.random() < DRAINS:
        faults.append(f"drain {rng.choice(holders)}@{throughout}")
    return faults


def _draw_changes(
    rng: random.Random,
    schedule: Schedule,
    moments: Iterable[float],
    edits: Callable[[], Mapping[str, Edit]],
    *,
    consensus: bool,
) -> tuple[dict[str, Settings], list[str]]:
    """Return successive changed descriptions by name, and the faults that activate them."""
    files: dict[str, Settings] = {}
    activations = []
    description = copy.deepcopy(dict(schedule.config))
    config = configured(schedule.config)
    for at in moments:
        change = random_change(rng, description, config, edits())
        if change is None:
            continue
        kind, description, config = change
        name = f"{len(files) + 1}-{kind}"
        files[name] = description
        method = random_method(rng, kind) if consensus else "rollout"
        activations.append(f"{method} {name}@{at}")
    return files, activations


def random_method(rng: random.Random, kind: str) -> str:
    """Return the kind of fault that commits a kind of change by consensus."""
    if kind == "key":
        return "rotate"
    if kind in ("server", "regroup", "rename", "readdress"):
        return "apply"
    return rng.choice(("apply", "apply", "reload", "reload", "deploy"))


def _disaster(rng: random.Random, schedule: Schedule) -> Schedule:
    """Force a minority to continue alone, and sometimes the other half afterwards.

    The lost nodes lose power, the survivors confirm that and commit a change, and the lost nodes
    return. In an even cluster, the survivors may fail just before that, so that the other half
    commits a conflicting change.
    """
    description = copy.deepcopy(dict(schedule.config))
    ids = rng.sample([*description["servers"]], len(description["servers"]))
    survivors = ",".join(ids[: len(ids) // 2])
    lost = ",".join(ids[len(ids) // 2 :])
    files = {}
    for number in range(3):  # each file has one more data point than the one before
        description = copy.deepcopy(description)
        main_system(description)["data"].append(f"192.0.2.{60 + number}")
        files[f"{number + 1}-more"] = description
    back = round(rng.uniform(15, 17), 2)  # when the lost nodes return
    faults = [
        "apply 1-more@2",
        f"reboot {lost}@6-{back}",
        f"confirm-down {lost}@11",
        "apply 2-more@11.5",
    ]
    if len(ids) % 2 == 0 and rng.random() < 0.7:
        faults += [
            f"reboot {survivors}@14-{back + 12}",
            f"confirm-down {survivors}@{back + 6}",
            f"apply 3-more@{back + 6.5}",
        ]
    return replace(schedule, faults=tuple(faults), files=files, duration=back + 13)


def tolerable(faults: Iterable[str], descriptions: Iterable[Mapping[str, Any]]) -> Iterator[str]:
    """Yield only the faults that the systems of all these configurations must tolerate."""
    systems = [
        system
        for description in descriptions
        for system in description["cluster"]["system"].values()
    ]
    return (fault for fault in faults if not _breaks_assumptions(fault, systems))


def _breaks_assumptions(fault: str, systems: list[Settings]) -> bool:
    """Return whether a fault lies outside the guarantees of any of these systems."""
    kind, _, target = fault.partition(" ")
    if kind in ("fail-hook", "hang-hook"):  # exclusivity assumes that `down` succeeds
        return "/down" in target and any(system.get("exclusive") for system in systems)
    if kind in ("fail-stop", "slow-stop") and _names_killable_unit(fault):
        return False
    if kind == "fail-stop":
        return any(map(_needs_quick_stops, systems))
    if kind == "slow-stop":
        return any(map(_needs_quick_stops, systems)) and _is_slow(fault)
    if kind == "mistrust":  # only leases protect against a node that considers its peers dead
        return not all(system.get("exclusive") for system in systems)
    return False


def _needs_quick_stops(system: Settings) -> bool:
    """Return whether exclusivity depends on stops, because no fence would reset the host."""
    return bool(system.get("exclusive")) and "fence" not in system


def _names_killable_unit(fault: str) -> bool:
    stop = read(fault)
    return isinstance(stop, FailStop | SlowStop) and is_killable(stop.name or "")


def _is_slow(fault: str) -> bool:
    """Return whether a stop may outlast the shortest `hook_timeout` that a change sets."""
    slow = read(fault)
    return isinstance(slow, SlowStop) and slow.seconds > QUICK_STOP


def random_change(
    rng: random.Random, description: Settings, before: Config, changes: Mapping[str, Edit]
) -> tuple[str, Settings, Config] | None:
    """Return a random change's name, JSON and `Config`, or None if no allowed one was found.

    :param before: the parsed `description`.
    :param changes: the edits to choose from, by name.
    """
    for _ in range(TRIES):
        changed = copy.deepcopy(description)
        kind = rng.choice(list(changes))
        changes[kind](rng, changed)
        if changed == description:
            continue
        if rng.random() >= STALE:
            changed["config_version"] = description.get("config_version", 0) + 1
        try:
            after = configured(changed)
        except ConfigError:
            continue  # incompatible settings
        # A new key is an obstacle to other changes, but has its own procedure: `rotate`.
        if kind == "key" or next(obstacles(before, after), None) is None:
            return kind, changed, after
    return None


def _random_point(rng: random.Random, system: Settings) -> str:
    """Return a random data point ID, which may have been used before."""
    number = rng.randrange(50, 60)
    return f"192.0.2.{number}" if "provider" in system else f"d{number}"


def _unless_listed(system: Settings, text: str) -> list[str]:
    """Return `[text]`, or `[]` if the system already has that data point or group member."""
    members = []
    for point in system["data"]:
        if isinstance(point, list):
            members += point
        else:
            members.append(id_of(point))
    return [] if text in members else [text]


def _append_point(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    system["data"] += _unless_listed(system, _random_point(rng, system))


def _prepend_point(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    system["data"] = _unless_listed(system, _random_point(rng, system)) + system["data"]


def _remove_point(rng: random.Random, description: Settings) -> None:
    data = main_system(description)["data"]
    if len(data) > 1:
        del data[rng.randrange(len(data))]


def _change_interface(rng: random.Random, description: Settings) -> None:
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


def _change_hook(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if "alive" in system:
        system[rng.choice(("alive", "down"))] = rng.choice(("ip_up", "ip_down", "another"))


def _change_timings(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    description["gossip_interval"] = rng.choice((300, 500, 1000))
    description["ping_timeout"] = rng.choice((500, 1000, 1500))
    system["delay"] = rng.choice((0, 50, 300))
    if "alive" in system:
        system["hook_timeout"] = rng.choice((300, 600, 2000))
    if "shared_lease" in system.get("config", {}):
        system["config"]["shared_lease"] = not system["config"]["shared_lease"]
    if system.get("exclusive"):
        system["lease"] = rng.choice((2000, 3000, 5000, 6000))
    elif "kernel_lease" in system.get("config", {}):
        system["config"]["kernel_lease"] = rng.choice((2000, 3000, 5000))
        system["config"]["wait_for_lease"] = rng.random() < 0.5


def _change_priority(rng: random.Random, description: Settings) -> None:
    rng.choice(list(description["servers"].values()))["priority"] = rng.randrange(4)


def _change_topology(rng: random.Random, description: Settings) -> None:
    main_system(description)["type"] = rng.choice(("shard", "failover", "replicate"))


def _toggle_exclusive(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if system.pop("exclusive", False):
        system.pop("lease", None)
        system.pop("voters", None)
    else:
        system["exclusive"] = True


def _change_check(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    checks = system.get("check")
    if isinstance(checks, list) and len(checks) > 1 and rng.random() < 0.7:
        del checks[rng.randrange(len(checks))]
    elif "check" in system and rng.random() < 0.5:
        del system["check"]
    else:
        interval = rng.choice((300, 1000))
        timeout = rng.choice((200, 500))
        system["check"] = {"tcp": "127.0.0.1:5432", "interval": interval, "timeout": timeout}


def _change_failback(rng: random.Random, description: Settings) -> None:
    main_system(description)["failback"] = rng.choice(
        ("auto", "manual", {"after": 1000}, {"after": 6000})
    )


def _toggle_other_system(rng: random.Random, description: Settings) -> None:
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


def _change_servers(rng: random.Random, description: Settings) -> None:
    """Add or remove a server."""
    servers = description["servers"]
    if len(servers) > 3 and rng.random() < 0.5:
        del servers[rng.choice(list(servers))]
        return
    if "witness" in description and len(servers) == 3:  # flip refuses a witness for four
        return
    number = next(number for number in range(9) if f"n{number}" not in servers)
    servers[f"n{number}"] = {"ip": f"10.0.0.{number + 1}", "port": 2200}
    if rng.random() < 0.8:
        servers[f"n{number}"]["systems"] = ["s"]


def _change_key(rng: random.Random, description: Settings) -> None:
    description["key"] = base64.b64encode(rng.randbytes(32)).decode()


def _regroup(rng: random.Random, description: Settings) -> None:
    """Give a data point a different ID, making it a new data point for the same resource."""
    data = main_system(description)["data"]
    number = rng.randrange(len(data))
    # A simulated host maps an address to one data point only.
    if isinstance(data[number], str) and "provider" not in main_system(description):
        data[number] = {"id": f"group{rng.randrange(1000)}", "members": [data[number]]}


# The edits by kind. The kind is part of a file's name, and the order affects the draws.
CHANGES: dict[str, Edit] = {
    "more": _append_point,
    "front": _prepend_point,
    "less": _remove_point,
    "config": _change_interface,
    "hooks": _change_hook,
    "times": _change_timings,
    "priority": _change_priority,
    "type": _change_topology,
    "exclusive": _toggle_exclusive,
    "check": _change_check,
    "failback": _change_failback,
    "system": _toggle_other_system,
    "server": _change_servers,
}
BY_CONSENSUS = {"key": _change_key, "regroup": _regroup}
