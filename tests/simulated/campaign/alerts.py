"""Random schedules with `alert`, whose faults last long enough to be reported.

An *incident* is a set of faults that is meant to make some node CRITICAL. A schedule has one, which
may come back, and some faults of processes and deliveries around the time when its report is due.
A seed must keep its schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import random

from flip.simulation.faults import read
from flip.simulation.inbox import destination_names
from flip.simulation.scaling import configured
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.clusters import WITNESS, Settings, cluster
from tests.simulated.campaign.services import add_service

SIZES = [*[(3, 1, 2)] * 4, *[(3, 0, 2)] * 4, (4, 0, 2), (5, 0, 2)]  # see `clusters.SIZES`
PAIRS = 0.2  # share of the ordinary clusters that are made pairs, besides those of `cluster`
RELAPSES = 0.3  # share of the schedules in which the incident comes back
LONG = 0.25  # share of those in which it then outlasts the 5 minutes of a report
DELIVERY_FAULTS = 0.45  # share of the schedules
AFTERMATH = 16.0  # seconds, so that the report of a problem that has lasted 30 s falls due
ALERTS: tuple[Settings, ...] = (
    {"mail": "ops@example.org"},
    {"mail": "ops@example.org", "webhook": "https://chat.example.org/hook"},
    {"mail": ["ops@example.org", "duty@example.org"], "run": "page"},
)


def with_alerts(seed: int, servers: int | None) -> Schedule:
    """Return the schedule for a seed; odd seeds have an exclusive system."""
    rng = random.Random(seed)
    config = _alerting_cluster(rng, servers, exclusive=bool(seed % 2))
    if seed % 3:  # fewer probes to simulate, and slower news between the nodes
        config["gossip_interval"] = 2000
    incident = _incident(rng, config)
    spans = _spans(rng)
    faults = [_during(fault, begin, end) for begin, end in spans for fault in incident]
    for _ in range(rng.choice((0, 1, 1, 2))):
        begin, _ = rng.choice(spans)
        faults.append(_disturbance(rng, config, begin + rng.uniform(-8, 35)))
    duration = max(read(fault).span.last for fault in faults) + AFTERMATH
    if rng.random() < DELIVERY_FAULTS:
        begin = rng.choice(spans)[0] + rng.uniform(-8, 15)
        end = begin + rng.uniform(15, 65)
        faults.append(_during(_delivery_fault(rng, config), begin, end))
        duration = max(duration, end + 30 + AFTERMATH)
    faults.sort(key=lambda fault: read(fault).span.begin)
    return Schedule(config, seed, round(duration, 1), tuple(faults))


def _alerting_cluster(rng: random.Random, servers: int | None, *, exclusive: bool) -> Settings:
    is_pair = servers is None and not exclusive and rng.random() < PAIRS
    config = cluster(rng, exclusive=exclusive, servers=2 if is_pair else servers, sizes=SIZES)
    if is_pair:
        config["witness"] = {"ping": [WITNESS]}
    system = config["cluster"]["system"]["s"]
    if rng.random() < 0.25:
        add_service(rng, config, fenced=0.0)
    elif rng.random() < 0.5:
        system.setdefault("check", {"tcp": "127.0.0.1:5432", "interval": 2000, "timeout": 500})
    if exclusive:  # a long one delays failovers, and has few renewals to simulate
        system["lease"] = rng.choice((6000, 10000, 20000))
    config["alert"] = dict(rng.choice(ALERTS))
    return config


def _spans(rng: random.Random) -> list[tuple[float, float]]:
    """Return when each occurrence of the incident begins and ends."""
    lengths = [rng.uniform(32, 60)]
    if rng.random() < RELAPSES:
        lengths[:0] = (rng.uniform(15, 40) for _ in range(rng.choice((1, 1, 2))))
        if rng.random() < LONG:
            lengths[-1] = rng.uniform(300, 340)
    spans = []
    begin = rng.uniform(10, 35)
    for length in lengths:
        spans.append((begin, begin + length))
        begin += length + rng.uniform(4, rng.choice((15, 40)))
    return spans


def _incident(rng: random.Random, config: Settings) -> list[str]:
    """Return the faults of an incident, without their times."""
    system = config["cluster"]["system"]["s"]
    ids = rng.sample(list(config["servers"]), len(config["servers"]))
    holders = [id for id in ids if "systems" in config["servers"][id]]
    all_holders = ",".join(holders)
    ending = rng.choice(("kill", "reboot", "leave", "poweroff", "freeze"))
    no_witness = [f"no-witness {ids[0]}"] if "witness" in config else []
    outages = ["fail-start {}" if "units" in system else "fail-hook {}/alive"]
    if "check" in system:
        outages += ["fail-check {}/s", "fail-check {}/s", "hang-check {}/s"]
    if "provider" in system:
        outages.append("link {}")
    outage = rng.choice(outages).format(all_holders)
    # A start that fails does no harm until an owner is lost.
    needs_failover = outage.startswith(("fail-start", "fail-hook"))
    lost_owner = f"reboot {rng.choice(('n0', 'n1'))}"
    incidents = [
        [f"{ending} {','.join(ids[len(ids) // 2 :])}", *no_witness],
        [f"{rng.choice(('cut', 'cut', 'cut-one-way'))} {ids[0]}", *no_witness],
        [f"cut {'/'.join(ids)}", *no_witness],
        [outage, lost_owner],
        *[[outage, lost_owner] if needs_failover else [outage]] * 2,
    ]
    if len(holders) < len(ids):
        incidents.append([f"{ending} {all_holders}"])
    if not system.get("exclusive"):  # exclusivity assumes that a release succeeds
        stuck = "fail-stop {}" if "units" in system else "fail-hook {}/down"
        incidents.append([stuck.format(holders[0]), f"drain {holders[0]}/s"])
    return rng.choice(incidents)


def _disturbance(rng: random.Random, config: Settings, begin: float) -> str:
    """Return a fault that may hit the node whose turn it is to report."""
    ids = list(config["servers"])
    id = rng.choice((ids[0], *ids))
    if rng.random() < 0.35:
        return f"{rng.choice(('restart', 'restart-empty', 'upgrade', 'upgrade'))} {id}@{begin:.3f}"
    faults = [f"{kind} {id}" for kind in ("kill", "reboot", "leave", "freeze", "cut")]
    faults += [f"cut {'/'.join(rng.sample(ids, 2))}", f"step {id}:{rng.choice('+-')}3600s"]
    return _during(rng.choice(faults), begin, begin + rng.uniform(2, 35))


def _delivery_fault(rng: random.Random, config: Settings) -> str:
    ids = list(config["servers"])
    destination = rng.choice(destination_names(configured(config)))
    names = rng.choice((ids[:1], rng.sample(ids, len(ids) - 1), ids, [destination]))
    return f"{rng.choice(('fail-alert', 'hang-alert'))} {','.join(names)}"


def _during(fault: str, begin: float, end: float) -> str:
    return f"{fault}@{begin:.3f}-{end:.3f}"
