"""Random services: the settings that give a system one, their faults and their changes.

A service is what a system runs for a data point apart from its VIPs: systemd units, or hooks.
The system is named "s", or "r" after the change "rename", and its settings are in milliseconds. A
seed must keep its schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import copy
import random
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from flip.config import System
from flip.config.sections.exclusive import FENCED_PARTS
from flip.config.sections.points import id_of
from flip.simulation.placement import units_of
from flip.simulation.scaling import configured
from tests.simulated.campaign.clusters import STATE_HOOKS

# Units for a system with one data point, and templates, which suit any number.
PLAIN = ("data.mount", "db.service", "pool.service")
TEMPLATES = ("data@.mount", "db@.service", "pool@.service")
HOOKS = 0.3  # share of the systems with VIPs whose service has hooks instead of units
VERIFIED = 0.5  # share of the services with `verify`
FENCED = 0.4  # share of the exclusive systems with a fence
_CRASH_INTERVAL = 2.2  # seconds; longer than the longest `check_interval` that a service gets
RENAMED = "r"  # the system's name after a renaming
SLOW = (0.7, 2.0, 6.0)  # seconds for a slow job: over any `hook_timeout`, and up to over a lease

# Milliseconds that keep a lease valid under `flip.config.sections.exclusive.shortest_lease`.
# With a provider, it must cover `ping_timeout`, a whole second, and the larger of `KERNEL_DELAY`
# and `hook_timeout` + `GUARD_DELAY`.
_LONGEST_HOOK_TIMEOUT = 600  # with `GUARD_DELAY`, this stays below `KERNEL_DELAY`
_LEASE_ABOVE_PING = 2000  # the rule needs 2100, but the drawn leases already satisfy it
# With a fence, it must be at least `FENCED_PARTS` * (`ping_timeout` + a whole second).
_WHOLE_SECOND = 1000
_FENCED_PING_TIMEOUT = 500

Settings = dict[str, Any]


def add_service(
    rng: random.Random, config: Settings, *, fenced: float = FENCED, single: float = 0.75
) -> None:
    """Give the system units, or hooks beside its provider.

    :param fenced: the probability that an exclusive system gets a fence.
    :param single: the probability that only one data point is kept.
    """
    system = config["cluster"]["system"]["s"]
    system["hook_timeout"] = min(
        system.get("hook_timeout", _LONGEST_HOOK_TIMEOUT), _LONGEST_HOOK_TIMEOUT
    )
    if rng.random() < single:
        del system["data"][1:]
    if "provider" in system and rng.random() < HOOKS:
        system |= {"alive": "start", "down": "stop"}
    else:
        for setting in ("alive", "down", "remove_on_start"):
            system.pop(setting, None)
        if "provider" not in system:
            system["data"] = [point for point in system["data"] if not isinstance(point, list)]
        _set_units(rng, system)
    system["check_interval"] = rng.choice((1000, 2000))
    if rng.random() < VERIFIED:
        _set_verify(rng, system)
    if "provider" in system and "lease" in system:
        system["lease"] = max(system["lease"], config["ping_timeout"] + _LEASE_ABOVE_PING)
    if system.get("exclusive") and rng.random() < fenced:
        config["ping_timeout"] = _FENCED_PING_TIMEOUT
        system |= {"fence": "watchdog", "lease": _fenced_lease(_FENCED_PING_TIMEOUT)}
    if rng.random() < 0.7:
        for setting in STATE_HOOKS:
            del system[setting]


def _fenced_lease(ping_timeout: int) -> int:
    """Return the shortest lease that a fence allows for a `ping_timeout` of 334 ms or more."""
    return FENCED_PARTS * (ping_timeout + _WHOLE_SECOND)


def _set_units(rng: random.Random, system: Settings) -> None:
    names = PLAIN if len(system["data"]) == 1 and rng.random() < 0.8 else TEMPLATES
    system["units"] = rng.sample(names, rng.choice((1, 2, 2, 3)))


def _set_verify(rng: random.Random, system: Settings) -> None:
    """Set `verify`; one address to test suits only one data point."""
    forms: list[object] = ["probe", {"run": "probe", "fall": 2}]
    if len(system["data"]) == 1:
        forms += [{"tcp": "127.0.0.1:5432", "timeout": 200, "fall": fall} for fall in (1, 2)]
    system["verify"] = rng.choice(forms)


def service_faults(
    rng: random.Random, config: Mapping[str, Any], duration: float, moments: Iterable[float]
) -> list[str]:
    """Return faults of the service, some of which begin near the given times."""
    system = configured(config).systems["s"]
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    units = [unit for datum in system.data for unit in units_of(system, datum)]
    kinds = _fault_kinds(system)
    times = [*moments, rng.uniform(0, duration)]
    if not kinds:
        return []
    faults: list[str] = []
    for kind in rng.choices(kinds, k=rng.randint(1, 4)):
        at = rng.choice(times) + rng.uniform(-1, 1)
        at = round(min(max(at, 0.001), duration - 0.01), 3)
        nodes = ",".join(holders) if rng.random() < 0.5 else rng.choice(holders)
        target = f"{nodes}/{rng.choice(units)}"
        if kind.endswith("-unit"):  # start-unit, crash-unit and hang-unit are single events
            faults += _unit_events(rng, kind, target, at, duration)
            continue
        if kind == "slow-stop" and system.exclusive and not system.fence:
            target += f":{system.hook_timeout / 4:g}s"  # all stops together must fit
        elif kind.startswith("slow-"):
            target += f":{rng.choice(SLOW)}s"
        faults.append(f"{kind} {target}@{at}-{round(rng.uniform(at + 0.005, duration), 3)}")
    return faults


def _fault_kinds(system: System) -> list[str]:
    """Return the kinds of fault that a system must tolerate, repeated to weight the choice."""
    kinds = []
    if system.units:
        kinds += ["fail-start", "slow-start", "slow-start", "slow-stop", "start-unit"]
        if system.fence or not system.exclusive:
            kinds += ["fail-stop"] * 2
    verifies = system.verify or system.verify_check
    if system.units or verifies:
        kinds += ["crash-unit"] * 3
    if verifies:
        kinds += ["hang-unit"] * 2
    return kinds


def _unit_events(
    rng: random.Random, kind: str, target: str, at: float, duration: float
) -> list[str]:
    """Return a fault without an end time; a crash sometimes happens three times."""
    count = rng.choice((1, 1, 3)) if kind == "crash-unit" else 1
    times = (round(at + _CRASH_INTERVAL * number, 3) for number in range(count))
    return [f"{kind} {target}@{time}" for time in times if time < duration]


def fence_faults(rng: random.Random, config: Mapping[str, Any], duration: float) -> list[str]:
    """Return faults of one node that only the watchdog device covers, or that must not reset it."""
    system = configured(config).systems["s"]
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    id = rng.choice((holders[0], *holders))
    at = round(rng.uniform(0.5, duration / 2), 3)
    lasting = f"{at}-{duration}"
    soon = f"{at}-{round(rng.uniform(at + 0.1, duration), 3)}"
    stuck = f"fail-stop {id}@{lasting}" if system.units else f"hang-hook {id}/down@{lasting}"
    slow = f"slow-stop {id}:{SLOW[-1]:g}s@{soon}" if system.units else stuck
    return rng.choice(
        (
            # The daemon and its guard both die.
            [f"kill {id}@{soon}", f"kill-guard {id}@{at}"],
            # The daemon and its guard both freeze.
            [f"freeze {id}@{soon}", f"freeze-guard {id}@{soon}"],
            # Only the guard is slow.
            [f"slow-guard {id}@{soon}"],
            # The node loses its lease, and its service stops late or never.
            [rng.choice((slow, stuck)), f"{rng.choice(('cut', 'kill'))} {id}@{lasting}"],
            # A planned handover, in which the service stops late or never.
            [slow, f"{rng.choice(('drain', 'leave'))} {id}@{lasting}"],
            # The watchdog device is unavailable.
            [f"no-watchdog {id}@{soon}"],
        )
    )


def kill_faults(rng: random.Random, config: Mapping[str, Any], duration: float) -> list[str]:
    """Return faults of an unfenced owner that only a kill covers, or that must cause none."""
    system = configured(config).systems["s"]
    units = (unit for datum in system.data for unit in units_of(system, datum))
    services = list(filter(is_killable, units))
    if not services:
        return []
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    id = rng.choice((holders[0], *holders))
    at = round(rng.uniform(0.5, 1), 3)  # early, so that the faults outlast a lease
    lasting = f"{at}-{duration}"
    target = f"{','.join(holders)}/{rng.choice(services)}"
    stop = rng.choice((f"fail-stop {target}", f"slow-stop {target}:{2 * SLOW[-1]:g}s"))
    causes = rng.choice(
        (["cut"], ["kill"], ["freeze"], ["cut", "slow-guard"], ["drain"], ["leave"])
    )
    return [f"{stop}@{lasting}", *(f"{cause} {id}@{lasting}" for cause in causes)]


def is_killable(unit: str) -> bool:
    """Return whether flip can end a unit's stop; that of a mount has to finish by itself."""
    return unit.endswith(".service")


def main_system(description: Settings) -> Settings:
    """Return the settings of the system that every schedule has."""
    systems: dict[str, Settings] = description["cluster"]["system"]
    return systems.get("s") or systems[RENAMED]


def _rename(rng: random.Random, description: Settings) -> None:
    systems = description["cluster"]["system"]
    old, new = ("s", RENAMED) if "s" in systems else (RENAMED, "s")
    systems[new] = systems.pop(old)
    for server in description["servers"].values():
        if "systems" in server:
            server["systems"] = [new if name == old else name for name in server["systems"]]


def _readdress(rng: random.Random, description: Settings) -> None:
    """Give the first data point a different VIP or name."""
    system = main_system(description)
    new = f"192.0.2.{rng.randrange(70, 80)}" if "provider" in system else f"e{rng.randrange(9)}"
    if new not in map(id_of, system["data"]):
        system["data"][0] = new


def _change_units(rng: random.Random, description: Settings) -> None:
    """Change the units, or add or remove the service beside the VIPs."""
    system = main_system(description)
    before = copy.copy(system)
    for setting in ("units", "alive", "down", "remove_on_start"):
        system.pop(setting, None)
    if "provider" not in system or rng.random() < 0.6:
        _set_units(rng, system)
    elif "alive" not in before and rng.random() < 0.5:
        system |= {"alive": "start", "down": "stop"}
    else:
        for setting in ("hook_timeout", "hook_concurrency", "verify"):
            system.pop(setting, None)


def _toggle_verify(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if system.pop("verify", None) is None:
        _set_verify(rng, system)


def _toggle_fence(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if system.pop("fence", None) is None:
        system |= {"fence": "watchdog", "lease": _fenced_lease(description.get("ping_timeout", 0))}


SERVICE_CHANGES: dict[str, Callable[[random.Random, Settings], None]] = {
    "rename": _rename,
    "readdress": _readdress,
    "units": _change_units,
    "verify": _toggle_verify,
    "fence": _toggle_fence,
}
