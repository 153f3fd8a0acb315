"""The status of a simulated node, and a status that has every field."""

import copy
import json
import math
from collections.abc import Iterator
from typing import Any

from flip.monitoring.reports.status import status
from flip.simulation.world import World
from tests.unit.cli.statuses import STATUS, failing_check, served

ADDRESS = {
    "interface": "eth0",
    "left": 2.5,
    "missing": ["10.0.0.1"],
    "conflict": "02:00::1",
    "verified": {"10.0.0.2": 1.0},
    "unanswered": ["10.0.0.3"],
}
POINT = {"number": [1, 2], "granted": {"a": 1.0}, "permitted": True, "left": 2.0, "lets_go": 1.0}
GRANT = {"to": "flip", "number": [1, 2], "answered": 1.0, "kept": 2.0}


def ask(world: World, id: str) -> dict[str, Any]:
    """Return a node's status after a JSON round trip."""
    node = world[id].node
    assert node is not None
    answer: dict[str, Any] = json.loads(json.dumps(status(node.parts), allow_nan=False))
    return answer


def alarm_codes(world: World, id: str) -> list[str]:
    """Return the codes of a node's active alarms."""
    return [alarm["code"] for alarm in ask(world, id)["active_alarms"]]


ODD_VALUES: tuple[Any, ...] = (
    None,
    True,
    7,
    -1.5,
    math.nan,
    1e300,
    "",
    "\ud800",
    [],
    [[]],
    {},
    {"": 1},
)


def full_status() -> dict[str, Any]:
    """Return a status in which no field is empty."""
    status = copy.deepcopy(STATUS)
    status["witness"] = {"reached": True, "answered": {"10.0.0.254": 0.1}, "trouble": None}
    status["guard"] = {
        "pid": 7,
        "ready": True,
        "armed": 1,
        "restarts": 0,
        "trouble": None,
        "device": None,
    }
    status["voting"]["granted"] = {"ip": {"192.168.0.2": GRANT}}
    status["data"] = {"ip": served(3)}
    status["alarms"] = ["look here"]
    status["journal"]["error"] = "full"
    status["events"] = [{"time": 1.0, "kind": "tick", "text": "tick"}]
    status["systems"]["ip"] |= {
        "failed": {"192.168.0.2": "exit status 1"},
        "waiting": {"192.168.0.3": "its turn comes"},
        "ineligible": "it gave up",
        "check": {"fit": False, "for": 3.0, "successes": 0, "failures": 2, "reason": "refused"},
        "checks": [failing_check()],
        "grants": {"voters": ["a"], "quorum": 1, "lease": 3.0, "points": {"192.168.0.2": POINT}},
        "addresses": {"192.168.0.2": ADDRESS},
    }
    return status


def places(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yield each nested container with each of its keys."""
    if isinstance(value, dict | list):
        for key in [*value] if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from places(value[key])
