"""Random configurations of small clusters, as the JSON of a configuration file.

The servers are called n0, n1 and so on, and the only system is "s". An arbiter is a server without
systems, and a holder is one that has "s". Durations are in milliseconds. A seed must keep its
schedule, so the order of the random draws must not change.
"""

from __future__ import annotations

import copy
import random
from collections.abc import Mapping, Sequence
from typing import Any

# The numbers of servers, of arbiters among them, and of data points; repeated to weight the choice.
SIZES = [(3, 1, 2), (3, 1, 2), (3, 1, 2), (3, 0, 2), (3, 0, 2), (4, 0, 3), (5, 0, 4)]
SMALL = [*[(3, 1, 2)] * 12, *[(3, 0, 2)] * 8]  # like `SIZES`, but always with three servers
ADDRESSES = 0.35  # share of non-exclusive clusters that use the address provider, not hooks
EXCLUSIVE_ADDRESSES = 0.25  # share of exclusive clusters with the provider, and long leases
CHECKS = 0.3  # share of non-exclusive clusters with a health check
PAIRS = 0.1  # share of non-exclusive clusters with two servers and a witness
SHAPES = 0.2  # share of non-exclusive clusters with groups, weights, preferences or failover
SHARED = 0.4  # share of the systems with leased addresses that use `shared_lease`
CROWD = 300  # number of addresses; more than one reconciliation pass moves
INTERFACE = "eth0"
STATE_HOOKS = {"on_acquire": "acquire", "on_release": "release"}
WITNESS = "10.0.0.254"

Settings = dict[str, Any]


UPLINK = "eth9"  # carries neither VIPs nor gossip
PROBED = ("main", "minor", "major")  # the names of the checks that run periodically
_FIRST_PORT = 80  # each of those checks has its own port


def cluster(
    rng: random.Random,
    *,
    exclusive: bool,
    servers: int | None = None,
    addresses: bool | None = None,
    sizes: Sequence[tuple[int, int, int]] = SIZES,
) -> Settings:
    """Return a random cluster configuration, often with non-default settings.

    The cluster has three servers (with or without an arbiter), four, five, or two and a witness.

    :param servers: a fixed number of servers to use instead.
    :param addresses: whether the system uses the address provider; by default, at random.
    :param sizes: the sizes to choose from, in the form of `SIZES`.
    """
    if servers is None:
        count, arbiters, point_count = rng.choice(sizes)
    else:
        count = point_count = servers
        arbiters = 0
    pair = servers is None and not exclusive and rng.random() < PAIRS
    if pair:
        count = 2
        arbiters = 0
    system: Settings = {"type": "shard", "retry_after": 5000, **STATE_HOOKS}
    config: Settings = {
        "key": "secret",
        "servers": _servers(count, arbiters),
        "cluster": {"system": {"s": system}},
    }
    if addresses is None:
        addresses = rng.random() < (EXCLUSIVE_ADDRESSES if exclusive else ADDRESSES)
    if pair:
        config["witness"] = {"ping": [WITNESS]}
    if addresses:
        _use_addresses(rng, system, point_count, exclusive=exclusive)
    else:
        system |= {"alive": "ip_up", "down": "ip_down"}
        system["data"] = [f"d{number}" for number in range(point_count)]
    if exclusive:
        _make_exclusive(rng, config, system, addresses=addresses)
    else:
        _vary_ordinary(rng, config, system, addresses=addresses)
    if rng.random() < 0.4:
        system |= {
            "remove_on_start": rng.choice([True, False]),
            "delay": rng.choice([0, 50, 1000]),
        }
        if not addresses:
            system["hook_concurrency"] = rng.choice([1, 4])
    return config


def _servers(count: int, arbiters: int) -> Settings:
    """Return the `servers` section, in which the last `arbiters` have no system."""
    servers: Settings = {}
    for number in range(count):
        server: Settings = {"ip": f"10.0.0.{number + 1}", "port": 2200}
        if number < count - arbiters:
            server["systems"] = ["s"]
        servers[f"n{number}"] = server
    servers["n1"]["priority"] = 1
    return servers


def share_lease(rng: random.Random, system: Settings) -> None:
    """Enable `shared_lease` at random if the system's addresses have a lease."""
    if (system.get("exclusive") or "kernel_lease" in system["config"]) and rng.random() < SHARED:
        system["config"]["shared_lease"] = True


def add_checks(rng: random.Random, system: dict[str, Any]) -> None:
    """Replace a system's check by a mandatory one, two with penalties, and a link check."""
    timing = {"interval": rng.choice([200, 500]), "timeout": 200, "fall": rng.choice([1, 2])}
    main, minor, major = (
        {"name": name, "tcp": f"127.0.0.1:{port}", **timing}
        for port, name in enumerate(PROBED, start=_FIRST_PORT)
    )
    link = {"name": "uplink", "link": UPLINK, **rng.choice([{}, {"penalty": 10}])}
    system["check"] = [main, minor | {"penalty": 10}, major | {"penalty": 20}, link]
    system.setdefault("failback", rng.choice(["auto", "auto", "manual", {"after": 2000}]))


def crowded(described: Mapping[str, Any]) -> Settings:
    """Return a copy of the configuration whose system has `CROWD` addresses."""
    config = copy.deepcopy(dict(described))
    data = config["cluster"]["system"]["s"]["data"]
    # 250 addresses from each /24 of the range that RFC 2544 reserves for benchmarks.
    data += [f"198.18.{n // 250}.{n % 250 + 1}" for n in range(CROWD - len(data))]
    return config


def _use_addresses(
    rng: random.Random, system: Settings, point_count: int, *, exclusive: bool
) -> None:
    """Configure the address provider, sometimes with IPv6 and usually with a kernel lease."""
    texts = [f"192.0.2.{number + 1}" for number in range(point_count)]
    if rng.random() < 0.3:
        texts[-1] = "2001:db8::1"
    config: Settings = {"interface": INTERFACE}
    if not exclusive and rng.random() < 0.7:
        config["kernel_lease"] = rng.choice([2000, 3000, 5000])
        config["wait_for_lease"] = rng.random() < 0.6
    if rng.random() < 0.2:
        config["on_conflict"] = rng.choice(["take", "wait"])
    system |= {"provider": "address", "config": config, "data": texts}


def _make_exclusive(
    rng: random.Random, config: Settings, system: Settings, *, addresses: bool
) -> None:
    """Make the system exclusive, often with the shortest lease that its timeouts allow."""
    ping_timeout = rng.choice([500, 1000])
    system["exclusive"] = True
    config["ping_timeout"] = ping_timeout
    if addresses:
        system["lease"] = rng.choice([4000, 4000, 5000])
        return
    timeout = rng.choice([300, 600])
    shortest = ping_timeout + 2 * timeout
    system["hook_timeout"] = timeout
    system["lease"] = rng.choice([shortest, shortest, shortest, 2 * shortest, 6000])


def _vary_ordinary(
    rng: random.Random, config: Settings, system: Settings, *, addresses: bool
) -> None:
    """Give a non-exclusive system a topology, a health check and a shape, each at random."""
    if rng.random() < 0.4:
        system |= {
            "type": rng.choice(["shard", "shard", "replicate"]),
            "on_isolation": rng.choice(["hold", "release"]),
        }
        if not addresses:
            system["hook_timeout"] = rng.choice([500, 2000])
    if rng.random() < CHECKS:
        system["check"] = {
            "tcp": "127.0.0.1:5432",
            "interval": rng.choice([300, 1000]),
            "timeout": rng.choice([200, 500]),
            "rise": rng.choice([1, 2]),
            "fall": rng.choice([1, 2, 3]),
        }
        system["failback"] = rng.choice(["auto", "auto", "manual", {"after": 2000}])
        system["all_unfit"] = rng.choice(["stay", "stay", "divide", "release"])
    if rng.random() < SHAPES:
        _vary_shape(rng, config["servers"], system)


def _vary_shape(rng: random.Random, servers: Settings, system: Settings) -> None:
    """Add a group, a preference, a weight or the failover topology, each at random."""
    holders = [id for id, server in servers.items() if "systems" in server]
    data: list[Any] = system["data"]
    if rng.random() < 0.5:
        data.append([_group_member(data[0], number) for number in range(2)])
    if rng.random() < 0.4 and system["type"] == "shard":
        data[0] = {"id": data[0], "prefer": rng.choice(holders)}
    if rng.random() < 0.3:
        servers[rng.choice(holders)]["weight"] = rng.choice([2, 3])
    if rng.random() < 0.3:
        system["type"] = "failover"
        # Remove the preference that was added above, if any.
        data[:] = [point["id"] if isinstance(point, dict) else point for point in data]


def _group_member(text: str, number: int) -> str:
    """Return a new group member of the same kind as `text`: an address or a name."""
    return f"192.0.2.{number + 101}" if "." in text or ":" in text else f"g{number}"
