"""Law 3: `flip restart` changes nothing, apart from the documented handovers.

A world is forked. Nodes restart in one twin and not in the other, and both must then do the same.
Nothing happens while a node is away, so the restarted twin may be late by that time, never early.
"""

import math
import random
from collections import defaultdict
from functools import partial
from typing import Any, NamedTuple

from twisted.internet.task import LoopingCall
from twisted.trial.unittest import SynchronousTestCase

from flip.base.timers import Timers
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.monitoring.reports.status import status
from flip.node.reconfiguration.restart_command import decode_ticket, encode_ticket
from flip.reconciler.candidacy.eligibility import Exclusion
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.exits.restart import GracefulRestart
from flip.reconciler.exits.restart_conditions import must_hand_over
from flip.reconciler.per_system.system import SystemReconciler
from flip.simulation.faults import read, schedule_faults
from flip.simulation.observer import WorldObserver
from tests.simulated.laws import changes, states
from tests.simulated.laws.campaign import check, forked, main
from tests.simulated.laws.hosts import running
from tests.support.marks import slow
from tests.support.samples import sampled

MARKS = [slow]

WATCHED = 10.0  # seconds for which the twins are compared after the last restart could have ended
AWAY = 3.0  # seconds that one restart may delay anything, including the wait for its turn
HANDOVER = 0.5  # seconds for which a handover may interrupt a resource
# Events that any restart or start emits. Eligibility states are compared directly.
OWN_EVENTS = {"restarting", "restarted", "started", "seen", "in-touch", "settled", "standing"}
NEXT_READ = "CloudRouting.review_soon"  # a new run reads at once, and so begins a new period
# The facts of a system that do not depend on its owners.
LASTING = "checks on", "paused", "exclusion CHECK", "exclusion DRAINED", "exclusion LINK"


class Case(NamedTuple):
    """A state, perhaps a change, and the nodes that restart `wait` seconds after it."""

    state: states.State
    change: Any
    wait: float
    restarting: list[str]


def generate(seed):
    rng, state = random.Random(f"restart {seed}"), states.generate(seed)
    for system in state.file["cluster"]["system"].values():
        for one in system.get("check", ()):
            one |= {"fall": rng.choice([1, 1, 4]), "rise": rng.choice([1, 1, 4])}
        if "provider" not in system and rng.random() < 0.3:
            system |= {"on_acquire": "acquired", "on_release": "released"}
    state = state._replace(faults=(*state.faults, *lasting_fault(rng, state)))
    change = changes.generate(rng, state.file) if rng.random() < 0.2 else None
    ids = sorted(state.file["servers"])
    wait, restarting = rng.uniform(0, 2), rng.sample(ids, rng.choice([1, 1, 1, len(ids)]))
    if rng.random() < 0.3 and state.file["servers"][restarting[0]]["systems"]:
        pause = f"pause {restarting[0]}@{rng.choice([5, 11, 14])}"
        state = state._replace(faults=(*state.faults, pause))
    return Case(state, change, wait, restarting)


def lasting_fault(rng, state):
    """Return a fault that leaves a counter, a backoff, a confirmation or an alarm behind."""
    servers, systems = state.file["servers"], state.file["cluster"]["system"]
    one = rng.choice([id for id in servers if servers[id]["systems"]])
    name, others = rng.choice(servers[one]["systems"]), ",".join(servers.keys() - {one})
    others = ",".join(sorted(others.split(",")))
    options = [[], [f"fail-hook {one}/down@9", f"drain {one}/{name}@10"]]
    options += [[f"fail-check {one}/{name}@{at}"] for at in ("12", "1-12")] * (
        "check" in systems[name]
    )
    if not state.faults:
        options += [[f"reboot {others}@4", f"confirm-down {others}@9"], [f"cut {one}@9"]]
    if "provider" in systems[name]:
        options += [[f"conflict {systems[name]['data'][0]}@5"], [f"link {one}/eth0@9"]]
    if "witness" in state.file:
        options += [[f"no-witness {one}@9"]]
    return rng.choice(options)


class History(WorldObserver):
    """Records the time and value of every change in a simulation, by subject."""

    def __init__(self, world):
        self.changes = defaultdict(list)
        self.unserved = defaultdict(float)  # the longest interruption of each data point
        self.failed = set()  # the systems in which a hook has failed
        self._world, self._since = world, {}
        self._standings = {
            (id, name): machine.eligibility_state(name)
            for id, machine in world.machines.items()
            for name in machine.config.me.systems
        }
        self._initial = {key: standing.name for key, standing in self._standings.items()}
        world.observe(self)

    def _note(self, system, subject, value):
        self.changes[system, subject].append((self._world.now, value))

    def hook_started(self, machine, call):
        system = machine.config.systems.get(call.system)
        # The address provider runs `alive` to resume the renewal of an adopted address.
        # Verifications follow a period that starts again at a restart.
        if system is None or not (
            call.hook.provided or (call.event == "check" and system.provider)
        ):
            self._note(call.system, f"hooks of {call.datum} on {machine.id}", call.event)

    def hook_ended(self, machine, call, good):
        if not good:
            self.failed.add(call.system)

    def served_changed(self, machine, point, serves):
        self._note(point[0], f"{point[1]} on {machine.id}", serves)
        if serves and machine.eligibility_state(point[0]) is EligibilityState.UNFIT:
            self.unserved[point] = math.inf  # an unhealthy host serves nothing
        if serves and point in self._since:
            self._interrupted(point, self._since.pop(point))
        elif not any(point in one.resources.served for one in self._world.machines.values()):
            self._since[point] = self._world.now

    def eligibility_changed(self, machine, system, standing):
        if self._standings.get((machine.id, system)) is not standing:  # a new run repeats it
            self._standings[machine.id, system] = standing
            subject = f"eligibility of {machine.id}"
            earlier = self.changes[system, subject]
            # A node that recovers before it is ready counts as returned until it knows better.
            brief = earlier and earlier[-1] > (self._world.now - AWAY, "")
            if brief and earlier[-1][1] == "RETURNED" and standing is EligibilityState.FIT:
                earlier.pop()
            before = earlier[-1][1] if earlier else self._initial.get((machine.id, system))
            if before != standing.name:
                self._note(system, subject, standing.name)

    def process_changed(self, machine):
        if machine.node is None and machine.ticket is not None:
            machine.ticket = decode_ticket(encode_ticket(machine.ticket))
        elif machine.node is not None and not machine.leaving:
            for name in machine.config.me.systems:
                standing = machine.node.parts.reconciler.eligibility.state(name)
                self.eligibility_changed(machine, name, standing)

    def close(self):
        for point, since in self._since.items():
            self._interrupted(point, since)

    def _interrupted(self, point, since):
        self.unserved[point] = max(self.unserved[point], self._world.now - since)


def facts(world):
    """Return what the nodes report, by system (None for a whole node) and subject."""
    found = {}
    for id, machine in running(world).items():
        parts = machine.node.parts
        shown = status(parts)
        found[None, f"quorum of {id}"] = shown["in_touch"], shown["settled"], shown["status"]
        found[None, f"confirmations on {id}"] = sorted(parts.membership.roster.confirmed)
        for peer, member in shown["members"].items():
            found[None, f"{peer} as {id} sees it"] = member["state"], member["sync"]["error"]
        for one in (*shown["active_alarms"], *shown["troubles"]):
            system = one["subject"].partition("/")[0]
            system = system if system in machine.config.systems else None
            found[system, f"{one['code']} {one['subject']} on {id}"] = one["severity"]
        for name, system in shown["systems"].items():
            if name not in machine.config.me.systems:
                continue  # it is being emptied; the next run releases the rest as leftovers (R4)
            results = [one["fit"] for one in system["checks"]]
            found[name, f"checks on {id}"] = results, system["penalty"]
            for one in parts.reconciler.eligibility.exclusions:
                if one.system == name:
                    found[name, f"exclusion {one.cause.name} {one.subject} of {id}"] = True
            # A restart withdraws the intention to acquire what a peer has yet to release.
            claimants = partial(parts.reconciler.cluster_view.claimants, name)
            found[name, f"claims of {id}"] = {
                (datum, phase)
                for datum, phase in shown["members"][id]["systems"][name]["claims"].items()
                if phase != "taking" or Phase.RELEASING not in claimants(datum).values()
            }
            found[name, f"failures on {id}"] = sorted(system["failed"])
    return found


def timers(world):
    """Return the node, deadline, function and system of each timer that is not periodic."""
    return {
        (id, call.getTime(), *purpose(call))
        for id, machine in running(world).items()
        for call in machine.reactor.getDelayedCalls()
        if not isinstance(call.func, LoopingCall) and purpose(call)[0] != NEXT_READ
    }


def purpose(call):
    """Return the name of the function that a delayed call runs, and its system."""
    function, args = call.func, call.args
    if isinstance(getattr(function, "__self__", None), Timers):
        function, args = args
    return getattr(function, "__qualname__", repr(function)), system_of(function, args)


def system_of(function, args):
    """Return the name of the system that a timer belongs to, or None."""
    match getattr(function, "__self__", None), args:
        case Quarantine(_name=name), _:
            return name
        case SystemReconciler(system=system), _:
            return system.name
        case _, (Exclusion(system=name),):
            return name
    return None


class Outcome(NamedTuple):
    changes: dict
    unserved: dict
    facts: list
    timers: set
    events: set
    restarted: set
    failed: set

    def reports(self, code, id):
        """Return the systems for which a node has an alarm in the end; None stands for the node."""
        subjects = ((system, one.split()) for system, one in self.facts[-1])
        return {system for system, words in subjects if (words[0], words[-1]) == (code, id)}


def watch(world, restarting, late, *, forced=False):
    """Run a twin to its end. Its facts are taken there, and in the `late` seconds before."""
    history, nodes = History(world), {id: one.node for id, one in running(world).items()}
    newest = {id: node.journal.newest_event for id, node in nodes.items()}
    if forced:
        GracefulRestart._refuse_losses = lambda self, input: None
    if restarting:
        schedule_faults(world, [read(f"upgrade {','.join(restarting)}@{world.now + 0.01:.3f}")])
    world.run(WATCHED)
    seen = []
    for _ in range(round(late)):
        seen += [] if restarting else [facts(world)]
        world.run(1)
    history.close()
    events = {
        (event.about.system, f"{event.kind} {event.about.code or ''} on {id}")
        for id, machine in running(world).items()
        for event in machine.node.journal.events_after(newest.get(id, 0), 1000)
        if event.kind not in OWN_EVENTS
    }
    restarted = {id for id, node in nodes.items() if world[id].node is not node}
    seen.append(facts(world))
    changed, unserved = history.changes, history.unserved
    return Outcome(changed, unserved, seen, timers(world), events, restarted, history.failed)


def is_delayed(expected, found, late, end):
    """Return whether `found` is `expected`, with each change up to `late` seconds later."""
    timely = (
        value == other and -0.5 <= then - at <= late
        for (at, value), (then, other) in zip(expected, found, strict=False)
    )
    missing = all(at > end - late for at, _ in expected[len(found) :])
    return all(timely) and missing and all(at > end - 0.5 for at, _ in found[len(expected) :])


class Exemptions(NamedTuple):
    """The permitted differences between the twins.

    :ivar moved: the systems that are handed over.
    :ivar following: the codes of node-wide alarms that follow their resources to the next owner.
    :ivar racing: the systems in which a quarantine begins. Which hooks run until then depends on
        their random durations.
    :ivar removed: the nodes that were removed, and so start as nodes that ask to join.
    """

    moved: set
    following: set
    racing: set
    removed: set

    def cover(self, system, subject):
        """Return whether a fact or an event may differ."""
        words = subject.split()
        if system is None:
            return words[-1] in self.removed or not self.following.isdisjoint(words[:2])
        if system in self.racing and subject.startswith("failures on"):
            return True
        return system in self.moved and not subject.startswith(LASTING)


def differences(usual, twin, pending, late, end, exempt):
    """Yield how the restarted twin differs."""
    for key in sorted(usual.changes.keys() | twin.changes.keys()):
        expected, found = usual.changes.get(key, []), twin.changes.get(key, [])
        compared = key[0] not in exempt.moved | exempt.racing
        if compared and not is_delayed(expected, found, late, end):
            yield f"{key}: {found} instead of {expected}"
    for key in sorted(usual.facts[-1].keys() | twin.facts[-1].keys(), key=str):
        found = twin.facts[-1].get(key)
        if found and is_noticed(usual, twin, *key):
            continue
        if not exempt.cover(*key) and all(found != one.get(key) for one in usual.facts):
            yield f"{key}: {found} instead of {usual.facts[-1].get(key)}"
    for system, event in sorted(twin.events - usual.events, key=str):
        kind, code, *_, id = event.split()
        # An alarm is recorded up to a few seconds after it begins.
        due = kind == "alarm" and usual.reports(code, id)
        # A node that exits right after a release does not learn that it was a move.
        early = kind == "released" and (system, f"taken  on {id}") in usual.events
        if not (exempt.cover(system, event) or due or (early and id in twin.restarted)):
            yield f"an additional event: {system} {event}"
    for id, deadline, function, system in sorted(pending & usual.timers, key=str):
        kept = any(id == one and abs(at - deadline) < 0.1 for one, at, *_ in twin.timers)
        if not (kept or system in exempt.moved or id in exempt.removed):
            yield f"{id} has lost its timer at {deadline:.1f} s: {function}"


def is_noticed(usual, twin, system, subject):
    """Return whether a fact is a peer's failing release, which a restarted node has noticed.

    A running node does not watch the release that follows a failed `alive` hook.
    """
    match subject.replace("/", " ").split():
        case "release-failed", _, peer, "on", id if id in twin.restarted:
            return system in usual.reports("release-failed", peer)
    return False


def interruptions(usual, twin, config, late, failed):
    """Return the data points that the restarted twin leaves unserved for much longer."""
    return [
        f"{point} was unserved for {seconds:.1f} s"
        for point, seconds in twin.unserved.items()
        if point[0] not in failed
        if seconds > (usual.unserved[point] + late if usual.unserved.get(point) else HANDOVER)
        if len(config.servers_of(point[0])) > 1  # a sole server has nobody to hand over to
    ]


def play(seed):
    case = generate(seed)
    world = case.state.world()
    try:
        world.run(states.STABLE)
        if case.change is not None:
            changes.apply(world, min(running(world)), case.change.file, force=True)
            world.run(WATCHED)
        world.run(case.wait)
        servers = (case.change or case.state).file["servers"]
        # The real startup check refuses on a host that lacks its address.
        restarting = [
            id
            for id in case.restarting
            if id in running(world)
            if id not in servers or servers[id]["ip"] == case.state.file["servers"][id]["ip"]
        ]
        faults = compare(world, restarting, {*restarting} - servers.keys()) if restarting else []
    finally:
        world.close()
    changed = f" and a change of {case.change.setting}" if case.change else ""
    return faults and [*faults, f"restarting {restarting} after {case.state.faults}{changed}"]


def compare(world, restarting, removed):
    late, pending = AWAY * len(restarting), timers(world)
    config, end = world[restarting[0]].config, world.now + WATCHED + late
    leaving = {
        name
        for id in restarting
        for name, system in world[id].node.parts.reconciler.systems.items()
        if system.claims()
        # The next run releases a system that is no longer configured as a leftover (R4).
        if must_hand_over(system.system) or name not in world[id].config.me.systems
    }
    usual, twin = forked(watch, world, (), late), forked(watch, world, restarting, late)
    # A node cannot foresee that the hooks of a handover fail; `RefusalTests` has an example.
    stuck = (usual.reports("release-failed", id) for id in restarting)
    failed = leaving & twin.failed.union(*stuck)
    moved = leaving if twin.restarted else failed
    addresses = any(name not in config.systems or config.systems[name].provider for name in moved)
    following = {"address-conflict"} if addresses else set()
    following |= {"hook-failed"} if failed else set()
    racing = {system for system, event in usual.events if event.startswith("gave-up")}
    exempt = Exemptions(moved, following, racing, removed)
    faults = [*differences(usual, twin, pending, late, end, exempt)]
    faults += interruptions(usual, twin, config, late, failed)
    if refused := {*restarting} - twin.restarted:
        forced = forked(lambda: watch(world, restarting, late, forced=True))
        harmless = all(seconds <= HANDOVER for seconds in forced.unserved.values())
        if harmless and refused & forced.restarted and not leaving & forced.failed:
            faults.append(f"the restart of {sorted(refused)} was refused, but loses nothing")
    return faults


class RestartLawTests(SynchronousTestCase):
    @sampled(range(100), range(4))
    def test_restart_changes_nothing_but_the_documented_handovers(self, seeds):
        check(play, seeds)


if __name__ == "__main__":
    raise SystemExit(main(play, __doc__))
