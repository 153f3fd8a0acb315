"""Random changes and faults while an earlier change is slowly stopping a fenced resource.

`tests.simulated.oracles.stop_window` measures whether a run gets there. Nothing is forced, no
disk is lost and no node is confirmed down, so every guarantee applies. The operator repeats a
refused change until it is committed.

The fenced system is the first one of the file. `OWNER` serves it at the start, and `HEIR` is next.
Settings are in milliseconds, and faults in seconds. A seed must keep its schedule, so the order of
the random draws must not change.
"""

from __future__ import annotations

import copy
import random
from collections.abc import Callable, Iterable
from typing import Any

from flip.simulation.schedules.schedule import Schedule
from tests.simulated.campaign.clusters import INTERFACE

OWNER = "n0"
HEIR = "n1"
VIP = "192.0.2.1"
UNRELATED = "u"  # the name of the second system
PING_TIMEOUT = 500
LEASE = 4.5  # seconds; the shortest that a fence allows with this `PING_TIMEOUT`
SETTLED = 7.0  # seconds after which the first lease is granted, and the voters may change
_FENCED_HOOK_TIMEOUT = 60_000
_UNFENCED_HOOK_TIMEOUT = 600
_PAUSES = (0.1, 0.4, 1.2, 1.4)  # leases between two events; a grant expires after 1.1

Settings = dict[str, Any]


def fenced_cluster(count: int) -> Settings:
    """Return a file with `count` servers, which are all voters of one fenced system with hooks."""
    servers: Settings = {
        f"n{number}": {"ip": f"10.0.0.{number + 1}", "port": 2200} for number in range(count)
    }
    for id in (OWNER, HEIR):
        servers[id]["systems"] = ["s"]
    system = {
        "type": "failover",
        "data": [VIP],
        "alive": "ip_up",
        "down": "ip_down",
        "exclusive": True,
        "fence": "watchdog",
        "hook_timeout": _FENCED_HOOK_TIMEOUT,
        "lease": round(1000 * LEASE),
        "voters": list(servers),
    }
    return {
        "key": "secret",
        "ping_timeout": PING_TIMEOUT,
        "servers": servers,
        "cluster": {"system": {"s": system}},
    }


def edited(file: Settings, edits: Iterable[str]) -> Settings:
    """Return a copy of a file with some of the `EDITS`."""
    file = copy.deepcopy(file)
    for edit in edits:
        EDITS[edit](file)
    return file


def _name(file: Settings) -> str:
    name: str = next(iter(file["cluster"]["system"]))
    return name


def _system(file: Settings) -> Settings:
    system: Settings = file["cluster"]["system"][_name(file)]
    return system


def _rename(file: Settings) -> None:
    old = _name(file)
    new = f"{old}x"
    systems = file["cluster"]["system"]
    system = systems.pop(old)
    file["cluster"]["system"] = {new: system, **systems}
    for server in file["servers"].values():
        if "systems" in server:
            server["systems"] = [new if name == old else name for name in server["systems"]]


def _regroup(file: Settings) -> None:
    system = _system(file)
    (point,) = system["data"]
    id = "g" if point == VIP else f"{point['id']}g"
    system["data"] = [{"id": id, "members": [VIP]}]


def _toggle_fence(file: Settings) -> None:
    system = _system(file)
    if system.pop("fence", None):
        system["hook_timeout"] = _UNFENCED_HOOK_TIMEOUT
    else:
        system |= {"fence": "watchdog", "hook_timeout": _FENCED_HOOK_TIMEOUT}


def _change_voters(file: Settings) -> None:
    """Add a voter if a server is none yet; otherwise remove the last one."""
    voters = _system(file)["voters"]
    spare = [id for id in file["servers"] if id not in voters]
    if spare:
        voters.append(spare[0])
    else:
        voters.pop()


def _unlist_owner(file: Settings) -> None:
    """Take the fenced system from the owner's server, which remains a voter."""
    systems = file["servers"].get(OWNER, {}).get("systems", [])
    if _name(file) in systems:
        systems.remove(_name(file))


def _remove_server(file: Settings, id: str) -> None:
    file["servers"].pop(id, None)
    for system in file["cluster"]["system"].values():
        if id in system.get("voters", ()):
            system["voters"].remove(id)


def _change_unrelated(file: Settings) -> None:
    """Replace the resource of the second system."""
    file["cluster"]["system"][UNRELATED]["data"][0] += "x"


EDITS: dict[str, Callable[[Settings], None]] = {
    "rename": _rename,
    "regroup": _regroup,
    "fence": _toggle_fence,
    "voter": _change_voters,
    "unlist": _unlist_owner,
    "remove-owner": lambda file: _remove_server(file, OWNER),
    "remove-last": lambda file: _remove_server(file, list(file["servers"])[-1]),
    "unrelated": _change_unrelated,
}
MOVES = ("rename", "regroup")  # the edits that record a barrier
_OTHER_STOPS = ("fence", "unlist", "remove-owner")  # those that end the claim without one
_OF_VOTERS = ("voter", "remove-owner", "remove-last")


def with_fenced_changes(seed: int, servers: int | None) -> Schedule:
    """Return a schedule in which a change begins a slow stop, and further events follow.

    :param servers: the cluster size; by default, three to five at random.
    """
    rng = random.Random(seed)
    config = _cluster(rng, servers or rng.choice((3, 3, 3, 4, 4, 5)))
    script = _Script(rng, config)
    script.begin_stop()
    for _ in range(rng.randint(1, 3)):
        rng.choice((script.change, script.disturb_peer))()
    if rng.random() < 0.6:
        script.fail_owner()
    # The stop mostly outlasts the other events. Later stops are quick, as they may have no fence.
    stop = round(max(script.now - SETTLED, 2 * LEASE) * rng.uniform(0.8, 1.3), 1)
    span = f"{SETTLED - 0.1:g}-{SETTLED + 1.5:g}"
    if "units" in _system(config):
        slow = f"slow-stop {OWNER}:{stop:g}s@{span}"
    else:
        slow = f"slow-hook {OWNER}/down/{VIP}@{span}"
        for system in map(_system, (config, *script.files.values())):
            if "fence" in system:
                system["hook_timeout"] = round(1000 * stop)
    duration = round(max(script.now, script.last_end, SETTLED + stop) + 0.1, 1)
    return Schedule(config, seed, duration, (slow, *script.faults), files=script.files)


def _cluster(rng: random.Random, count: int) -> Settings:
    file = fenced_cluster(count)
    system = _system(file)
    if rng.random() < 0.5:
        del system["alive"], system["down"]
        system |= {"provider": "address", "config": {"interface": INTERFACE}}
        system["units"] = ["db.service"]
    if count > 3 and rng.random() < 0.3:
        system["voters"].remove(rng.choice(system["voters"]))
    if rng.random() < 0.3:
        unrelated = _system(fenced_cluster(count)) | {"data": ["other"]}
        if rng.random() < 0.5:
            del unrelated["fence"]
            unrelated["hook_timeout"] = _UNFENCED_HOOK_TIMEOUT
        file["cluster"]["system"][UNRELATED] = unrelated
        for id in (HEIR, "n2"):
            file["servers"][id].setdefault("systems", []).append(UNRELATED)
    return file


class _Script:
    """Draws the events of one schedule, in the order of their times.

    :ivar now: the time of the next event.
    :ivar last_end: when all faults so far have ended.
    """

    def __init__(self, rng: random.Random, config: Settings) -> None:
        self.faults: list[str] = []
        self.files: dict[str, Settings] = {}
        self.now = SETTLED
        self.last_end = SETTLED
        self._rng = rng
        self._file = config
        self._peers = [id for id in config["servers"] if id != OWNER]

    def begin_stop(self) -> None:
        """Add a change that ends the owner's claim, and often changes the voters as well."""
        rng = self._rng
        if rng.random() < 0.3:
            self._apply(rng.choice(_OTHER_STOPS))
        elif rng.random() < 0.3:
            self._apply(rng.choice(MOVES))
        else:
            self._apply(rng.choice(MOVES), rng.choice((*_OF_VOTERS, *_OTHER_STOPS)))

    def change(self) -> None:
        """Add a further change, which leaves at least two voters."""
        edits = [*MOVES, *MOVES, "unlist"]
        # Once the slow stop has been measured, flip permanently refuses to remove the fence.
        is_early = len(self.faults) == 1 and self.now < SETTLED + LEASE
        if is_early or "fence" not in _system(self._file):
            edits.append("fence")
        if len(_system(self._file)["voters"]) > 2:
            edits += _OF_VOTERS
        if UNRELATED in self._file["cluster"]["system"]:
            edits += ["unrelated"] * 4
        self._apply(self._rng.choice(edits))

    def disturb_peer(self) -> None:
        """Add a restart or a temporary failure of a node other than the owner."""
        rng = self._rng
        peer = rng.choice(self._peers)
        if rng.random() < 0.7:
            self._add(f"{rng.choice(('restart', 'restart', 'upgrade'))} {peer}")
        else:
            faults = f"kill {peer}", f"leave {peer}", f"cut {peer}", f"cut {peer}/{OWNER}"
            self._add(rng.choice(faults), lasts=rng.uniform(0.2, 2) * LEASE)

    def fail_owner(self) -> None:
        """Add a failure or a restart of the owner."""
        rng = self._rng
        if rng.random() < 0.2:
            self._add(f"{rng.choice(('restart', 'upgrade'))} {OWNER}")
        else:
            self._add(f"{rng.choice(('kill', 'cut'))} {OWNER}", lasts=rng.uniform(1, 2) * LEASE)

    def _apply(self, *edits: str) -> None:
        name = f"{len(self.files) + 1}-{'+'.join(edits)}"
        self._file = edited(self._file, edits)
        self.files[name] = self._file
        self._add(f"apply {name}")

    def _add(self, fault: str, lasts: float = 0.0) -> None:
        end = f"-{self.now + lasts:.2f}" if lasts else ""
        self.faults.append(f"{fault}@{self.now:.2f}{end}")
        self.last_end = max(self.last_end, self.now + lasts)
        self.now += (self._rng.choice(_PAUSES) + self._rng.uniform(0, 0.2)) * LEASE
