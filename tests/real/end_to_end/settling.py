"""Decides whether a cluster of real nodes has settled; `Cluster.await_settled` waits for that.

A cluster has *settled* when its nodes are ready and agree, each holds what it should, and no
`alive` or `down` hook runs. The status field `settled` means only that one node is ready.
The nodes may run any release.
"""

from collections.abc import Collection, Iterator, Mapping, Set
from dataclasses import dataclass
from typing import Any

from flip.cli.demo.scenario import SYSTEM, words

Status = Mapping[str, Any]
Placement = Mapping[str, Set[str]]  # the data points of each node


@dataclass(frozen=True)
class Snapshot:
    """One observation of the nodes that should be running.

    :ivar statuses: the status of each node, or None if it does not respond.
    :ivar served: what each node serves of the system `ip`, according to its hooks or its kernel.
    :ivar hooks: the hooks that are running.
    """

    statuses: Mapping[str, Status | None]
    served: Placement
    hooks: Collection[str]

    def obstacles(
        self, placement: Placement, data: Collection[str], killed: Collection[str]
    ) -> list[str]:
        """Return why the cluster has not settled; the arguments are those of `await_settled`."""
        unready = [id for id, status in self.statuses.items() if not is_ready(status)]
        if unready:
            return [f"{id} is not ready" for id in unready]
        found = [f"a hook runs: {hook}" for hook in self.hooks]
        for id in self.statuses:
            found += self._unfinished_work(id)
            found += self._outdated_views(id, killed)
        found += self._misplaced(placement, data)
        return found

    def _unfinished_work(self, id: str) -> Iterator[str]:
        status = self.statuses[id]
        if not status["in_touch"]:
            yield f"{id} has no quorum"
        if is_flapping(status):
            yield f"{id} is flapping"
        for name, system in status["systems"].items():
            if set(system["wanted"]) != set(system["held"]):
                yield f"{id} wants {words(system['wanted'])}, but holds {words(system['held'])}"
            # That ends by itself, and then resources move.
            if system["check"] and system["check"]["fit"] is None:
                yield f"{id} awaits the first check of {name}"
        for system in status["members"][id]["systems"].values():
            for datum, phase in system["claims"].items():
                if phase != "held":
                    yield f"the claim of {id} to {datum} is {phase}"
        if held(status) != self.served[id]:
            yield f"{id} holds {words(held(status))}, but serves {words(self.served[id])}"

    def _outdated_views(self, id: str, killed: Collection[str]) -> Iterator[str]:
        members = self.statuses[id]["members"]
        states = dict.fromkeys(self.statuses, "alive") | dict.fromkeys(killed, "down")
        for peer, state in states.items():
            if peer not in members or members[peer]["state"] != state:
                yield f"{id} does not see {peer} as {state}"
            elif state == "alive":
                yield from self._disagreements(id, peer)

    def _disagreements(self, id: str, peer: str) -> Iterator[str]:
        members = self.statuses[id]["members"]
        seen = _advertised(members[peer])
        actual = _advertised(self.statuses[peer]["members"][peer])
        if seen != actual:
            yield f"{id} sees {peer} as {seen}, not {actual}"
        # The first release has no revisions.
        if (members[peer].get("revision") or 0) != (members[id].get("revision") or 0):
            yield f"{id} sees a different revision on {peer}"

    def _misplaced(self, placement: Placement, data: Collection[str]) -> Iterator[str]:
        for id, expected in placement.items():
            if self.served[id] != expected:
                yield f"{id} should serve {words(expected)}, not {words(self.served[id])}"
        for datum in data:
            owners = [id for id, served in self.served.items() if datum in served]
            if len(owners) != 1:
                yield f"{datum} has {len(owners)} owners"


def is_ready(status: Status | None) -> bool:
    """Return whether a node responds, is ready, and is not stopping."""
    return bool(status) and status["settled"] and status["status"] == "active"


def is_flapping(status: Status) -> bool:
    """Return whether flap damping applies, at whose end resources move."""
    return any(alarm["code"] == "flapping" for alarm in status.get("active_alarms", ()))


def held(status: Status) -> set[str]:
    """Return the data points of the system `ip` that a node reports holding."""
    return set(status["systems"].get(SYSTEM, {}).get("held", ()))


def _advertised(member: Status) -> tuple[object, ...]:
    """Return the parts of a member's record on which its peers base the placement."""
    systems = {
        name: (system["eligible"], system["claims"]) for name, system in member["systems"].items()
    }
    return member["incarnation"], member["status"], systems
