"""keepalived and the imported flip side by side, through a failed check, a lost link and a crash.

The models say which state to wait for. A program that does not reach and keep it fails the test,
so the owners that are compared are real ones, and the models of the other test are verified.
"""

import json
import math
import random
import time

from tests.real.differential import dump
from tests.real.differential.comparison import delays, owner_difference, resting, units
from tests.real.differential.owners import CRASH, UPLINK, Event
from tests.real.network.site import Site
from tests.support.launcher import node_command, tail
from tests.support.waiting import wait_until

MASTER_DOWN = 4  # seconds within which a backup takes over, with advert_int 1
STABLE_FOR = 1  # seconds


def history(case, dumps, imported, converging):
    """Return the faults for a case and their ends; None if it does not suit a live comparison."""
    matched = units(dumps, imported)
    probes = {it.probe for unit in matched for it in unit.watches}
    scripts = sorted(probe for probe in probes if probe[0] == "run")
    if not scripts or not all(map(_is_determined, matched)):
        return None
    if converging and any(math.inf in delays(unit).values() for unit in matched):
        return None
    rng = random.Random(f"history {case.seed}")
    link = rng.choice([UPLINK, *sorted(probe for probe in probes if probe[0] == "link")])
    models = [unit.models(resting(unit))[0] for unit in matched]
    events = []
    for probe in (None, rng.choice(scripts), link, CRASH):
        if probe:
            tracking = [it for it in models if probe in _probes(it)] or models
            node = min(rng.choice(tracking).owners)
            events += (Event(node, probe), Event(node, probe, begins=False))
        for event in events[-2:] or [None]:
            for model in models:
                if event:
                    model.apply(event)
                model.settle()
    return events


def _probes(model):
    return {it.probe for own in model.nodes.values() for one in own for it in one.watches}


def _is_determined(unit):
    """Return whether no race between keepalived's timers decides who becomes master."""
    vrrp, _ = unit.models(resting(unit))
    if any(one.broken or one.awaited for one in unit.members):
        return False
    ranks = [min(vrrp.priorities(id)) for id in unit.instances]
    patient = any(one.delay == math.inf for one in unit.members)
    # Two nodes start in turn, and only one is left to take over.
    return len(ranks) == 2 or (len({*ranks}) == 3 and not patient)


class Comparison:
    """One case on two LANs; `run` returns the differences between the owners."""

    def __init__(self, case, dumps, imported):
        self.case, self.imported = case, imported
        self.units = units(dumps, imported)
        stopped = dict.fromkeys(case.files, frozenset({CRASH}))
        self.models = [unit.models(stopped) for unit in self.units]

    def run(self, events):
        ids, directory = "".join(self.case.files), self.case.directory
        (directory / "flip").mkdir()
        with (
            Site(ids, directory, alone=False) as old,
            Site(ids, directory / "flip", alone=False) as new,
        ):
            self.sites = old, new
            self._install(old, new)
            starts = [Event(id, CRASH, begins=False) for id in ids]
            if len(ids) == 2:  # without preemption, the first to start stays the owner
                self._step(starts.pop(0))
            self._step(*starts)
            found = {}
            for at in range(len(events) + 1):
                if at:
                    self._step(events[at - 1])
                for number, (vrrp, placement) in enumerate(self.models):
                    if number not in found and vrrp.holders() != placement.holders():
                        # Each fault has ended before the next, and later states follow from this.
                        last = events[(at - 1) // 2 * 2 : at] if at else ()
                        owners = vrrp.holders(), placement.holders()
                        found[number] = owner_difference(self.units[number], last, *owners)
            return [*found.values()]

    def _install(self, old, new):
        for number, id in enumerate(self.case.files, 1):
            for site in self.sites:
                site.add_link(id, "eth1")
                site.ip(id, f"address add 10.78.0.{number}/24 dev eth1")
            file = new.directory / f"{id}.json"
            own = {"state_dir": f"{id}.state", "control": f"{id}.control"}
            file.write_text(json.dumps(self.imported.settings | own))
            file.chmod(0o600)
            old.commands[id], new.commands[id] = dump.command(self.case, id), node_command(file, id)

    def _step(self, *events):
        for event in events:
            for site in self.sites:
                _cause(site, event)
        for vrrp, placement in self.models:
            for event in events:
                vrrp.apply(event)
                placement.apply(event)
            placement.settle()
            vrrp.settle(placement.owners)
        self._await(events[-1])

    def _await(self, event):
        """Wait until the owners are as expected, and an unexpected move has had time to show."""
        watches = [it for unit in self.units for it in unit.watches if it.probe == event.probe]
        noticed = max((it.timing[0] * max(it.streaks) for it in watches if it.timing), default=0)
        deadline, wrong = time.monotonic() + noticed + MASTER_DOWN, {}

        def settled():
            nonlocal deadline, wrong
            if found := dict(self._surprises()):
                deadline, wrong = max(deadline, time.monotonic() + STABLE_FOR), found
            return not found and time.monotonic() > deadline

        def describe():
            logs = "\n".join(tail(log, 8) for log in sorted(self.case.directory.rglob("*.log")))
            return f"seed {self.case.seed}, after {event}: {wrong}\n{logs}"

        wait_until(settled, describe, interval=0.3)

    def _surprises(self):
        for at, (program, site) in enumerate(zip(("keepalived", "flip"), self.sites, strict=True)):
            held = {
                id: {text.partition("/")[0] for _, text in site.addresses(id)} for id in site.hosts
            }
            for model in (pair[at] for pair in self.models):
                for ip, expected in model.holders().items():
                    real = "".join(id for id in held if ip in held[id] and model.reaches(id, ip))
                    if real != expected:
                        yield (program, ip), f"on {real!r} instead of {expected!r}"


def _cause(site, event):
    node, probe, begins = event
    if probe == CRASH:
        site.act("crash" if begins else "start", node)
    elif probe[0] == "link":
        site.set_carrier(node, probe[1], up=not begins)
    else:
        marker = f"{probe[1].rpartition('_')[2]}-broken"
        site.ip(node, f"link add {marker} type veth" if begins else f"link delete {marker}")
