"""Random clusters with a history: drains, failing checks, pending failbacks and more."""

import random
from typing import Any, NamedTuple

from flip.simulation.faults import read, schedule_faults
from flip.simulation.placement import DETECTED, SUBNETS
from flip.simulation.world import World

BEGIN = 4  # seconds after the start at which the history begins
STABLE = 16  # seconds after the start at which the cluster is at rest in its state
WITNESS = "10.0.0.254"
FENCED = 0.08  # the share of fenced systems among those that could be exclusive
CLOUDS = 0.3  # the share of the systems with VIPs
FAILBACKS = ("auto", "manual", {"after": 16_000}, {"after": 600_000})


class State(NamedTuple):
    """A configuration file, and the faults that happen to the cluster before `STABLE`."""

    seed: int
    file: dict[str, Any]
    faults: tuple[str, ...]

    def world(self):
        """Return the started cluster at time 0, with the faults scheduled; close it afterwards."""
        world = World(self.file, self.seed)
        world.agree(self.file)
        for machine in world.machines.values():
            for name in (DETECTED, "eth1"):  # for changes that name or detect an interface
                machine.stack.plug_in(name)
            machine.stack.configure(*SUBNETS)
        schedule_faults(world, map(read, self.faults))
        world.start()
        return world


def generate(seed):
    rng = random.Random(f"state {seed}")
    file = cluster(rng)
    faults = history(rng, file)
    rng = random.Random(f"services {seed}")
    for name, one in file["cluster"]["system"].items():
        if rng.random() < 0.3 and not any(fault.startswith("fail-hook") for fault in faults):
            add_service(rng, name, one)
    use_cloud(random.Random(f"cloud {seed}"), file)
    return State(seed, file, (*faults, *follow_primary(random.Random(f"role {seed}"), file)))


def use_cloud(rng, file):
    """Have a cloud route the VIPs of some systems."""
    for system in file["cluster"]["system"].values():
        if "provider" in system and rng.random() < CLOUDS:
            system |= {"type": "failover", "cloud": "hetzner"}


def follow_primary(rng, file):
    """Give some failover systems a role check; return their promotions of a second primary."""
    for name, system in file["cluster"]["system"].items():
        if system["type"] == "failover" and rng.random() < 0.4:
            role = {"name": "role", "tcp": "127.0.0.1:79", "role": True}
            system["check"] = [*system.get("check", ()), role | {"interval": 2000, "fall": 1}]
            ids = [id for id, one in file["servers"].items() if name in one["systems"]]
            if rng.random() < 0.5:
                yield f"promote {rng.choice(ids)}/{name}@{BEGIN + 1}"


def units(rng, name, data):
    """Return one or two units that only this system has."""
    at = "" if len(data) == 1 and rng.random() < 0.7 else "@"
    return rng.sample([f"{name}{at}.mount", f"{name}{at}.service"], rng.randint(1, 2))


def add_service(rng, name, system):
    """Give a system units, or hooks beside its provider, and perhaps `verify` as a check."""
    if "provider" in system and rng.random() < 0.4:
        system |= {"alive": "start", "down": "stop"}
    else:
        for setting in ("alive", "down"):
            system.pop(setting, None)
        system["units"] = units(rng, name, system["data"])
        system["hook_timeout"] = 1000  # with the default, the first lease comes after `STABLE`
    if rng.random() < 0.4:
        system["verify"] = {"tcp": "127.0.0.1:5432"}


def server(number, systems):
    return {"ip": f"10.0.0.{number + 1}", "port": 2200, "systems": systems}


def checks(rng):
    """Return a mandatory check, one with a penalty, or both."""
    timing = {"interval": 2000, "fall": 1, "rise": 1}
    main = {"name": "main", "tcp": "127.0.0.1:80", **timing}
    minor = {"name": "minor", "tcp": "127.0.0.1:81", "penalty": 10, **timing}
    return rng.choice([[main], [minor], [main, minor]])


def cluster(rng):
    ids = [f"n{number}" for number in range(rng.choice([2, 3, 3, 3, 3, 4]))]
    file = {"key": "secret", "servers": {id: server(n, []) for n, id in enumerate(ids)}}
    if len(ids) % 2 == 0:
        file["witness"] = {"ping": [WITNESS]}
    systems = {}
    for number, name in enumerate(["s", "t"][: rng.randint(1, 2)]):
        for id in rng.sample(ids, rng.choice([2, len(ids), len(ids)])):
            file["servers"][id]["systems"].append(name)
        systems[name] = system(rng, number, leases="witness" not in file)
    return file | {"cluster": {"system": systems}}


def system(rng, number, *, leases):
    """Return a system, whose data points are 198.18.NUMBER.11 and following."""
    data = [f"198.18.{number}.{n + 11}" for n in range(rng.randint(1, 3))]
    found = {"type": rng.choice(["shard", "shard", "failover", "replicate"]), "data": data}
    single = found["type"] != "replicate"
    if single and rng.random() < 0.4:
        found |= {"provider": "address", "config": {"interface": "eth0"}}
    else:
        found |= {"alive": "start", "down": "stop", "alive_attempts": 1}
    if single and leases and (draw := rng.random()) < 0.25:
        found["exclusive"] = True
        found |= {"fence": "watchdog"} if draw < FENCED else {}
    else:
        found["on_isolation"] = rng.choice(["hold", "release"])
    if rng.random() < 0.6:
        found["check"] = checks(rng)
        found["all_unfit"] = rng.choice(["stay", "divide", "release"])
    return found | {"failback": rng.choice(FAILBACKS)}


def history(rng, file):
    """Return up to three faults; at most one node is dead or has been away."""
    servers, systems = file["servers"], file["cluster"]["system"]
    faults, away = [], rng.choice(sorted(servers))
    if rng.random() < 0.55:
        absences = [f"reboot {away}@{BEGIN}"]
        absences += [f"{kind} {away}@{BEGIN}-{BEGIN + 4}" for kind in ("leave", "reboot")]
        faults.append(rng.choice(absences))
    for number in range(rng.choice([0, 1, 1, 2])):
        one, at = rng.choice([id for id in servers if servers[id]["systems"]]), BEGIN - 1 + number
        name = rng.choice(servers[one]["systems"])
        options = [f"drain {one}@{at}", f"drain {one}/{name}@{at}"]
        options += [f"fail-hook {one}/alive@0"] * ("provider" not in systems[name])
        for check in systems[name].get("check", ()):
            failing = f"fail-check {one}/{name}/{check['name']}@{at}"
            options += [failing, failing, f"{failing}-{at + 4}"]
        faults.append(rng.choice(options))
    return tuple(dict.fromkeys(faults))
