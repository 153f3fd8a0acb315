"""The differences between keepalived's effective settings and the imported ones."""

import math
from dataclasses import dataclass
from itertools import combinations
from typing import NamedTuple

from tests.real.differential.owners import CRASH, UPLINK, Event, Placement, Vrrp

DEFAULT_ANNOUNCEMENT = 5  # seconds; flip's default has one then too


class Difference(NamedTuple):
    """One difference.

    :ivar blocks: the blocks of keepalived's file that it concerns.
    :ivar subjects: the addresses, interfaces, scripts or keywords that it concerns.
    """

    kind: str
    blocks: frozenset[str]
    detail: str
    subjects: tuple[str, ...] = ()


@dataclass
class Unit:
    """An instance or sync group, and the system that has its addresses; both by node."""

    instances: dict[str, list]
    systems: dict[str, list]

    @property
    def members(self):
        return [one for own in self.instances.values() for one in own]

    @property
    def watches(self):
        return [watch for one in self.members for watch in one.watches]

    def difference(self, kind, detail, subjects=(), block=""):
        blocks = {f"vrrp_instance {one.name}" for one in self.members}
        blocks |= {f"vrrp_sync_group {one.group}" for one in self.members if one.group}
        return Difference(kind, frozenset({*blocks, block} - {""}), detail, tuple(subjects))

    def models(self, down):
        return Vrrp(self.instances, down), Placement(self.systems, down)


def units(dumps, imported):
    """Match instances and systems by their addresses."""
    found = {}
    for id, instances in dumps.items():
        for instance in instances:
            unit = found.setdefault(instance.group or instance.name, Unit({}, {}))
            unit.instances.setdefault(id, []).append(instance)
    for id in dumps:
        for system in imported.systems(id):
            for unit in found.values():
                if any(one.vips.keys() & system.vips.keys() for one in unit.members):
                    unit.systems.setdefault(id, []).append(system)
    return [*found.values()]


def differences(dumps, imported):
    """Yield the differences; `dumps` has keepalived's instances on each node."""
    everything = frozenset(f"vrrp_instance {one.name}" for own in dumps.values() for one in own)
    for id, instances in dumps.items():
        held = [{ip for one in own for ip in one.vips} for own in (instances, imported.systems(id))]
        if held[0] != held[1]:
            yield Difference("addresses", everything, f"on {id}: {held[0]} became {held[1]}")
            return
    matched = units(dumps, imported)
    yield from _timing(matched, imported.config("a"))
    for unit in matched:
        if any(len(own) > 1 for own in unit.systems.values()):
            yield unit.difference("grouping", "a sync group became several systems")
            continue
        for id, instances in unit.instances.items():
            for compare in (_addresses, _watches, _notify):
                for kind, detail, *more in compare(instances, unit.systems[id][0]):
                    yield unit.difference(kind, f"on {id}: {detail}", *more)
        yield from _failbacks(unit)
        yield from _dropped_weights(unit)
        yield from _owners(unit)


def _timing(matched, config):
    silences = {one.silence for unit in matched for one in unit.members}
    interval, missed = min(silences, key=math.prod)
    found = config.gossip_interval, config.ping_timeout
    expected = max(interval, 0.1), max(interval * missed / 2, 0.3)
    if expected == (1, 1.5) and len(config.servers) == 2:  # both are left to flip's defaults
        expected = 0.25, 1.5
    if math.dist(found, expected) > 0.002:
        yield matched[0].difference("timing", f"{missed} times {interval} s became {found}")


def _addresses(instances, system):
    for ip, vip in (item for one in instances for item in one.vips.items()):
        for name, old, new in zip(vip._fields, vip, system.vips[ip], strict=True):
            if old != new:
                yield name, f"{old} of {ip} became {new}", [ip]
    routes = {route for one in instances for route in one.routes}
    for route in routes ^ system.routes:
        side, others = ("keepalived", system.routes) if route in routes else ("flip", routes)
        moved = any({key for key, _ in route ^ other} == {"dev"} for other in others)
        detail = f"only {side} has {sorted(route)}"
        yield "route interface" if moved else "route", detail, [dict(route).get("to", "")]
    delay, repeat = system.announce
    old = {one.announce for one in instances}
    seconds = [it in (delay, DEFAULT_ANNOUNCEMENT * (delay == 1)) for it, _ in old]
    repeats = [it == repeat for _, it in old]
    if not all(seconds + repeats):
        kind = "announcements of a group" if any(seconds) and any(repeats) else "announcements"
        yield kind, f"{old} became {system.announce}"


def _watches(instances, system):
    old = {watch for one in instances for watch in one.watches}
    for watch in old:
        about = [watch.name], watch.block
        same = [it for it in system.watches if (it.probe, it.reverse) == watch[:3:2]]
        fatal = any(not it.weight for it in same)
        same = [it for it in same if it.weight == abs(watch.weight)]
        if not same:
            if not (fatal and any(it[:3] == (watch.probe, 0, watch.reverse) for it in old)):
                yield "weight" if watch.weight else "check", f"flip lacks {watch}", *about
        elif watch.quorum != 1:
            yield "process quorum", f"flip lacks {watch}", *about
        elif watch.probe[0] == "link":
            new = max(it.debounce for it in system.watches if it.probe == watch.probe)
            if math.dist(watch.debounce, new) > 0.002:
                yield "debounce", f"{watch} became {new}", [watch.name], "interface_up_down_delays"
        elif watch.timing:
            yield from _script_settings(watch, same, about)
        elif not any(_outlasts(polled, watch.debounce) for polled in same):
            yield "process delays", f"{watch} became {same}", *about
    yield from _new_watches(old, system)


def _script_settings(watch, counterparts, about):
    needs_user = watch.probe[0] == "run"  # any user can list processes
    for name in ("timing", "streaks", "starts_failed", "user"):
        values = [getattr(counterpart, name) for counterpart in counterparts]
        if getattr(watch, name) not in values and (name != "user" or needs_user):
            yield f"script {name}", f"{watch} became {values}", *about


def _new_watches(old, system):
    for watch in system.watches:
        if not any(it[:3:2] == watch[:3:2] and (watch.weight or not it.weight) for it in old):
            yield "new check", f"only flip has {watch}", [watch.name]


def _outlasts(polled, delays):
    """Return whether a check's series of polls span the delays, by less than one more interval."""
    interval, _ = polled.timing
    spans = [(polls - 1) * interval for polls in reversed(polled.streaks)]
    return all(0 <= span - delay < interval for span, delay in zip(spans, delays, strict=True))


def _notify(instances, system):
    old = {script: user for one in instances for script, user in one.notify.items()}
    for script in old.keys() ^ system.notify.keys():
        side = "keepalived" if script in old else "flip"
        yield "notify", f"only {side} runs {script}", [script.keyword]
    for script in old.keys() & system.notify.keys():
        if old[script] != (new := system.notify[script]):
            yield "notify user", f"{old[script]} of {script} became {new}", [script.keyword]


def delays(unit):
    """Return the seconds after which keepalived preempts, for each pair in flip's order."""
    vrrp, _ = unit.models(resting(unit))
    order = sorted(unit.systems, key=lambda id: unit.systems[id][0].rank)
    return {pair: vrrp.delay(*pair) for pair in combinations(order, 2)}


def _failbacks(unit):
    """Compare preemption. flip has one setting for all nodes, which must suit the first two."""
    new = unit.models(resting(unit))[1].system.delay
    for at, ((better, worse), old) in enumerate(delays(unit).items()):
        if old != new:
            detail = f"from {worse} to {better}: {old} s became {new} s"
            yield unit.difference("failback of a further pair" if at else "failback", detail)


def _dropped_weights(unit):
    """Yield the weights that flip lacks although each moves the addresses in keepalived."""
    for id, (system,) in unit.systems.items():
        probes = {it.probe for one in unit.instances[id] for it in one.watches if it.weight}
        for probe in sorted(probes - {it.probe for it in system.watches}):
            vrrp, _ = unit.models(resting(unit))
            vrrp.settle()
            before, event = vrrp.owners, Event(id, probe, probe not in vrrp.down[id])
            vrrp.apply(event)
            vrrp.settle()
            if vrrp.owners != before:
                yield unit.difference("dropped weight", f"only keepalived moves after {event}")


def resting(unit):
    """Return the probes that are down on each healthy node: those that are tracked in reverse."""
    down = frozenset(watch.probe for watch in unit.watches if watch.reverse and watch.block)
    return dict.fromkeys(unit.instances, down)


def histories(unit):
    """Yield each fault and its end, and each pair of faults that leaves a quorum."""
    down = next(iter(resting(unit).values()))
    probes = {watch.probe for watch in unit.watches}
    probes |= {watch.probe for (system,) in unit.systems.values() for watch in system.watches}
    probes = sorted({*probes, CRASH, UPLINK})
    faults = [Event(id, probe, probe not in down) for id in unit.instances for probe in probes]
    pairs = [
        order
        for pair in combinations(faults, 2)
        if not {one.probe for one in pair} <= {CRASH, UPLINK}
        for order in (pair, pair[::-1])
    ]
    for events in (*zip(faults), *pairs):
        yield (*events, *(one._replace(begins=not one.begins) for one in events))


def _owners(unit):
    """Yield the simplest history for each kind of difference."""
    found = {}
    for history in histories(unit):
        vrrp, placement = unit.models(resting(unit))
        for at in range(len(history) + 1):
            if at:
                vrrp.apply(history[at - 1])
                placement.apply(history[at - 1])
            placement.settle()
            vrrp.settle(placement.owners)
            if (old := vrrp.holders()) != (new := placement.holders()):
                one = owner_difference(unit, history[:at], old, new)
                found.setdefault((one.kind, one.subjects), one)
                break
    return found.values()


def owner_difference(unit, history, old, new):
    """Classify different owners by the last event, and by what keepalived makes of it."""
    detail = f"after {', '.join(map(str, history)) or 'the start'}: {old} became {new}"
    dialects = {tuple(one.dialect for one in own) for own in unit.instances.values()}
    if awaited := {name for one in unit.members for name in one.awaited}:
        return unit.difference("group that never starts", detail, sorted(awaited))
    if len(dialects) > 1:
        return unit.difference("split brain", detail)
    if not history:
        return unit.difference("owner at start", detail)
    down = resting(unit)
    for event in history:
        down[event.node] ^= {event.probe}
    for id in (event.node for event in history if event.probe == UPLINK):
        if not any(it[:2] == (UPLINK, 0) for one in unit.instances[id] for it in one.watches):
            return unit.difference("owner without the untracked link", detail)
    if any(len(old[ip]) != len(new[ip]) for ip in old):
        return unit.difference("number of owners", detail)
    if weights := {
        it.name for it in unit.watches for id in down if it.weight and it.objects(down[id])
    }:
        return unit.difference("owner with weights", detail, sorted(weights))
    returned = any(it.begins == (it.probe in resting(unit)[it.node]) for it in history)
    uneven = returned and len({*delays(unit).values()}) > 1
    return unit.difference("owner with uneven preemption" if uneven else "owner", detail)
