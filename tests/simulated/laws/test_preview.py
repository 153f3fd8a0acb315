"""Compares the preview of a change with its effects on the simulated machines.

For a campaign, run ``python -m tests.simulated.laws.test_preview --count 3000``.
"""

import json
import random
import sys

from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.wire.eligibility import eligibility_state, penalties
from flip.config.resources import slots
from flip.errors import CannotAgree, FlipError
from flip.simulation.distributions import Uniform
from flip.simulation.host import validated
from flip.simulation.observer import WorldObserver
from tests.simulated.laws import campaign, changes, states
from tests.support.marks import slow
from tests.support.samples import sampled

MARKS = [slow]

SLOW = 1.2  # seconds; more than the default timeout of an exclusive system
QUIET, LIMIT = 5.0, 25.0  # seconds without a hook that count as idle; the longest wait
OUTAGE = "no node could serve"
RISKY = [  # changed more often, because they can cause outages
    (title, one)
    for title, one in changes.SETTINGS
    if one.name in ("systems", "interface", "check", "all_unfit", "hook_timeout", "exclusive")
]


class Truth(WorldObserver):
    """Records what the machines serve and release, according to their hooks and kernels."""

    def __init__(self, world):
        self.world = world
        self.released, self.killed, self.latest = set(), set(), 0.0
        self._acquired, self.failing = set(), set()
        world.observe(self)

    def begin(self):
        """Forget the history."""
        self.released, self.killed = set(), set()

    def hook_started(self, machine, call):
        if call.event != "check":
            self.latest = self.world.now
        if call.event == "down":
            self._end((call.system, call.datum, machine.id))

    def hook_ended(self, machine, call, good):
        key = call.system, call.datum, machine.id
        if call.event == "alive" and good:
            self._acquired.add(key)
        elif call.event == "alive":
            self.failing.add((machine.id, call.system))
        if (
            not good
            and call.event != "check"
            and (call.event, call.datum) not in machine.faults.failing_hooks
        ):
            self.killed.add(key[:2])

    def served_changed(self, machine, point, served):
        if not served:
            self._end((*point, machine.id))

    def process_changed(self, machine):
        self.failing = {one for one in self.failing if one[0] != machine.id}

    def _end(self, key):
        self._acquired.discard(key)
        self.released.add(key)

    def held(self):
        """Return the system, data point and node of each complete acquisition."""
        machines = [one for one in self.world.machines.values() if one.node is not None]
        return {
            (*point, one.id)
            for one in machines
            for point in one.resources.served
            if (
                point in one.resources.addressed
                if one.placement.addresses_of(point)
                else (*point, one.id) in self._acquired
            )
        }

    def reachable(self, config):
        """Return the resources that a client can use."""
        points = {one[:2] for one in self.held() if self.world[one[2]].resources.whole(one[:2])}
        found = (one for system in config.systems.values() for one in slots(system))
        return {one.resource for one in found if one[1:] in points}

    def health(self):
        """Return the state and penalty that each node advertises, by system and node."""
        found = {}
        for machine in self.world.machines.values():
            if machine.node is not None:
                record = machine.node.parts.membership.own.record
                for name in machine.config.me.systems:
                    found[name, machine.id] = (
                        eligibility_state(record, name),
                        penalties(record).get(name),
                    )
        return found

    def rest(self):
        """Run until no hook has started for a while, or hooks are evidently retried forever."""
        self.latest, end = self.world.now, self.world.now + LIMIT
        while self.world.now < min(self.latest + QUIET, end):
            self.world.run(1)
            running = (one.config for one in self.world.machines.values() if one.running)
            if any(system.fenced for config in running for system in config.systems.values()):
                self.latest = self.world.now
            if any(
                one.running and not one.beliefs.can_grant for one in self.world.machines.values()
            ):
                self.latest = self.world.now  # a long lease outlasts the start in its hold-down


def with_failback(file, milliseconds):
    """Replace the failback time that would end while the effects of the change are observed."""
    return json.loads(json.dumps(file).replace('"after": 16000', f'"after": {milliseconds}'))


def generate(seed):
    """Return a state, and a file with one or two changes of cluster-wide settings."""
    rng, state = random.Random(f"preview {seed}"), states.generate(seed)
    state = state._replace(file=with_failback(state.file, 600_000))
    file, settings, count = state.file, [], rng.choice([1, 1, 2])
    while len(settings) < count:
        change = changes.generate(rng, file)
        if rng.random() < 0.3:
            change = changes.change_setting(rng, file, *rng.choice(RISKY)) or change
        if not change.is_local:
            file = change.file
            settings.append(change.setting)
    return rng, state, with_failback(file, 100), settings


def prepare_hosts(rng, world, before, after):
    """Let the hosts differ in what the new configuration needs: interfaces and passing checks."""
    machines = list(world.machines.values())
    systems = [*before.systems.values(), *after.systems.values()]
    if all(one.provider is not None or "eth" not in repr(one) for one in systems):
        for machine in rng.choice([[], machines, rng.sample(machines, 1)]):
            if "eth1" not in machine.interfaces:
                machine.faults.lacks.add("eth1")
    for machine in machines:
        for name in {"eth0", "eth1"} - machine.faults.lacks - machine.interfaces:
            machine.interfaces.add(name)
            machine.stack.plug_in(name)
    for name, system in after.systems.items():
        former = before.systems[name].checks if name in before.systems else ()
        for check in system.checks:
            if check.name not in {one.name for one in former}:
                for machine in rng.choice([[], machines, rng.sample(machines, 1)]):
                    machine.faults.checks.fails.add(f"{name}/{check.name}")


def may_be_slow(before, after):
    """Return whether slow hooks let the cluster start, and all of them run before the change."""
    old, new = (
        {(one.alive, one.down) for one in config.systems.values() if one.runs_programs}
        for config in (before, after)
    )
    verifiers = {one.verify for one in before.systems.values()}
    for one in after.systems.values():
        if one.verify and one.verify not in verifiers and one.hook_timeout < SLOW:
            return False  # no preview knows that a program will time out before it has run
    return new <= old and not any(one.exclusive for one in before.systems.values())


def replace_programs(world, before, after):
    """Make a different program work, which is all that a preview can assume."""
    old, new = (
        {datum: (one.alive, one.provider) for one in config.systems.values() for datum in one.data}
        for config in (before, after)
    )
    for machine in world.machines.values():
        machine.faults.failing_hooks -= {
            ("alive", datum) for datum in new if new[datum] != old.get(datum)
        }


def play(seed):
    """Return the differences between the preview of a random change and its effects."""
    rng, state, file, settings = generate(seed)
    world = state.world()
    try:
        faults = compare(rng, world, validated(state.file), file)
    finally:
        world.close()
    return [*faults, f"{settings} after {state.faults}"] if faults else []


def disturb(rng, world, before, after):
    """Let the cluster become stable, sometimes with slow hooks or failed links."""
    is_slow = rng.random() < 0.3 and may_be_slow(before, after)
    for machine in world.machines.values() if is_slow else ():
        machine.hooks.duration = Uniform(SLOW, SLOW)
    world.run(states.STABLE - 3)
    if rng.random() < 0.15 and all(one.provider for one in before.systems.values()):
        for machine in rng.sample([*world.machines.values()], rng.choice([1, len(before.servers)])):
            machine.stack.set_link("eth0", up=False)
    world.run(3 + 6 * is_slow)


def compare(rng, world, before, file):
    truth, after = Truth(world), validated(file)
    disturb(rng, world, before, after)
    prepare_hosts(rng, world, before, after)
    running = [id for id, machine in world.machines.items() if machine.running]
    id = rng.choice([one for one in running if one in after.servers] or running)
    held, served, health = truth.held(), truth.reachable(before), truth.health()
    truth.begin()
    for machine in world.machines.values():  # no preview knows of a failure before an attempt
        for name, system in before.systems.items():
            if (machine.id, name) not in truth.failing:
                machine.faults.failing_hooks -= {("alive", datum) for datum in system.data}

    preview = changes.apply(world, id, file, dry=True)
    if isinstance(preview, FlipError) or preview["outcome"] != "not asked":
        return []
    if truth.released & held:
        return [f"the preview itself released {truth.released & held}"]
    if preview["refusals"] and not isinstance(changes.apply(world, id, file), CannotAgree):
        return [f"it was committed despite {preview['refusals']}"]
    if any(one.split(":")[0] in before.servers for one in preview["refusals"]):
        return []  # a host cannot run it at all
    answer = changes.apply(world, id, file, force=bool(preview["refusals"]))
    if isinstance(answer, FlipError) or answer["outcome"] != "decided":
        return []
    replace_programs(world, before, after)
    truth.rest()
    changed = {key[0] for key, one in truth.health().items() if one != health.get(key)}
    return [
        *compare_releases(preview, truth, held, changed),
        *compare_owners(preview, truth, held),
        *compare_outages(preview, truth, served, after),
    ]


def compare_releases(preview, truth, held, changed):
    """Yield each release that is not listed, and each that is listed without cause."""
    listed = {(one["system"], one["datum"], one["node"]): one for one in preview["releases"]}
    for key in sorted((truth.released & held) - listed.keys()):
        yield f"the release of {key} is not listed"
    for key in sorted(listed.keys() - truth.released):
        if listed[key]["certain"]:
            yield f"{key} is listed, but was not released"
        elif key[0] not in changed and not truth.killed:
            yield f"{key} is listed as possible, although no node's state changed"


def compare_owners(preview, truth, held):
    """Yield each system in which the listed moves do not lead to the actual owners."""
    moves = preview["moves"]
    predicted = held - {(one["system"], one["datum"], one["source"]) for one in moves}
    predicted |= {(one["system"], one["datum"], one["target"]) for one in moves if one["target"]}
    differences = sorted(predicted ^ truth.held())
    for name in sorted({one[0] for one in differences} - {*preview["uncertain"]}):
        expected, real = ({k for k in one if k[0] == name} for one in (predicted, truth.held()))
        yield f"predicted {sorted(expected)}, but found {sorted(real)}"


def compare_outages(preview, truth, served, after):
    """Yield a fault unless the refusals match the lost resources and the killed hooks."""
    enabled = (system for system in after.systems.values() if not system.disabled)
    found = [one for system in enabled for one in slots(system)]
    reachable = truth.reachable(after)
    lost = {one[1:] for one in found if one.resource in served - reachable}
    hurt = {one[1:] for one in found if one.resource in served and one[1:] in truth.killed}
    outages = [one for one in preview["refusals"] if OUTAGE in one]
    if lost and not outages:
        yield f"{sorted(lost)} is not served any more, but the change was not refused for that"
    for outage in outages:
        risk = "it may stay on" in outage  # whether it does is a race
        if not risk and not any(outage.startswith(f"{name}: ") for name, _ in lost | hurt):
            yield f"unjustified refusal: {outage}"


class PreviewTests(SynchronousTestCase):
    @sampled(range(150), small=range(8))
    def test_preview_predicts_the_owners_releases_and_outages(self, seeds):
        campaign.check(play, seeds)


if __name__ == "__main__":
    sys.exit(campaign.main(play, __doc__))
