"""The records of a demo in which nothing goes wrong."""

import json
from typing import Any

from flip.cli.demo import scenario
from flip.cli.demo.scenario import Observation, Row


def perfect(row: Row) -> Observation:
    """Return the observation that matches a row exactly."""
    members = {
        id: {
            "state": "down" if held is None else "alive",
            "systems": {"ip": {"held": sorted(held or ())}},
        }
        for id, held in row.holds.items()
    }
    statuses: dict[str, Any] = {
        id: None
        if held is None
        else {
            "in_touch": row.connected,
            "settled": row.connected,
            "systems": {} if id in scenario.ARBITERS else {"ip": {"held": sorted(held)}},
            "members": json.loads(json.dumps(members)),
        }
        for id, held in row.holds.items()
    }
    return Observation(statuses, {id: held or frozenset() for id, held in row.holds.items()})
