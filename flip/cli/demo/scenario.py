"""The demo scenario: its configuration and the expected cluster state after each step."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from flip.cluster.membership.health import WORST
from flip.cluster.membership.sync import TIME_LIMIT

SYSTEM = "ip"

# Same as etc/flip.json. The nodes' own files differ only in addresses and paths.
CONFIGURATION: dict[str, Any] = {
    "id": "flip",
    "quorum": 2,
    "gossip_interval": 1000,
    "key": "secret",
    "ping_per_interval": 3,
    "ping_timeout": 1500,
    "log_level": "info",
    "servers": {
        "flip": {"ip": "127.0.0.1", "port": 2200, "systems": [SYSTEM]},
        "flip1": {"priority": 1, "ip": "127.0.0.1", "port": 2201, "systems": [SYSTEM]},
        "flip2": {"ip": "127.0.0.1", "port": 2202},
    },
    "cluster": {
        "config": {},
        "system": {
            SYSTEM: {
                "alive": "ip_up",
                "down": "ip_down",
                "type": "shard",
                "config": {"interface": "lo0"},
                "data": ["192.168.0.2", "192.168.0.1"],
            }
        },
    },
}
IDS: tuple[str, ...] = tuple(CONFIGURATION["servers"])
ARBITERS = frozenset(
    id for id, server in CONFIGURATION["servers"].items() if "systems" not in server
)
DATA: tuple[str, ...] = tuple(CONFIGURATION["cluster"]["system"][SYSTEM]["data"])

PING_TIMEOUT = CONFIGURATION["ping_timeout"] / 1000  # seconds
GOSSIP_INTERVAL = CONFIGURATION["gossip_interval"] / 1000  # seconds

# The partition outlasts every timeout, to show that no timer moves a resource. The longest are the
# probe of a node that considers itself slow plus the wait until it loses quorum, and a state
# exchange over TCP.
LONGEST_PROBE = (1 + WORST) * PING_TIMEOUT  # seconds; `WORST` is the highest score of slowness
_LONGEST_QUORUM_LOSS = GOSSIP_INTERVAL + LONGEST_PROBE + PING_TIMEOUT  # seconds
_LONGEST_EXCHANGE = TIME_LIMIT  # seconds
LONGEST_TIMEOUT = max(_LONGEST_QUORUM_LOSS, _LONGEST_EXCHANGE)  # seconds
PARTITION_TIME = LONGEST_TIMEOUT + 2  # seconds

# A row's `name` is part of the JSON output, and cannot change. People see these labels instead.
LABELS = {"nobody can talk": "partitioned", "after the cut": "partition healed"}


@dataclass(frozen=True)
class Observation:
    """A snapshot of the three nodes.

    :ivar statuses: each node's status, or None if the node is not running.
    :ivar files: the data points for which each node's hooks have created a file.
    """

    statuses: Mapping[str, Mapping[str, Any] | None]
    files: Mapping[str, frozenset[str]]

    def held(self, id: str) -> frozenset[str] | None:
        """Return the data points that a node reports holding, or None if it is not running."""
        status = self.statuses[id]
        if status is None:
            return None
        return frozenset(status["systems"].get(SYSTEM, {}).get("held", ()))

    def claimed(self, viewer: str, id: str) -> frozenset[str]:
        """Return the data points that node `id` holds according to node `viewer`.

        :raises LookupError: `viewer` is not running or does not know `id`.
        """
        status = self.statuses[viewer]
        if status is None:
            raise LookupError(viewer)
        return frozenset(status["members"][id]["systems"].get(SYSTEM, {}).get("held", ()))


@dataclass(frozen=True)
class Row:
    """An expected cluster state, shown as one row of the demo's table.

    :ivar holds: the data points that each node must hold; None for a killed node.
    :ivar connected: whether the nodes can communicate; if so, their views must also agree.
    """

    name: str
    holds: Mapping[str, frozenset[str] | None]
    connected: bool = True

    @property
    def label(self) -> str:
        """The name of this state in human-readable output."""
        return LABELS.get(self.name, self.name)

    def differences(self, seen: Observation) -> list[str]:
        """Return every way in which the observation differs from this state."""
        messages = self.moved(seen)
        for id, expected in self.holds.items():
            status = seen.statuses[id]
            if expected is None or status is None:
                continue
            if status["in_touch"] != self.connected:
                must, does = ("must", "does not") if self.connected else ("must not", "does")
                messages.append(f"{id} {must} have quorum, but it {does}")
            elif self.connected:
                messages += self._disagreements(id, status, seen)
        return messages

    def moved(self, seen: Observation) -> list[str]:
        """Return the differences in what each node holds, ignoring its view of its peers."""
        messages = []
        for id, expected in self.holds.items():
            reported = seen.held(id)
            if expected is None:
                if reported is not None:
                    messages.append(f"{id} must be dead, but it answers")
            elif reported is None:
                messages.append(f"{id} must hold {words(expected)}, but it does not answer")
            elif reported != expected:
                messages.append(f"{id} must hold {words(expected)}; it reports {words(reported)}")
            if expected is not None and seen.files[id] != expected:
                files = words(seen.files[id])
                messages.append(
                    f"{id} must hold {words(expected)}; its hooks have files for {files}"
                )
        return messages

    def _disagreements(self, id: str, status: Mapping[str, Any], seen: Observation) -> list[str]:
        """Return how node `id` differs from this state in its readiness and its view."""
        messages = []
        if not status["settled"]:
            messages.append(f"{id} is not ready")
        for peer, expected in self.holds.items():
            member = status["members"][peer]
            state = "down" if expected is None else "alive"
            if member["state"] != state:
                messages.append(f"{id} must see {peer} as {state}; it reports {member['state']}")
            if expected is not None and seen.claimed(id, peer) != expected:
                claimed = words(seen.claimed(id, peer))
                messages.append(
                    f"{id} must see {peer} hold {words(expected)}; it reports {claimed}"
                )
        return messages


def words(data: Sequence[str] | frozenset[str] | None) -> str:
    """Format data points as a sorted, comma-separated list, or as "nothing"."""
    return ", ".join(sorted(data or ())) or "nothing"


def _row(name: str, flip: str, flip1: str | None, *, connected: bool = True) -> Row:
    """Return a row from the space-separated data points of each node; None means killed."""
    holds = {
        "flip": frozenset(flip.split()),
        "flip1": None if flip1 is None else frozenset(flip1.split()),
        "flip2": frozenset[str](),
    }
    return Row(name, holds, connected)


ALL_ACTIVE = _row("all active", "192.168.0.1", "192.168.0.2")
FLIP1_KILLED = _row("flip1 killed", "192.168.0.1 192.168.0.2", None)
FLIP1_BACK = _row("flip1 back", "192.168.0.1", "192.168.0.2")
PARTITIONED = _row("nobody can talk", "192.168.0.1", "192.168.0.2", connected=False)
