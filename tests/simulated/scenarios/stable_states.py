"""Random stable states, in which each node's health verdict is compared with what machines serve.

python -m tests.simulated.scenarios.stable_states --count 2000
"""

import argparse
import copy
import random
import traceback
from collections import Counter
from multiprocessing import Pool

from twisted.logger import globalLogBeginner

from flip.config.sections.points import id_of
from flip.monitoring.reports.status import status
from flip.simulation.faults import schedule_faults
from flip.simulation.observer import WorldObserver
from flip.simulation.schedules.schedule import Schedule
from tests.simulated.laws.campaign import forked

FAULTS = 10  # seconds after the start at which faults begin; none of them ends
STABLE = 50  # seconds after the start at which the nodes are asked
FAILOVER = 20  # seconds that detection, a lease and the hooks take at most
WITNESS = "10.0.0.254"


def server(number, systems):
    return {"ip": f"10.0.0.{number + 1}", "port": 2200, "systems": systems}


def cluster(rng, *, sound):
    """Return a configuration; a sound one tolerates the loss of a host while nothing is wrong."""
    count = rng.choice([2, 2, 2, 3, 3, 3, 4, 5, 5, 7])
    ids = [f"n{number}" for number in range(count)]
    config = {"key": "secret", "servers": {id: server(n, []) for n, id in enumerate(ids)}}
    if count % 2 == 0 and (rng.random() < 0.7 or (sound and count == 2)):
        config["witness"] = {"ping": [WITNESS]}
    elif not sound and rng.random() < 0.2:
        config["quorum"] = rng.randint(count // 2 + 1, count)
    systems, leases = {}, count > 2 and "witness" not in config
    for number, name in enumerate(["s", "t"][: rng.randint(1, 2)]):
        for id in rng.sample(ids, rng.choice([1, 2, 2, 2, count, count, count])):
            config["servers"][id]["systems"].append(name)
        systems[name] = system(rng, number, ids, leases=leases, sound=sound)
    accepted = {"accept_unsafe": ["witness-for-both-halves"]} if count == 4 else {}
    return config | {"cluster": {"system": systems, **accepted}}


def system(rng, number, ids, *, leases, sound):
    data = [f"198.18.{number}.{n + 1}" for n in range(rng.randint(1, 4))]
    found = {"type": rng.choice(["shard", "shard", "failover", "replicate"]), "data": data}
    if found["type"] != "replicate" and rng.random() < 0.4:
        found |= {"provider": "address", "config": {"interface": "eth0", "kernel_lease": 3000}}
    else:
        found |= {"alive": "ip_up", "down": "ip_down", "hook_timeout": 1000}
    if found["type"] != "replicate" and leases and rng.random() < 0.4:
        found.get("config", {}).pop("kernel_lease", None)
        voters = rng.sample(ids, rng.randint(3 if sound else 1, len(ids)))
        found |= {"exclusive": True, "lease": 5000, "voters": voters}
    else:
        found["on_isolation"] = rng.choice(["hold", "release"])
    if rng.random() < 0.5:
        found["check"] = {"tcp": "127.0.0.1:5432", "interval": 2000, "fall": 1, "rise": 1}
        found["all_unfit"] = rng.choice(["stay", "divide", "release"])
    found["failback"] = rng.choice(["auto", "auto", "manual"])
    return found


def fault(rng, config):
    """Return a lasting fault without its time."""
    one, other = rng.sample(sorted(config["servers"]), 2)
    systems = [config["cluster"]["system"][name] for name in config["servers"][one]["systems"]]
    options = [f"{kind} {one}" for kind in ("reboot", "leave", "leave", "kill", "freeze")]
    options += [f"cut {one}/{other}", f"cut {one}/{other}", f"cut-one-way {one}/{other}"]
    options += [f"cut {one}"]
    options += [f"no-witness {one}"] * 3 * ("witness" in config)
    options += [f"drain {one}", f"fail-hook {one}/alive"] * 2 * bool(systems)
    options += [f"fail-check {one}"] * 4 * any("check" in system for system in systems)
    options += [f"link {one}"] * 2 * any("provider" in system for system in systems)
    return rng.choice(options)


def routine(rng, config):
    """Return an operation after which nothing is wrong."""
    one, at = rng.choice(sorted(config["servers"])), FAULTS + rng.randint(0, 4)
    options = [f"{kind} {one}@{at}-{at + 3}" for kind in ("leave", "reboot", "upgrade")]
    options += [f"drain {one}@{at}"] * 2 * bool(config["servers"][one]["systems"])
    return rng.choice(options)


def changed(rng, config):
    """Return the configuration with a new data point, server, system name or server order."""
    config = copy.deepcopy(config)
    servers, systems = config["servers"], config["cluster"]["system"]
    kind = rng.choice(["data", "server", "server", "name", "order"])
    if kind == "server" and not {"quorum", "witness"} & config.keys():
        servers[f"n{len(servers)}"] = server(len(servers), rng.choice([[], sorted(systems)]))
    elif kind in ("server", "data"):
        systems["s"]["data"].append("198.18.9.1")
    else:
        for priority, one in enumerate(rng.sample(list(servers.values()), len(servers))):
            one["priority"] = priority
    if kind == "name":
        systems["renamed"] = systems.pop("s")
        for one in servers.values():
            one["systems"] = ["renamed" if name == "s" else name for name in one["systems"]]
    return config


def checked(config):
    """Return the servers that have a health check."""
    systems = config["cluster"]["system"]
    return [
        id
        for id, one in config["servers"].items()
        if any("check" in systems[name] for name in one["systems"])
    ]


def generate(seed):
    """Return a schedule, and whether nothing is wrong at its end."""
    rng = random.Random(seed)
    healthy = rng.random() < 0.25
    config = cluster(rng, sound=healthy or rng.random() < 0.7)
    faults = [routine(rng, config)] if rng.random() < 0.6 else []
    if not healthy:
        count = rng.choice([1, 1, 1, 2, 3])
        faults += [f"{fault(rng, config)}@{FAULTS + 8 + 3 * n}" for n in range(count)]
    files = {"changed": changed(rng, config)} if rng.random() < 0.25 else {}
    if files:
        faults.append(f"apply changed@{rng.choice([FAULTS - 2, FAULTS + 15])}")
    if not healthy and rng.random() < 0.15:
        gone = [one for one in faults if one.startswith("reboot") and "-" not in one]
        faults += [f"confirm-down {one.split()[1].partition('@')[0]}@{FAULTS + 20}" for one in gone]
    if not healthy and rng.random() < 0.3:
        faults += [f"fail-check {id}@{FAULTS + 18}" for id in checked(config) if rng.random() < 0.8]
    return Schedule(config, seed, STABLE, tuple(faults), files=files), healthy


def misplaced(world, results, file, *, lost=None):
    """Return the data points that no machine serves, or that several do and should not."""
    found = []
    for name, settings in file["cluster"]["system"].items():
        if lost and sum(name in one["systems"] for one in file["servers"].values()) < 2:
            continue  # the configuration gives it no standby
        for point in ((name, id_of(written)) for written in settings["data"]):
            owners = [one.id for one in world.machines.values() if point in one.resources.served]
            working = [id for id in owners if results.works(world[id], point)]
            if not working or (len(owners) > 1 and settings["type"] != "replicate"):
                found.append(f"{point} is on {owners}, and works on {working}")
    return found


class AliveResults(WorldObserver):
    """The data points whose last `alive` failed, which a machine still counts as served."""

    def __init__(self):
        self.failed = set()

    def hook_ended(self, machine, call, good):
        if call.event == "alive":
            change = self.failed.discard if good else self.failed.add
            change((machine.id, call.system, call.datum))

    def works(self, machine, point):
        started = machine.resources.whole(point) and (machine.id, *point) not in self.failed
        return started and not service_fails(machine, point[0])


def service_fails(machine, name):
    system = machine.config.systems.get(name)
    return bool(system and system.checks) and name in machine.faults.checks.fails


def misjudged_services(world, troubles):
    """Yield each node that misses a service that fails on all of its owners, or invents one."""
    for id, found in troubles.items():
        systems = world[id].config.systems.values()
        points = [(system.name, datum) for system in systems for datum in system.data]
        dead = set()
        suspect = set()
        for point in points:
            owners = [one for one in world.machines.values() if point in one.resources.served]
            failing = [service_fails(one, point[0]) for one in owners]
            if owners and all(failing):
                dead.add(point[0])
            if (
                not owners
                or any(failing)
                or not all(one.running and one.resources.whole(point) for one in owners)
            ):
                suspect.add(point[0])
        if dead and not (found and found[0]["severity"] == "critical"):
            yield f"{dead} works on no node, but {id} reports {found}"
        alarmed = {one["subject"] for one in found if one["code"] == "service-down"}
        if world[id].beliefs.has_quorum and alarmed - suspect:
            yield f"{alarmed - suspect} works, but {id} reports {found}"


def after_power_off(world, results, file, id):
    """Return what is misplaced after a host has lost power."""
    world[id].reboot()
    world[id].retired = True
    world.run(FAILOVER)
    return [f"without {id}: {line}" for line in misplaced(world, results, file, lost=id)]


def judge(seed):
    """Return the outcome of a seed ("healthy", "OK" or "not OK"), and each wrong verdict."""
    schedule, healthy = generate(seed)
    world, results = schedule.world(), AliveResults()
    world.observe(results)
    try:
        schedule_faults(world, schedule.parsed)
        world.start()
        world.run(STABLE)
        nodes = [one for one in world.machines.values() if one.running]
        troubles = {one.id: status(one.running_node.parts)["troubles"] for one in nodes}
        reporting_ok = [id for id, found in troubles.items() if not found]
        wrong = [f"nothing is wrong, but {id} reports {found}" for id, found in troubles.items()]
        wrong = wrong if healthy and len(reporting_ok) < len(nodes) else []
        wrong += misjudged_services(world, troubles)
        if reporting_ok:
            broken = consequences(world, results, file_of(world[reporting_ok[0]], schedule))
            wrong += [f"{reporting_ok} report OK, but {text}" for text in broken]
        return "healthy" if healthy else "OK" if reporting_ok else "not OK", wrong
    finally:
        world.close()


def file_of(machine, schedule):
    """Return the file that is committed, according to a machine."""
    consensus = machine.running_node.parts.consensus
    return consensus.revision.file if consensus and consensus.revision else schedule.config


def consequences(world, results, file):
    """Return what is misplaced now, or would be after each host in turn has lost power."""
    known = {id for id, _, _ in results.failed}
    for machine in world.machines.values():
        if machine.id not in known:
            # No node can know that a hook would fail before it has run.
            machine.faults.failing_hooks.clear()
    found = misplaced(world, results, file)
    for id in list(world.machines):
        found += forked(after_power_off, world, results, file, id)
    return found


def judge_or_report(seed):
    """Return an exception as text, because a pool hangs on one that cannot be unpickled."""
    try:
        return judge(seed)
    except Exception:  # noqa: BLE001
        return "error", [traceback.format_exc()]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--count", type=int, default=2000)
    options = parser.parse_args()
    globalLogBeginner.beginLoggingTo([], redirectStandardIO=False)  # discard the nodes' logs
    seeds, outcomes, failed = range(options.first, options.first + options.count), Counter(), 0
    with Pool() as pool:
        for seed, (outcome, wrong) in zip(seeds, pool.imap(judge_or_report, seeds), strict=True):
            outcomes[outcome] += 1
            if wrong:
                failed += 1
                print(f"seed {seed}: {generate(seed)[0]}", *wrong, sep="\n    ", flush=True)
    print(
        f"seeds {seeds[0]} to {seeds[-1]}: {len(seeds) - failed} states passed, {failed} failed;"
        f" nothing wrong in {outcomes['healthy']}, a fault but some node OK in {outcomes['OK']},"
        f" no node OK in {outcomes['not OK']}"
    )
    return bool(failed)


if __name__ == "__main__":
    raise SystemExit(main())
