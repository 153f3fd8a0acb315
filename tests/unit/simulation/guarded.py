"""The description of a cluster with a lease watchdog."""

from typing import Any

DESCRIPTION: dict[str, Any] = {
    "id": "one",
    "key": "secret",
    "servers": {
        "one": {"ip": "10.0.0.1", "port": 2200, "systems": ["ip"]},
        "two": {"ip": "10.0.0.2", "port": 2200, "systems": ["ip"]},
        "arbiter": {"ip": "10.0.0.3", "port": 2200},
    },
    "cluster": {
        "config": {},
        "system": {
            "ip": {
                "alive": "up",
                "down": "down",
                "type": "shard",
                "config": {},
                "data": ["a", "b"],
                "exclusive": True,
                "remove_on_start": False,
            }
        },
    },
}
