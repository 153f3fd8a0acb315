"""keepalived and the imported flip side by side, with the time that each takes to react."""

import json
import shutil
import time
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple
from uuid import uuid4

from tests.real.differential import dump
from tests.real.differential.comparison import Difference
from tests.real.differential.generator import Block, write_pair
from tests.real.differential.live import MASTER_DOWN, STABLE_FOR
from tests.real.differential.scenarios import Step
from tests.real.network.site import Site
from tests.support.launcher import Process, node_command, tail
from tests.support.waiting import wait_until

VIP = "10.77.0.100"
TOLERANCE = 2.5  # seconds: the phase of a check, the rounding of a delay, and the observation
SCRIPT = """#!/bin/sh
read host </sys/class/net/svc/ifalias
read state <{directory}/$host/state
if [ "$state" = slow ]; then sleep 5; fi
if [ "$state" = down ]; then {failure}; fi
"""
STOP = '{{ [ -z "${{FLIP_NODE-}}" ] || exit 1; kill $(cat {directory}/$host/keepalived.pid); }}'


class Reaction(NamedTuple):
    """What a program did in a step.

    :ivar after: the seconds until the owners first changed; None if they never did.
    """

    owners: str
    after: float | None = None


def deviation(step, old, new):
    """Return the kind of difference between the reactions of keepalived and flip, or None."""
    if old.owners != new.owners:
        kind = "owner"
    elif old.after == new.after:
        return None
    elif new.after is None:
        kind = "missed"
    elif old.after is None:
        kind = "sooner"
    elif new.after > old.after + TOLERANCE:
        kind = "later"
    elif new.after < old.after - TOLERANCE - MASTER_DOWN:
        kind = "premature"  # more than the wait for advertisements explains
    elif new.after < old.after - TOLERANCE:
        kind = "sooner"
    else:
        return None
    is_known = step.known is not None and step.known.startswith(kind)
    return step.known if is_known else kind


class TimedComparison:
    """One scenario on two LANs, whose hosts of the same name suffer the same faults."""

    def __init__(self, scenario, directory):
        self.scenario = scenario
        self.directory = directory
        # All hosts see the same processes, so each service needs a name of its own.
        self.programs = {id: directory / id / uuid4().hex[:12] for id in "ab"}
        self.services = {}
        self.sites = []
        for id, program in self.programs.items():
            program.parent.mkdir(parents=True)
            program.symlink_to(shutil.which("sleep"))
            program.with_name("keepalived.pid").symlink_to(directory / f"{id}.pid")
        self.case = write_pair(str(scenario), directory, self._blocks())

    def _blocks(self):
        tracked, lines, _, election = self.scenario
        if tracked == "link":
            definition = Block("interface_up_down_delays", [f"svc {line}" for line in lines])
            tracking = "track_interface"
        elif tracked == "process":
            names = {id: f"process {program.name}" for id, program in self.programs.items()}
            definition = Block("vrrp_track_process svc", [names, *lines])
            tracking = "track_process"
        else:
            failure = "exit 1" if tracked == "script" else STOP.format(directory=self.directory)
            script = self.directory / "check"
            script.write_text(SCRIPT.format(directory=self.directory, failure=failure))
            script.chmod(0o755)
            definition = Block("vrrp_script svc", [f"script {script}", "user root", *lines])
            tracking = "track_script"
        instance = [
            "interface eth0",
            "virtual_router_id 51",
            {"a": "priority 100", "b": "priority 90"},
            *election,
            Block("virtual_ipaddress", [VIP]),
            Block(tracking, ["svc"]),
        ]
        return [definition, Block("vrrp_instance VI", instance)]

    def run(self, imported, *, converging=False):
        """Return the differences.

        :param converging: only wait for each step's owners, which a busy machine merely delays.
        """
        blocks = frozenset(block for block, _ in self.case.lines.values())
        found = []
        with ExitStack() as stack:
            self._start(stack, imported)
            self._watch(Step("up", "up", "a", watched=0 if converging else 10))
            for number, step in enumerate(self.scenario.steps, 1):
                old, new = self._watch(step)
                if not converging and (kind := deviation(step, old, new)):
                    detail = f"step {number}: {old} became {new}"
                    found.append(Difference(kind, blocks, detail, ("svc",)))
        return found

    def _start(self, stack, imported):
        (self.directory / "flip").mkdir()
        old = stack.enter_context(Site("ab", self.directory, alone=False))
        new = stack.enter_context(Site("ab", self.directory / "flip", alone=False))
        self.sites = [old, new]
        for id in "ab":
            stack.callback(self._end_service, id)
            self._set_state(id, "up")
            for site in self.sites:
                site.ip(id, f"link set svc alias {id}")
            file = new.directory / f"{id}.json"
            own = {"state_dir": f"{id}.state", "control": f"{id}.control"}
            file.write_text(json.dumps(imported.settings | own))
            file.chmod(0o600)
            new.commands[id] = node_command(file, id)
            new.act("start", id)
            self._start_keepalived(old, id)

    def _start_keepalived(self, site, id):
        command = dump.command(self.case, id)
        if self.scenario.tracked != "process":
            site.commands[id] = command
            site.act("start", id)
            return
        # keepalived gets process events only if it enters the namespace by itself.
        namespace = site.hosts[id].namespace
        site.callback(shutil.rmtree, Path("/run/keepalived", namespace), ignore_errors=True)
        log = self.directory / f"{namespace}.log"
        site.callback(Process([*command, f"--namespace={namespace}"], log, group=True).close)

    def _set_state(self, id, state):
        home = self.directory / id
        if self.scenario.tracked == "link":
            for site in self.sites:
                site.set_carrier(id, "svc", up=state == "up")
        elif self.scenario.tracked != "process":
            (home / "next").write_text(f"{state}\n")
            (home / "next").replace(home / "state")
        elif state == "down":
            self._end_service(id)
        elif id not in self.services:
            self.services[id] = Process([str(self.programs[id]), "3600"], home / "output")

    def _end_service(self, id):
        if id in self.services:
            self.services.pop(id).close()

    def _watch(self, step):
        """Cause a step, and return the reactions of keepalived and flip once they have settled."""
        reactions = [Reaction(_owners(site)) for site in self.sites]
        may_differ = step.known is not None and step.known.startswith("owner")
        self._set_state("a", step.a)
        self._set_state("b", step.b)
        began = time.monotonic()
        earliest_end = step.watched

        def observe():
            nonlocal earliest_end
            for at, site in enumerate(self.sites):
                owners = _owners(site)
                elapsed = round(time.monotonic() - began, 3)
                if owners != reactions[at].owners:
                    reactions[at] = Reaction(owners, reactions[at].after or elapsed)
                    earliest_end = max(earliest_end, elapsed + STABLE_FOR)
            return elapsed

        def settled():
            if observe() < earliest_end:
                return False
            old, new = reactions
            return old.owners == step.owners and (may_differ or new.owners == step.owners)

        def describe():
            logs = "\n".join(tail(log, 8) for log in sorted(self.directory.rglob("*.log")))
            return f"{step}: {reactions}\n{logs}"

        if step.lasts is not None:
            wait_until(lambda: observe() >= step.lasts, describe, interval=0.1)
            self._set_state("a", "up")
            self._set_state("b", "up")
        wait_until(settled, describe, interval=0.25)
        return reactions


def _owners(site):
    return "".join(id for id in site.hosts if ["eth0", f"{VIP}/32"] in site.addresses(id))
