"""Random systems with `cloud`, the faults of their API, and the changes of the setting.

The main system is named "s", and a second one "u". A seed must keep its schedule, so the order of
the random draws must not change.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from flip.config.sections.points import id_of
from tests.simulated.campaign.alerts import ALERTS
from tests.simulated.campaign.changing import CHANGES, Edit
from tests.simulated.campaign.clusters import INTERFACE, STATE_HOOKS, WITNESS, Settings, cluster
from tests.simulated.campaign.roles import add_role
from tests.simulated.campaign.services import SERVICE_CHANGES, add_service, main_system

SIZES = [*[(3, 0, 1)] * 5, *[(3, 1, 1)] * 3, (3, 0, 3), (3, 1, 2), (4, 0, 2), (5, 1, 1)]
PAIRS = 0.2  # share of the ordinary clusters that are made pairs, besides those of `cluster`
INTERVALS = (1000, 2000, 2000, 4000, 35000)  # milliseconds; the last is the default
SECOND = "u"


def cloud_cluster(rng: random.Random, servers: int | None, *, exclusive: bool) -> Settings:
    """Return a cluster whose system "s" has the setting."""
    is_pair = servers is None and not exclusive and rng.random() < PAIRS
    servers = 2 if is_pair else servers
    config = cluster(rng, exclusive=exclusive, servers=servers, addresses=True, sizes=SIZES)
    if is_pair:
        config["witness"] = {"ping": [WITNESS]}
    system = config["cluster"]["system"]["s"]
    system["type"] = "failover"
    system["data"] = [point["id"] if isinstance(point, dict) else point for point in system["data"]]
    system["config"].pop("on_conflict", None)
    system["cloud"] = _setting(rng)
    if rng.random() < 0.2:
        add_service(rng, config, fenced=0.2)
    elif rng.random() < 0.7:
        for setting in STATE_HOOKS:
            del system[setting]
    if rng.random() < 0.1:
        add_role(rng, system)
    if rng.random() < 0.2:
        _add_second_system(rng, config)
    if rng.random() < 0.25:
        config["alert"] = dict(rng.choice(ALERTS))
    return config


def _setting(rng: random.Random) -> Settings:
    interval = rng.choice(INTERVALS)
    return {"api": "hetzner", "interval": interval, "timeout": rng.choice((2000, 15000))}


def _add_second_system(rng: random.Random, config: Settings) -> None:
    """Add a system with the reverse order, which mostly shares the worker of the first."""
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    for id in holders:
        config["servers"][id]["systems"].append(SECOND)
    config["cluster"]["system"][SECOND] = {
        "type": "failover",
        "provider": "address",
        "config": {"interface": INTERFACE},
        "data": ["192.0.2.200"],
        "order": holders[::-1],
        "cloud": _setting(rng) | {"api": rng.choice(("hetzner", "hetzner", "aws"))},
    }


def cloud_faults(
    rng: random.Random, config: Settings, duration: float, moments: Sequence[float]
) -> list[str]:
    """Return faults of the cloud, most of which begin near one of the given times."""
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    system = main_system(config)
    faults = []
    for _ in range(rng.randint(1, 3)):
        near = rng.choice(moments) + rng.choice((-8, -1, 0.1, 2)) * rng.random()
        at = round(min(max(rng.choice((near, near, near, 0)), 0.001), duration - 0.1), 3)
        span = f"{at}-{min(round(at + rng.choice((3, 15, 60)) * rng.uniform(0.5, 1), 3), duration)}"
        nodes = ",".join(rng.choice((holders, holders, holders[:1], [rng.choice(holders)])))
        target = f"{id_of(rng.choice(system['data']))}{rng.choice(('', f'/{rng.choice(holders)}'))}"
        pace = system["cloud"]["interval"] / 1000 + 1
        fight = (round(at + number * pace, 3) for number in range(8))
        faults += rng.choice(
            (
                *[[f"fail-api {nodes}:100%@{span}"]] * 4,
                [f"fail-api {nodes}:{rng.choice((30, 70))}%@{span}"],
                [f"read-only-api {nodes}@{span}"],
                [f"slow-api {nodes}:{rng.choice((500, 3000, 8000, 20000))}ms@{span}"],
                [f"slow-assign {rng.choice((500, 3000, 12000))}ms@{span}"],
                [f"reassign {target}@{at}"],
                [f"reassign {target}@{at}", f"pause {','.join(holders)}@{span}"],
                [f"reassign {target}@{time}" for time in fight if time < duration],
            )
        )
    return faults


def _toggle_cloud(rng: random.Random, description: Settings) -> None:
    system = main_system(description)
    if system.pop("cloud", None) is None:
        system["cloud"] = _setting(rng)


def _change_cloud(rng: random.Random, description: Settings) -> None:
    main_system(description)["cloud"] = _setting(rng) | {"api": rng.choice(("hetzner", "aws"))}


_GENERAL = ("more", "less", "config", "times", "priority", "exclusive", "check", "server")
CLOUD_CHANGES: dict[str, Edit] = {
    "cloud": _toggle_cloud,
    "cloud-again": _toggle_cloud,
    "api": _change_cloud,
    **{kind: CHANGES[kind] for kind in _GENERAL},
    **{kind: SERVICE_CHANGES[kind] for kind in ("rename", "readdress", "units")},
}
