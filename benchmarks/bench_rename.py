"""The growth of the CPU time of a rename with the number of VIPs: real nodes on virtual time.

Three nodes share the VIPs of one system: with the address provider, with the provider and leases,
or with hooks. All of them then activate a configuration in which the system has a different name.
The CPU time of the whole process is measured until every VIP is held under the new name. The sizes
alternate, and each figure is the lowest of several runs, so that a busy host affects both alike.
"""

from __future__ import annotations

import argparse
import gc
import ipaddress
import sys
import time
from typing import Any

from flip.base.log import set_level
from flip.cluster.wire.claims import Phase
from flip.process.heap import size_collector
from flip.simulation.world import World

FEW, MANY = 300, 3000  # VIPs
RATIO = 12.0  # the most that ten times the VIPs may cost
KINDS: dict[str, dict[str, Any]] = {
    "plain": {"provider": "address"},
    "exclusive": {"provider": "address", "exclusive": True},
    "hooks": {"alive": "ip_up", "down": "ip_down"},
}
FIRST_VIP = ipaddress.ip_address("198.18.0.1")
STEP = 0.05  # simulated seconds between two checks for the end
LIMIT = 120.0  # simulated seconds
SETTLING = 3.0  # simulated seconds between the start and the rename


def description(name: str, count: int, kind: str) -> dict[str, Any]:
    """Return a configuration in which three servers share one system of `count` VIPs."""
    servers = {
        id: {"ip": f"192.0.2.{number}", "port": 2200, "systems": [name]}
        for number, id in enumerate("abc", 1)
    }
    system = {
        "type": "shard",
        "config": {"interface": "eth0"},
        **KINDS[kind],
        "data": [str(FIRST_VIP + number) for number in range(count)],
    }
    return {"key": "secret", "servers": servers, "cluster": {"system": {name: system}}}


def held(world: World, name: str) -> int:
    """Return the number of VIPs that the nodes hold in a system."""
    nodes = [machine.running_node for machine in world.machines.values()]
    claims = [node.parts.membership.own.claims.get(name, {}) for node in nodes]
    return sum(list(phases.values()).count(Phase.HELD) for phases in claims)


def await_held(world: World, name: str, count: int) -> None:
    """Run until the nodes hold all VIPs of a system."""
    deadline = world.now + LIMIT
    while held(world, name) < count:
        if world.now > deadline:
            raise SystemExit(f"{held(world, name)} of {count} VIPs are held after {LIMIT:.0f} s")
        world.run(STEP)


def measure(count: int, kind: str) -> float:
    """Return the CPU seconds of one rename."""
    world = World(description("old", count, kind), seed=1)
    world.start()
    await_held(world, "old", count)
    world.run(SETTLING)
    renamed = world.configure(description("new", count, kind))
    # The daemon sets up its garbage collector like this.
    gc.collect()
    gc.freeze()
    size_collector(count)
    began = time.process_time()
    for id in world.machines:
        world.reload(id, renamed)
    await_held(world, "new", count)
    took = time.process_time() - began
    gc.unfreeze()
    world.close()
    return took


def main() -> int:
    """Print the table; return 1 if the target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=2, help="renames per figure (2)")
    parser.add_argument("--kinds", nargs="+", choices=KINDS, default=KINDS)
    args = parser.parse_args()
    set_level("error")
    missed_target = False
    print("CPU seconds of a rename on three simulated nodes, by number of VIPs")
    print(f"{'system':>9} {FEW:>7} {MANY:>7} {'ratio':>6} {'limit':>6}")
    for kind in args.kinds:
        runs = [(measure(FEW, kind), measure(MANY, kind)) for _ in range(args.runs)]
        few, many = map(min, zip(*runs, strict=True))
        print(f"{kind:>9} {few:>7.2f} {many:>7.2f} {many / few:>6.1f} {RATIO:>6.0f}", flush=True)
        missed_target = missed_target or many / few > RATIO
    return int(missed_target)


if __name__ == "__main__":
    sys.exit(main())
