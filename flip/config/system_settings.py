"""Declarations of the settings of a system and of a data point.

The arguments of a `Setting` are the name, the schema, the default (None if it is computed or there
is none), the text for the reference and, optionally, the default as the reference shows it.
"""

from __future__ import annotations

from flip.config.declarations import (
    DATUM,
    EXCLUSIVE_HOOK_TIMEOUT,
    FLAG,
    HOOK,
    ID,
    MAX_VOTERS,
    MEMBERS,
    OBJECT,
    REQUIRED,
    TYPES,
    VOTERS,
    Setting,
    milliseconds,
    one_of,
    structure,
    whole,
)
from flip.config.sections import cloud
from flip.config.sections.address_settings import PROVIDERS
from flip.config.sections.check_settings import CHECKS, FAILBACK, VERIFY, VERIFY_INTERVAL
from flip.config.sections.keepalived_notify import ENTRIES
from flip.config.sections.units import CHECK_INTERVAL, UNITS
from flip.config.unsafe import ACCEPTABLE

POINT = (
    Setting(
        "id",
        DATUM,
        REQUIRED,
        "The data point's name.",
    ),
    Setting(
        "members",
        MEMBERS,
        None,
        "The resources that move together as this data point, in start order.",
        "the `id`",
    ),
    Setting(
        "prefer",
        ID,
        None,
        "The server that owns the data point whenever it is eligible. Allowed only in a `shard`"
        " system.",
        "none (automatic placement)",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Overrides keys of the system's `config` for this data point.",
        "`{}`",
    ),
)
DATA = {
    "type": "array",
    "items": {
        "anyOf": [DATUM, MEMBERS, structure('an object with "id"', POINT)],
        "description": "a string of at most 4096 characters without NUL, a list of such strings, or"
        ' an object with "id"',
    },
    "uniqueItems": True,
    "description": "a list of unique data points",
}


def unsafe_kinds(names: tuple[str, ...]) -> dict[str, object]:
    """Return the schema of an `accept_unsafe` that may list these kinds."""
    return {
        "type": "array",
        "items": one_of(*names),
        "uniqueItems": True,
        "description": "a list of unique names of unsafe set-ups",
    }


SYSTEM = (
    Setting(
        "alive",
        HOOK,
        None,
        "The hook that starts a data point when this node acquires it.",
        "**required** without `provider` or `units`",
    ),
    Setting(
        "down",
        HOOK,
        None,
        "The hook that stops a data point when this node releases it.",
        "**required** without `provider` or `units`",
    ),
    Setting(
        "units",
        UNITS,
        None,
        "The [units](../guides/services.md) that run on the owner, in start order. Several data"
        " points require templates (`name@.service`).",
        "none",
    ),
    Setting(
        "provider",
        one_of(*PROVIDERS),
        None,
        "With `address`, the data points are [VIPs](#addresses), which flip adds and removes"
        " itself. If the system also has `units` or an `alive` hook, flip starts those first,"
        " unless `vip_first` is set.",
        "none",
    ),
    Setting(
        "cloud",
        cloud.SCHEMA,
        None,
        "The [cloud](../guides/cloud.md) whose API routes the VIPs to their owner: `aws`, `hetzner`"
        " or `openstack`, or [an object](#cloud). It needs `provider`, and the type `failover`.",
        "none",
    ),
    Setting(
        "vip_first",
        FLAG,
        False,
        "Whether the service [starts after its VIPs](units.md#vip-first), and stops before them in"
        " a planned stop. It needs `provider`, and `units` or hooks.",
    ),
    Setting(
        "disabled",
        FLAG,
        False,
        "Whether the system runs nowhere. `flip disable` and `flip enable` change it, and a file"
        " that omits it [keeps it](../operations/reconfiguration.md#disabled-systems). Not allowed"
        " with a role check.",
    ),
    Setting(
        "type",
        one_of(*TYPES),
        REQUIRED,
        "`failover` puts all data points on the first eligible node, `shard` spreads them over"
        " the eligible nodes, and `replicate` puts all on every eligible node. `sharded` and"
        " `replicated` are aliases.",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Parameters for the hooks, or the [settings of the VIPs](#addresses). With all defaults"
        " and overrides, they can have at most 100,000 bytes of JSON.",
        "`{}`",
    ),
    Setting(
        "data",
        DATA,
        REQUIRED,
        "The [data points](#data). Their order affects placement.",
    ),
    Setting(
        "order",
        {
            "type": "array",
            "items": ID,
            "uniqueItems": True,
            "minItems": 1,
            "description": "a non-empty list of unique server IDs",
        },
        None,
        "The servers that this system prefers as owners, best first. The others follow by"
        " `priority`. Not allowed with `replicate`.",
        "the order of `priority`",
    ),
    Setting(
        "delay",
        milliseconds(0),
        50,
        "How long flip waits before it moves resources to a node that has started or returned."
        " It does not delay a failover.",
    ),
    Setting(
        "hook_timeout",
        milliseconds(10),
        None,
        "A hook's [time limit](../guides/hooks.md#hook-failures-and-timeouts). With `units`,"
        " systemd's timeouts apply instead, and this is only the time that an exclusive system's"
        " lease reserves for stopping them.",
        f"`10000`; `{EXCLUSIVE_HOOK_TIMEOUT}` in an exclusive system without `units` or `fence`",
    ),
    Setting(
        "hook_concurrency",
        whole(1, 1000),
        4,
        "How many of this system's hooks run at once on a node.",
    ),
    Setting(
        "remove_on_start",
        FLAG,
        True,
        "Whether a starting node runs `down` for every data point that is assigned to a"
        " different node. If false, it does so only for those that it held before. It always"
        " cleans up everything in an exclusive system, or if it has lost its state. With hooks"
        " and [`vip_first`](units.md#vip-first), true also runs `down` before each acquisition."
        " With `units`, false also leaves [stray units](units.md#stray-units) running.",
    ),
    Setting(
        "on_isolation",
        one_of("hold", "release"),
        None,
        "Whether a node that loses quorum keeps its resources or releases them. With `hold`,"
        " both sides of a network partition can serve a resource (split brain), unless the system"
        " is exclusive: its owner then serves only as long as its lease allows.",
        "`release` in an exclusive system, and"
        " [usually](../guides/split-brain.md#quorum-and-on_isolation) with `units` or a role check;"
        " otherwise `hold`",
    ),
    Setting(
        "alive_attempts",
        whole(1, 1000),
        3,
        "After this many consecutive failures of `alive`, the node is"
        " [quarantined](../guides/placement.md#quarantine), and the system fails over.",
    ),
    Setting(
        "retry_after",
        milliseconds(0),
        60000,
        "How long a quarantined node waits before it [may try"
        " again](../guides/placement.md#when-a-quarantine-ends). While its peers serve,"
        " time alone does"
        " not end a quarantine.",
    ),
    Setting(
        "check",
        CHECKS,
        None,
        "The [health checks](#check), which decide whether a node may serve this system; like"
        " `track_script` and `track_interface` in keepalived.",
        "none",
    ),
    Setting(
        "all_unfit",
        one_of("stay", "divide", "release"),
        "stay",
        "What happens while no node is healthy. `stay` leaves resources where they are, and"
        " assigns only those without an owner. `divide` places them as if all nodes were"
        " healthy. `release` stops them everywhere.",
    ),
    Setting(
        "failback",
        FAILBACK,
        "auto",
        "When a recovered node gets its resources back: at once, after a wait (like"
        ' `preempt_delay`), or with `"manual"` when you run `flip undrain` (like `nopreempt`).'
        " Until then, its state is `returned`, and it serves only as a last resort.",
    ),
    Setting(
        "verify",
        VERIFY,
        None,
        "Tests periodically that a data point still works on its owner. After a failure, flip"
        " runs `alive` again, or restarts the `units`.",
        "none",
    ),
    Setting(
        "on_acquire",
        HOOK,
        None,
        "A [state hook](../guides/hooks.md#state-hooks) that runs after this node has acquired"
        " a data point. Unlike `alive`, it cannot delay or fail the move.",
        "none",
    ),
    Setting(
        "on_release",
        HOOK,
        None,
        "A state hook that runs after this node has released a data point.",
        "none",
    ),
    Setting(
        "notify",
        HOOK,
        None,
        "Runs for this system's [events](events.md).",
        "none",
    ),
    Setting(
        "keepalived_notify",
        ENTRIES,
        None,
        "[Scripts](#keepalived_notify) written for keepalived.",
        "none",
    ),
    Setting(
        "check_interval",
        milliseconds(100),
        None,
        "How often the owner verifies its data points, with `verify`, `units` or the provider."
        " This is not the interval of health checks, which is `check.interval`.",
        f"`{VERIFY_INTERVAL}`; `{CHECK_INTERVAL}` with `units`; the `interval` of a `verify` check",
    ),
    Setting(
        "exclusive",
        FLAG,
        False,
        "Prevents [split brain](../guides/split-brain.md). A node then serves a data point only"
        " while it has a lease: a time-limited permission from a majority of the `voters`.",
    ),
    Setting(
        "fence",
        one_of("watchdog"),
        None,
        "Lets the watchdog device [reset the"
        " host](../guides/split-brain.md#fencing-with-the-watchdog-device) if the owner does not"
        " release a resource before its lease ends. Requires `exclusive`.",
        "none",
    ),
    Setting(
        "lease",
        milliseconds(10),
        None,
        "How long a lease of an exclusive system lasts, from when it was requested. After a"
        " crash, failover waits until it has expired. [Lease timing](lease-timing.md) gives all"
        " defaults and minimums.",
        "2 x `ping_timeout` + 2 x `hook_timeout`, except with a `fence`",
    ),
    Setting(
        "voters",
        VOTERS,
        None,
        "The servers that grant the leases of an exclusive system. Use an odd number.",
        f"all servers, if there are at most {MAX_VOTERS}",
    ),
    Setting(
        "accept_unsafe",
        unsafe_kinds(ACCEPTABLE),
        None,
        "The [unsafe set-ups](unsafe-setups.md) that are harmless in this system. flip neither"
        " refuses nor reports them.",
        "none",
    ),
)
