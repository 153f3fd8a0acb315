"""Random changes on one side of a partition, while an owner with `hold` is on the other (E16).

The owner is cut off alone, or with a second voter that keeps renewing its lease. The operator then
removes servers, changes the voters and moves the resource, and repeats a refused change until it is
committed. No node is confirmed down, so every guarantee applies. The nodes return one by one.

A seed must keep its schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import random
from collections.abc import Sequence

from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.clusters import INTERFACE
from tests.simulated.campaign.fenced_changes import MOVES, OWNER, Settings, edited, fenced_cluster

LEASE = 9.0  # seconds; long enough for two changes after the owner has been voted down
FOUNDED = 3.0  # seconds after which the first revision is committed
CUT = 15.0  # seconds after which the owner serves, and the voters may change
VERDICT = 2.5  # seconds in which the nodes that are cut off are voted down
FEWEST_SERVERS = 5  # so that two of them are a minority


def with_hold_changes(seed: int, servers: int | None) -> Schedule:
    """Return a schedule in which the cluster is changed while the owner is cut off.

    :param servers: the cluster size, which is raised to `FEWEST_SERVERS`.
    """
    rng = random.Random(seed)
    config = _cluster(rng, max(servers or 0, FEWEST_SERVERS))
    *others, neighbour = (id for id in config["servers"] if id != OWNER)
    is_alone = rng.random() < 0.3
    minority = [OWNER] if is_alone else [OWNER, neighbour]
    majority = ",".join([*others, neighbour] if is_alone else others)
    file = config | {"config_version": 1}
    files = {"first": file}
    faults = [f"apply first@{FOUNDED:g}"]
    if not is_alone and rng.random() < 0.4:  # the minority misses a change of voters
        file = files["voter"] = edited(file, ["voter"])
        faults += [f"no-tcp {','.join(minority)}@{CUT - 3:g}-{CUT:g}", f"force voter@{CUT - 2:g}"]
    now = CUT + VERDICT
    for edits in _changes(rng, is_alone=is_alone):
        name = f"{len(files)}-{'+'.join(edits)}"
        file = files[name] = edited(file, edits)
        faults.append(f"apply {name}@{now:.2f}")
        now += rng.uniform(0.1, 0.4) * LEASE
    ends = {id: now + rng.uniform(1, 4) * LEASE for id in minority}
    faults += [f"cut {id}/{majority}@{CUT:g}-{end:.2f}" for id, end in ends.items()]
    return Schedule(config, seed, round(max(ends.values()) + 0.1, 1), tuple(faults), files=files)


def _cluster(rng: random.Random, count: int) -> Settings:
    """Return a file whose voters are the owner, the next owner and the last server."""
    file = fenced_cluster(count)
    system = file["cluster"]["system"]["s"]
    owner, heir, *_, last = file["servers"]
    system |= {"on_isolation": "hold", "lease": round(1000 * LEASE), "voters": [owner, heir, last]}
    if rng.random() < 0.25:
        return file
    if rng.random() < 0.5:
        del system["alive"], system["down"], system["fence"], system["hook_timeout"]
        system |= {"provider": "address", "config": {"interface": INTERFACE}}
        return file
    return edited(file, ["fence"])


def _changes(rng: random.Random, *, is_alone: bool) -> list[Sequence[str]]:
    """Return the edits of each change.

    Without a majority of the voters, flip accepts different ones only for a renamed system.
    """
    if is_alone:
        edits = rng.sample(["remove-owner", rng.choice(MOVES)], 2)
        return [edits] if rng.random() < 0.3 else [[edit] for edit in edits]
    removals = rng.sample(["remove-owner", "remove-last"], rng.randint(1, 2))
    if rng.random() < 0.6:
        return [["rename", *removals]]
    return [["rename", removal] for removal in removals]
