"""Random schedules in which gossip and the VIPs have LANs that fail separately.

The main system is named "s", and a second one "u". A seed must keep its schedule, so the order of
the random draws must not change.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from flip.config.sections.points import id_of
from flip.simulation.faults import read
from flip.simulation.faults.lans import GATEWAY
from flip.simulation.lans import CLUSTER
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.changing import CHANGES, SPARE, Edit, with_changes
from tests.simulated.campaign.clusters import INTERFACE, STATE_HOOKS, WITNESS, Settings, cluster
from tests.simulated.campaign.services import SERVICE_CHANGES, add_service, main_system

SIZES = [*[(3, 0, 1)] * 4, *[(3, 1, 1)] * 2, (3, 0, 3), (3, 1, 2), (4, 0, 2), (4, 1, 1), (5, 1, 2)]
PAIRS = 0.25  # share of the ordinary clusters that are made pairs, besides those of `cluster`
UNDISTURBED = 0.2  # share of the schedules in which only ports fail
CHANGING = 0.25  # share of the schedules with changes of the configuration
FIRST_GATEWAY = "192.168.0.254"  # that of `INTERFACE`
SECOND = "u"
LASTING = ("kill", "reboot", "reboot", "leave", "freeze", "cut", "cut-one-way")


def with_two_networks(seed: int, servers: int | None) -> Schedule:
    """Return the schedule for a seed; odd seeds have an exclusive system."""
    rng = random.Random(seed)
    config = _cluster(rng, servers, exclusive=bool(seed % 2))
    lans = {name: rng.random() < 0.7 for name in (INTERFACE, SPARE)}
    if "witness" in config and lans[INTERFACE]:
        config["witness"]["ping"] = rng.choice(
            ([WITNESS], [FIRST_GATEWAY], [WITNESS, FIRST_GATEWAY])
        )
    draw = _Draw(rng, config, lans)
    faults = [fault for _ in range(rng.randint(1, 3)) for fault in draw.episode()]
    if rng.random() >= UNDISTURBED:
        faults += [draw.disturbance() for _ in range(rng.randint(1, 4))]
    if rng.random() < 0.15:
        faults.append(f"no-second-path {draw.nodes()}@0.001-{draw.end:.3f}")
    duration = round(max(read(fault).span.last for fault in faults) + 0.1, 1)
    schedule = Schedule(config, seed, duration, tuple(faults), lans=lans)
    if rng.random() < CHANGING:
        moments = [min(rng.choice(draw.moments), duration - 2.5) for _ in range(rng.randint(1, 2))]
        schedule = with_changes(rng, schedule, _CHANGES, moments)
    in_order = sorted(schedule.faults, key=lambda fault: read(fault).span.begin)
    return Schedule(config, seed, duration, tuple(in_order), files=schedule.files, lans=lans)


def _cluster(rng: random.Random, servers: int | None, *, exclusive: bool) -> Settings:
    is_pair = servers is None and not exclusive and rng.random() < PAIRS
    servers = 2 if is_pair else servers
    config = cluster(rng, exclusive=exclusive, servers=servers, addresses=True, sizes=SIZES)
    if is_pair:
        config["witness"] = {"ping": [WITNESS]}
    system = main_system(config)
    if rng.random() < 0.2:
        system["data"] = [f"2001:db8::{number + 1}" for number in range(len(system["data"]))]
    if rng.random() < 0.25:
        add_service(rng, config, fenced=0.2)
    elif rng.random() < 0.7:
        for setting in STATE_HOOKS:
            del system[setting]
    if rng.random() < 0.3:
        _add_second_system(rng, config)
    return config


def _add_second_system(rng: random.Random, config: Settings) -> None:
    """Add a system with the reverse order, on a second link or on the cluster's LAN."""
    holders = [id for id, server in config["servers"].items() if "systems" in server]
    for id in holders:
        config["servers"][id]["systems"].append(SECOND)
    interface, vip = rng.choice(((SPARE, "192.168.1.200"), (CLUSTER, "10.0.0.200")))
    config["cluster"]["system"][SECOND] = {
        "type": "failover",
        "provider": "address",
        "config": {"interface": interface},
        "data": [vip],
        "order": holders[::-1],
    }


class _Draw:
    """A source of faults for one cluster.

    :ivar moments: the times at which ports fail or return, or a verdict is due.
    :ivar end: when the last episode ends.
    """

    def __init__(self, rng: random.Random, config: Settings, lans: dict[str, bool]) -> None:
        self._rng = rng
        self._system = main_system(config)
        self._lans = lans
        self._ids: list[str] = list(config["servers"])
        self._holders = [id for id in self._ids if "systems" in config["servers"][id]]
        systems = config["cluster"]["system"].values()
        self._links = sorted({system["config"]["interface"] for system in systems} - {CLUSTER})
        self.moments: list[float] = []
        self.end = self._system.get("lease", 0) / 1000 + 4  # by then, the cluster has settled

    def nodes(self, ids: Sequence[str] = ()) -> str:
        """Return mostly one node, by default of all."""
        ids = ids or self._ids
        count = 1 if self._rng.random() < 0.75 else self._rng.randint(1, len(ids))
        return ",".join(self._rng.sample(ids, count))

    def episode(self) -> list[str]:
        """Return the failure of some ports, which follows the previous one or overlaps it."""
        rng = self._rng
        overlaps = self.moments and rng.random() < 0.5
        begin = rng.uniform(self.moments[0], self.end) if overlaps else self.end + rng.uniform(1, 5)
        end = begin + rng.choice((1, 3, 8, 8, 14)) * rng.uniform(0.7, 1.3)
        self.moments += [begin, min(begin + 2, end), rng.uniform(begin, end), end]
        self.end = max(self.end, end)
        link = rng.choice(self._links)
        name, ids = rng.choice(((link, self._holders), (CLUSTER, self._ids)))
        span = f"{begin:.3f}-{end:.3f}"
        gateway = [GATEWAY] if self._lans.get(name) else []
        one = rng.choice((ids[0], ids[1], rng.choice(ids)))
        switch = f"dead-port {','.join([*ids, *rng.choice(([], gateway))])}/{name}@{span}"
        late = f"dead-port {one}/{name}@{begin:.3f}-{end + rng.choice((0.5, 1, 4)):.3f}"
        carrier = f"cluster-link {self.nodes()}" if name == CLUSTER else f"link {one}/{name}"
        blocked = f"dead-port {one}/{name}@{begin:.3f}-{end + rng.uniform(1, 8):.3f}"
        some = f"dead-port {self.nodes(ids)}/{name}@{span}"
        dead_gateway = [f"dead-port {host}/{name}@{begin - 1:.3f}-{end:.3f}" for host in gateway]
        return rng.choice(
            (
                *[[f"dead-port {one}/{name}@{span}"]] * 3,
                *[[switch]] * 3,
                [some],
                [some, *dead_gateway],
                [switch, late],
                [f"{carrier}@{span}"],
                [f"{carrier}@{span}", blocked],  # as by spanning tree
            )
        )

    def disturbance(self) -> str:
        """Return a fault or a command of any other kind, near one of the `moments`."""
        rng = self._rng
        at = rng.choice(self.moments) + rng.choice((0.3, 0.3, 2)) * rng.uniform(-1, 1)
        span = f"{at:.3f}-{at + rng.choice((0.5, 2, 6)) * rng.uniform(0.5, 1.5):.3f}"
        holder = rng.choice(self._holders)
        node = rng.choice((holder, rng.choice(self._ids)))
        return rng.choice(
            (
                *(f"{kind} {node}@{span}" for kind in LASTING),
                *[f"upgrade {self.nodes()}@{at:.3f}"] * 3,
                f"restart {self.nodes()}@{at:.3f}",
                f"restart-empty {node}@{at:.3f}",
                f"cut {'/'.join(rng.sample(self._ids, 2))}@{span}",
                f"drain {holder}@{span}",
                f"pause {holder}@{span}",
                f"{rng.choice(('link', 'unplug'))} {holder}/{INTERFACE}@{span}",
                f"vanish {holder}/{id_of(self._system['data'][0])}@{at:.3f}",
                f"loss {rng.choice((10, 30, 60))}%@{span}",
                f"latency 1-{rng.choice((30, 300, 3000))}ms@{span}",
                f"{rng.choice(('duplicate', 'reorder'))} 30%@{span}",
                f"no-second-path {self.nodes()}@{span}",
            )
        )


def _toggle_probes(rng: random.Random, description: Settings) -> None:
    config = main_system(description)["config"]
    config["peer_probes"] = not config.get("peer_probes", True)


_GENERAL = ("more", "less", "config", "times", "priority", "type", "exclusive", "system", "server")
_CHANGES: dict[str, Edit] = {
    "probes": _toggle_probes,
    **{kind: CHANGES[kind] for kind in _GENERAL},
    "rename": SERVICE_CHANGES["rename"],
}
