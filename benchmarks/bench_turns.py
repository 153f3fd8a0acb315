"""The longest reactor call (turn) while a node takes over data points.

Three real nodes run in the simulator. The owner of all data points is killed and they fail over;
then it returns and they fail back. No probe is answered during a turn. Turns are measured in CPU
time, which a busy host does not distort. Garbage collection is excluded, because one process holds
the objects of three nodes here.
"""

from __future__ import annotations

import gc
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from flip.simulation.world import World

TARGET = 0.020  # seconds
COUNTS = (50, 1000)  # data points
WARM_UP, AFTER = 15.0, 15.0  # seconds before the kill; seconds observed after each event
PROVIDED = {"provider": "address", "config": {"interface": "eth0", "kernel_lease": 3000}}
SYSTEMS: dict[str, dict[str, Any]] = {
    "addresses": PROVIDED,
    "exclusive": {"provider": "address", "config": {"interface": "eth0"}, "exclusive": True},
    "hooks": {"alive": "ip_up", "down": "ip_down"},
}


def description(count: int, system: dict[str, Any]) -> dict[str, Any]:
    """Return the configuration of three servers with `count` data points."""
    data = [f"10.{9 + n // 62500}.{n // 250 % 250}.{n % 250 + 1}" for n in range(count)]
    return {
        "key": "secret",
        "servers": {
            f"n{n}": {"ip": f"10.0.0.{n + 1}", "port": 2200, "systems": ["ip"]} for n in range(3)
        },
        "cluster": {"system": {"ip": {"type": "failover", "data": data, **system}}},
    }


@contextmanager
def without_collection() -> Iterator[None]:
    """Disable garbage collection while the block runs."""
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def longest(world: World, seconds: float) -> float:
    """Return the CPU seconds of the longest turn in the next `seconds`."""
    end, most = world.now + seconds, 0.0
    while True:
        began = time.process_time()
        if not world.agenda.step(end):
            return most
        most = max(most, time.process_time() - began)


def main() -> int:
    """Print the longest turns; return 1 if one exceeds the target."""
    print(f"longest turn, ms of CPU; target {1e3 * TARGET:.0f}")
    print(f"{'data points':>11} {'of':>10} {'takeover':>9} {'return':>7}")
    worst = 0.0
    for title, system in SYSTEMS.items():
        for count in COUNTS:
            world = World(description(count, system))
            world.start()
            world.run(WARM_UP)
            with without_collection():
                world.machines["n0"].kill()
                takeover = longest(world, AFTER)
                world.machines["n0"].start()
                back = longest(world, AFTER)
            world.close()
            worst = max(worst, takeover, back)
            print(f"{count:>11} {title:>10} {1e3 * takeover:>9.1f} {1e3 * back:>7.1f}", flush=True)
    return int(worst > TARGET)


if __name__ == "__main__":
    sys.exit(main())
