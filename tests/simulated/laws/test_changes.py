"""After a change, a node behaves as if that configuration had always been active.

A changed cluster is compared with a twin that was started with the new file and has the same
history: once it has converged, and after one more fault.

For a campaign, run ``python -m tests.simulated.laws.test_changes --count 3000``.
"""

import random
import re
from contextlib import closing

from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause
from flip.monitoring.alerts.problem_history import REMINDER
from flip.monitoring.reports.status import status
from flip.simulation.distributions import Uniform
from flip.simulation.faults import read, schedule_faults
from flip.simulation.host import validated
from flip.simulation.world import World
from tests.simulated.laws import changes, derived, states
from tests.simulated.laws.campaign import check, main
from tests.simulated.laws.hosts import Resources, running, terms
from tests.support.marks import slow
from tests.support.samples import sampled

MARKS = [slow]

SETTLING = 10  # seconds for a change, or for a failover
LEASED_SETTLING = 20  # the same if a lease has to expire
DRAINED, RETURNED = ExclusionCause.DRAINED, ExclusionCause.RETURNED
QUARANTINED = ExclusionCause.ALIVE_FAILED
# The history names these, or a simulated host cannot start with a different value.
FIXED = ("servers", "cluster", "systems", "system", "check", "name", "ip", "bind")
LINK_USERS = ("parts", "address_provider", "service", "_links", "_users")
PRESUMED = {"_unproven", "_effect", "state"}  # what records that a check counts as failed at first
# Quarantine ends early if one of these changes, because the next attempt may then succeed.
ATTEMPT = (
    "alive",
    "units",
    "provider",
    "config",
    "data",
    "hook_timeout",
    "exclusive",
    "alive_attempts",
)


def generate(rng, seed):
    """Return a state and a change. In half of the states, the setting already has a value."""
    state = states.generate(seed)
    ((title, setting),) = rng.choices(changes.SETTINGS, changes.WEIGHTS)
    if setting.name not in FIXED and rng.random() < 0.5:
        is_slow = title != changes.TOP and rng.random() < 0.5
        earlier = changes.change_setting(rng, state.file, title, setting, slow=is_slow)
        state = state._replace(file=earlier.file) if earlier else state
    change = changes.change_setting(rng, state.file, title, setting)
    return state, change or changes.generate(rng, state.file)


def make(world, rng, change):
    """Make a change as an operator would; return whether it is active."""
    if change.is_local:
        results = [changes.reload(world, id, change.file) for id in running(world)]
        made = all(isinstance(one, list) for one in results)
    else:
        result = changes.apply(world, rng.choice(sorted(running(world))), change.file)
        made = isinstance(result, dict) and result["outcome"] == "decided"
    if not made:
        return False
    for id in change.file["servers"].keys() - world.machines.keys():
        world.install(id, world.configure(change.file))
        world[id].file, world[id].retired = change.file, False
        world[id].start()
    world.agree(change.file)
    settle(world)
    removed = world.machines.keys() - change.file["servers"].keys()
    if removed & world.base.servers.keys() and len(running(world)) < len(world.machines):
        return False  # the removal waits, because the others would have no quorum
    for id in removed:
        world[id].reboot()
        world[id].retired = True
    return True


def settle(world):
    systems = world.base.systems.values()
    leased = any(
        one.exclusive or (one.addressing and one.addressing.kernel_lease) for one in systems
    )
    world.run(LEASED_SETTLING if leased else SETTLING)


def exclusions(world):
    """Return the exclusions that only time or an operator ends, with their node and system."""
    return {
        (id, name, cause)
        for id, machine in running(world).items()
        for name in machine.config.me.systems
        for cause in (DRAINED, RETURNED, QUARANTINED)
        if machine.node.parts.reconciler.eligibility.has(cause, name)
    }


def names(before, after):
    """Return the name that each system has after a change."""
    old, new = (file["cluster"]["system"] for file in (before, after))
    added = new.keys() - old.keys()
    return {
        name: next((one for one in added if name not in new and old[name] == new[one]), name)
        for name in old
    }


def peers(file, name):
    """Return the settings that determine a system's absences, and its owners during them."""
    listing = {id: name in changes.listed(one) for id, one in file["servers"].items()}
    checks = file["cluster"]["system"].get(name, {}).get("check")
    return listing, checks, file.get("quorum"), file.get("witness")


def twin_of(state, world, file):
    """Return a started cluster with the new file, the recorded placement and the same faults."""
    twin, renamed = World(file, state.seed), names(state.file, file)
    revision = next(iter(running(world).values())).node.committed
    twin.store_first_revision(revision.homes if revision else {})
    first = validated(state.file)
    for name in first.systems:  # a change of the order promotes nothing
        twin.primaries.of(first, name)
    faults = []
    for text in state.faults:
        kind, id, name = re.match(r"(\S+) (\w+)/?(\w*)", text).groups()
        if id not in twin.machines or kind == "fail-hook":
            continue
        if kind == "promote" and not first.systems[name].role_check:
            continue  # it had no effect
        if name:
            text = text.replace(f"/{name}", f"/{renamed[name]}", 1)
            if renamed[name] not in twin[id].config.me.systems:
                continue
        faults.append(read(text))
    schedule_faults(twin, faults)
    twin.start()
    return twin


def at_start(file, seed, id):
    """Return the snapshot of a node that has just started alone with a file."""
    with closing(World(file, seed)) as world:
        world.agree(file)
        world.start(id)
        values = derived.snapshot(world[id].node)
        world.run(1)  # it detects the interfaces that the file omits
        later = derived.snapshot(world[id].node)
        return values | {path: later[path] for path in later if path[:5] == LINK_USERS}


def end_waits(world, excluded):
    """End each quarantine, and each wait for a failback that was not pending at the change."""
    for machine in running(world).values():
        machine.node.parts.reconciler.retry()
    world.run(1)
    found = exclusions(world)
    quarantined = {name for _, name, cause in excluded if cause is QUARANTINED}  # not in the twin
    for id, name, cause in sorted(found):
        pending = (id, name, RETURNED) in excluded and name not in quarantined
        if cause is RETURNED and not pending and (id, name, DRAINED) not in found:
            world[id].node.parts.reconciler.failback.undrain([name])
    world.run(4)


def next_event(rng, world):
    """Return one more event, without its time, to which both clusters must react alike."""
    if dead := [id for id, one in world.machines.items() if not one.running and not one.retired]:
        return f"start {dead[0]}"
    kind = rng.choice(["reboot", "kill", "cut", "leave", "fail-check"])
    return f"{kind} {rng.choice(sorted(running(world)))}"


def undergo(world, event):
    kind, id = event.split()
    if kind == "start":
        renumbered = world[id].address != world.base.servers[id].ip
        world[id].start(world.configuration_of(id) if renumbered else None)
    else:
        schedule_faults(world, [read(f"{event}@{world.now + 0.01:.2f}")])
    settle(world)


def behaviour(world):
    """Return the visible state: each node's eligibility, resources and problems."""
    found, nodes = {}, running(world)
    for name, system in world.base.systems.items():
        servers = [one for one in nodes.values() if name in one.config.me.systems]
        found |= {(one.id, name): one.eligibility_state(name).name for one in servers}
        able = any(one.eligibility_state(name) < EligibilityState.FAILING for one in servers)
        for datum in system.data:
            owners = sorted(
                id for id, one in nodes.items() if (name, datum) in one.resources.served
            )
            found[name, datum] = owners if able or system.all_unfit != "stay" else bool(owners)
    for id, machine in nodes.items():
        troubles = status(machine.node.parts)["troubles"]
        codes = {one["code"] for one in troubles}
        if len(nodes) < len(world.machines):
            codes.discard("disabled-unconfirmed")  # only in the twin did that node have the flag
        found[id, "problems"] = sorted(codes)
    return found


def differences(world, twin, when):
    these, those = behaviour(world), behaviour(twin)
    return [
        f"after {when}, {key} is {these.get(key)}, but {those.get(key)} in the twin"
        for key in sorted({*these, *those})
        if these.get(key) != those.get(key)
    ]


def outdated_timers(world, twin):
    """Yield each timer that is due far later than all timers of the twin."""

    def timers(cluster):
        for one in running(cluster).values():
            yield from one.reactor.getDelayedCalls()

    latest = max((call.getTime() for call in timers(twin)), default=0)
    for call in timers(world):
        is_reminder = world.inbox.messages and call.getTime() > REMINDER  # of an earlier fault
        if call.getTime() > latest + changes.HOUR / 2000 and not is_reminder:
            yield f"{call.func} is due at {call.getTime():.0f} s"


def disturbances(world, resources, before):
    """Yield each second owner, and each release that the change did not require.

    :param before: the `terms` of each machine before the change.
    """
    yield from (f"{one} had two owners" for one in sorted(resources.doubled))
    for id, one in sorted(resources.released):
        if id in resources.hosts[one] and before.get(id, {}).get(one) == terms(world[id]).get(one):
            yield f"{id} released {one} and acquired it again"


def forgotten(world, excluded, before, after):
    """Yield each quarantine that has ended although the change does not concern it."""
    old, new = (file["cluster"]["system"] for file in (before, after))
    shared = [{**file, "cluster": {**file["cluster"], "system": {}}} for file in (before, after)]

    def spare(id, name):  # without one, the node keeps trying, and the hook now works
        peers = (one for one in running(world).values() if one.id != id)
        servers = (one for one in peers if name in one.config.me.systems)
        return any(one.eligibility_state(name) < EligibilityState.FAILING for one in servers)

    for id, name, cause in sorted(excluded - exclusions(world)):
        replicated = new.get(name, {}).get("type") == "replicate"  # there is no quarantine then
        if cause is QUARANTINED and name in new and shared[0] == shared[1] and not replicated:
            settings = [(old[name].get(one), new[name].get(one)) for one in ATTEMPT]
            recovered = any(point[0] == name for point in world[id].resources.served) and not spare(
                id, name
            )
            if all(was == now for was, now in settings) and not recovered:
                yield f"the quarantine of {name} on {id} has ended"


def play(seed):
    """Return the faults that a change shows, followed by a description of the case."""
    rng = random.Random(f"change {seed}")
    state, change = generate(rng, seed)
    with closing(state.world()) as world:
        resources, watched = Resources(world), rng.choice(sorted(world.machines))
        node = world[watched].node
        world.run(states.STABLE)
        before, excluded = derived.snapshot(node), exclusions(world)
        old_terms = {id: terms(one) for id, one in running(world).items()}
        in_hold_down = any(one.node.parts.hold_down.alarm for one in running(world).values())
        resources.forget()
        renamed = names(state.file, change.file)
        for machine in world.machines.values():
            machine.faults.failing_hooks.clear()
            machine.faults.checks.fails |= {
                renamed[one[0]] + one[1:] for one in machine.faults.checks.fails
            }
            machine.hooks.duration = Uniform(0.01, rng.choice([0.02, 0.2]))
        if not make(world, rng, change):
            return []
        faults = [*disturbances(world, resources, old_terms)]
        faults += forgotten(world, excluded, state.file, change.file)
        if world[watched].node is node:
            started, fresh = (at_start(one.file, seed, watched) for one in (state, change))
            if change.setting == "check.rise_on_start":  # by design, only a start applies it
                started = {path: started[path] for path in started if PRESUMED.isdisjoint(path)}
            faults += derived.stale(started, before, derived.snapshot(node), fresh)
        if change.setting == "cluster.lease" and in_hold_down:
            return faults  # it must outlast the longer of both leases (E4), unlike the twin's
        excluded = {
            (id, renamed[name], cause)
            for id, name, cause in excluded
            if peers(state.file, name) == peers(change.file, renamed[name])
        }
        with closing(twin_of(state, world, change.file)) as twin:
            twin.run(world.now)
            faults += outdated_timers(world, twin)
            for one in world, twin:
                end_waits(one, excluded)
            faults += differences(world, twin, "the change")
            if not faults:
                event = next_event(rng, world)
                for one in world, twin:
                    undergo(one, event)
                faults += differences(world, twin, event)
        return [*faults, f"{change.setting}; {state.faults}"] if faults else []


class ChangeTests(SynchronousTestCase):
    @sampled(range(100), range(4))
    def test_changed_cluster_behaves_like_one_started_with_the_file(self, seeds):
        check(play, seeds)


if __name__ == "__main__":
    raise SystemExit(main(play, __doc__))
