"""The operator's commands. Each is a `Step`, which goes on while later faults strike.

flip may refuse a command during a fault. The operator never uses `--force`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from copy import deepcopy

from tests.labs.chaos import edits
from tests.labs.chaos.clusters import NODE_LOCAL, Json, Kind
from tests.labs.chaos.faults import neighbours
from tests.labs.chaos.lab import Lab
from tests.labs.chaos.observers import NoVerdict
from tests.labs.chaos.timeline import Verb
from tests.support.launcher import Process, tail
from tests.support.phrases import awaits_leases

INVALID = 2  # the exit status for wrong arguments or a wrong file


def drain(lab: Lab, host: str) -> None:
    _start(lab, host, "drain")


def restart(lab: Lab, host: str) -> None:
    _start(lab, host, "restart")


def move(lab: Lab, host: str) -> None:
    target = lab.random.choice(lab.peers(host))
    lab.observers.begin(host, Verb.MOVED, lab.cluster.resources[0].name)
    _start(lab, host, "move", lab.cluster.resources[0].name, target)


def disable(lab: Lab, host: str) -> None:
    resource = lab.cluster.resources[0]
    system = edits.system_name(_download(lab, host), resource)
    lab.observers.begin(host, Verb.UNWANTED, resource.name)
    _start(lab, host, "disable", system, "--yes")


def await_disable(lab: Lab, host: str) -> None:
    """Wait for `disable`. If it reports success, hold flip to that."""
    _, process = _await_latest(lab)
    if process.wait(0) == 0:
        lab.observers.begin(host, Verb.DISABLED, lab.cluster.resources[0].name)


def enable(lab: Lab, host: str) -> None:
    """Enable the first resource, and wait until the command has succeeded."""
    resource = lab.cluster.resources[0]
    system = edits.system_name(_download(lab, host), resource)
    late_start = lab.directory / f"late-{resource.name}"  # see service.sh
    if resource.kind is not Kind.HOLD:  # whose `hook_timeout` is too short
        late_start.touch()
    lab.observers.end(Verb.DISABLED)
    _start(lab, host, "enable", system, "--yes")
    await_success(lab)
    lab.observers.end(Verb.UNWANTED)
    late_start.unlink(missing_ok=True)


def apply_older_file(lab: Lab, host: str) -> None:
    """Add a data point in a file from before `disable`, which must not enable the system."""
    resource = lab.cluster.resources[0]
    with _changing(lab, host) as file:
        del edits.systems(file)[edits.system_name(file, resource)]["disabled"]
        edits.add_data_point(file, beside=resource)


def rename(lab: Lab, host: str) -> None:
    with _changing(lab, host) as file:
        edits.rename(file, lab.cluster.resources[0])


def add_data_point(lab: Lab, host: str) -> None:
    with _changing(lab, host) as file:
        edits.add_data_point(file, beside=lab.cluster.resources[0])
        if lab.cluster.resources[0].is_sharded:
            for resource in lab.cluster.resources:
                lab.observers.begin(host, Verb.MOVED, resource.name)


def shorten_lease(lab: Lab, host: str) -> None:
    with _changing(lab, host) as file:
        edits.shorten_lease(file, lab.cluster.resources[0])


def toggle_voter(lab: Lab, host: str) -> None:
    with _changing(lab, host) as file:
        edits.toggle_voter(file, host)


def remove_server(lab: Lab, host: str) -> None:
    with _changing(lab, lab.random.choice(lab.peers(host))) as file:
        edits.remove_server(file, host)
        lab.observers.begin(host, Verb.REMOVED)


def rename_and_remove(lab: Lab, host: str) -> None:
    with _changing(lab, lab.random.choice(lab.peers(host))) as file:
        edits.rename(file, lab.cluster.resources[0])
        edits.remove_server(file, host)
        lab.observers.begin(host, Verb.REMOVED)


def remove_unreachable(lab: Lab, host: str) -> None:
    """Remove the peers that a host cannot reach, and give exclusive systems new names and voters.

    :raises NoVerdict: the change does not become active there.
    """
    remaining = sorted([host, *neighbours(lab, host)])
    with _changing(lab, host) as file:
        for peer in set(lab.members()).difference(remaining):
            edits.remove_server(file, peer)
            lab.observers.begin(peer, Verb.REMOVED)
        for voters in edits.voter_lists(file):
            voters[:] = remaining
        for resource in lab.cluster.resources:
            if resource.is_exclusive:
                edits.rename(file, resource)
    name, process = _await_latest(lab)
    if sorted(_download(lab, host)["servers"]) != remaining:
        raise NoVerdict(f"command {name} has removed nothing: {tail(process.log, 3)}")


def add_server(lab: Lab, host: str) -> None:
    """Add the spare host, and start it once the change is committed."""
    lab.observers.begin(host, Verb.DOWN)
    with _changing(lab, lab.random.choice(lab.members())) as file:
        edits.add_server(file, host, lab.hosts[host].address)
    await_success(lab)
    machine = lab.machines[host]
    machine.file = lab.directory / f"{host}.json"
    machine.file.write_text(json.dumps(file | NODE_LOCAL))
    lab.start(host)


def await_success(lab: Lab) -> None:
    """Wait for the latest command, without which the story would not test what it is meant to."""
    name, process = _await_latest(lab)
    if process.wait(0):
        raise NoVerdict(f"command {name} has failed: {tail(process.log, 3)}")


def came_too_early(lab: Lab) -> bool:
    """Wait for the latest command, and return whether flip has asked to try it again later."""
    _, process = _await_latest(lab)
    return process.wait(0) != 0 and awaits_leases(process.log.read_text())


def _await_latest(lab: Lab) -> tuple[str, Process]:
    name, process = list(lab.commands.items())[-1]
    lab.wait(lambda: not process.running, f"command {name}")
    return name, process


def await_all(lab: Lab) -> None:
    """Wait until all commands have ended, and check that they were real attempts."""
    lab.wait(lambda: not lab.observers.state().hosts(Verb.RUNS), "the commands to end")
    statuses = [process.wait(0) for process in lab.commands.values()]
    if INVALID in statuses:
        raise NoVerdict("a command was invalid")
    if len(statuses) == len(lab.steps) and all(statuses):
        raise NoVerdict("there was no fault, and no command succeeded")


def _start(lab: Lab, host: str, *words: str) -> None:
    name = f"{len(lab.commands) + 1}-{words[0]}"
    lab.observers.begin(host, Verb.RUNS, name)
    lab.commands[name] = lab.machines[host].flip(lab.directory / f"{name}.log", *words)


def _download(lab: Lab, host: str) -> Json:
    path = lab.directory / "download.json"

    def download() -> bool:
        path.unlink(missing_ok=True)
        return lab.machines[host].flip(path, "config").wait(10) == 0

    lab.wait(download, f"the configuration of {host}")
    text = re.sub(r"(?m)^\s*//.*", "", path.read_text())
    file, _ = json.JSONDecoder().raw_decode(text, text.index("{"))  # notes may surround it
    return file


@contextmanager
def _changing(lab: Lab, host: str) -> Iterator[Json]:
    """Yield a node's configuration for editing, and then apply it there."""
    path = lab.directory / f"{len(lab.commands) + 1}-apply.json"
    file = _download(lab, host)
    before = deepcopy(file)
    yield file
    path.write_text(json.dumps(file, indent=2))
    _note_change(lab, host, before, file)
    _start(lab, host, "apply", str(path), "--yes")


def _note_change(lab: Lab, host: str, before: Json, after: Json) -> None:
    lab.observers.begin("".join(sorted(after["servers"])), Verb.SERVERS)
    for voters in edits.voter_lists(after):
        lab.observers.begin("".join(sorted(voters)), Verb.VOTERS)
    for resource in lab.cluster.resources:
        if edits.terms(before, resource) != edits.terms(after, resource):
            lab.observers.begin(host, Verb.CHANGED, resource.name)
