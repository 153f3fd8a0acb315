"""Declarations of the settings of a system and of a data point."""

from __future__ import annotations

from flip.config.declarations import (
    DATUM,
    EXCLUSIVE_HOOK_TIMEOUT,
    FLAG,
    GUARD_DELAY,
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
from flip.config.sections.address_settings import PROVIDERS
from flip.config.sections.checks import CHECKS, FAILBACK, VERIFY, VERIFY_INTERVAL
from flip.config.sections.keepalived_notify import ENTRIES
from flip.config.sections.units import CHECK_INTERVAL, UNITS

POINT = (
    Setting(
        "id",
        DATUM,
        REQUIRED,
        "Sets the name of the data point in status output, plans, logs and `flip release`.",
    ),
    Setting(
        "members",
        MEMBERS,
        None,
        "Lists the resources of a group, which move together. Hooks run for each member in order.",
        "the `id`",
    ),
    Setting(
        "prefer",
        ID,
        None,
        "Specifies the server that holds the data point whenever that server is eligible. Allowed"
        " only in `shard` systems.",
        "none (automatic placement)",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Specifies hook parameters for this data point. They override the system's `config`.",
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

SYSTEM = (
    Setting(
        "alive",
        HOOK,
        None,
        "Specifies the hook that activates a data point on this node.",
        "**required** without `provider` or `units`",
    ),
    Setting(
        "down",
        HOOK,
        None,
        "Specifies the hook that deactivates a data point on this node.",
        "**required** without `provider` or `units`",
    ),
    Setting(
        "units",
        UNITS,
        None,
        "Lists the systemd units that run on the owner of a data point. They start in order, before"
        " the provider's VIPs, and stop in reverse. A template such as `name@.service` is"
        " instantiated for each data point; any other unit requires a system with one data point.",
        "none",
    ),
    Setting(
        "provider",
        one_of(*PROVIDERS),
        None,
        "Selects a built-in provider. With `address`, the data points are virtual IPs, which flip"
        " adds to an interface and announces, after any `units` or `alive` hook. See the"
        " `addresses` section below.",
        "none",
    ),
    Setting(
        "type",
        one_of(*TYPES),
        REQUIRED,
        "Sets the placement policy. `shard` (alias `sharded`) distributes the data points evenly,"
        " each to one node. `failover` places all of them on the first eligible node. `replicate`"
        " (alias `replicated`) activates each on every eligible node.",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Specifies parameters for the hooks or the provider. They override `cluster.config`, and"
        " the merged result is limited to 100,000 bytes of JSON.",
        "`{}`",
    ),
    Setting(
        "data",
        DATA,
        REQUIRED,
        "Lists the data points. Their order affects placement. Each is a string, a list of strings"
        " (a group) or an object. See the `data` section below.",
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
        "Lists the servers that come first in this system's placement order. The others follow in"
        " the order of their `priority`. Not allowed in `replicate` systems.",
        "the order of `priority`",
    ),
    Setting(
        "delay",
        milliseconds(0),
        50,
        "Sets how long to wait before rebalancing after a node starts or returns, so that changes"
        " in quick succession are handled together.",
    ),
    Setting(
        "hook_timeout",
        milliseconds(10),
        None,
        "Sets the maximum run time of a hook. A hook that exceeds it is terminated, and killed one"
        " second later. In an exclusive system, it is killed no later than the timeout. For"
        " `units`, systemd's timeouts apply, and this is the time that a lease allows for a stop.",
        f"`10000`; `{EXCLUSIVE_HOOK_TIMEOUT}` in an exclusive system without `units` or `fence`",
    ),
    Setting(
        "hook_concurrency",
        whole(1, 1000),
        4,
        "Sets the maximum number of this system's hooks that run concurrently on a node.",
    ),
    Setting(
        "remove_on_start",
        FLAG,
        True,
        "Controls cleanup at startup. If true, the node runs `down` for every data point that is"
        " not assigned to it; if false, only for those that it held before. A node without its"
        " state database, and any node in an exclusive system, behaves as if this were true.",
    ),
    Setting(
        "on_isolation",
        one_of("hold", "release"),
        None,
        "Determines what a node does with its resources when it loses quorum. `hold` keeps them, so"
        " they can be active on both sides of a partition until it heals (split brain). `release`"
        " releases them.",
        "`hold`; an exclusive system always releases",
    ),
    Setting(
        "alive_attempts",
        whole(1, 1000),
        3,
        "Sets the number of consecutive `alive` failures after which the node gives up and a"
        " different node takes over.",
    ),
    Setting(
        "retry_after",
        milliseconds(0),
        60000,
        "Sets the minimum time that a node stays ineligible after giving up, unless `flip retry`"
        " ends it earlier. After that, the node retries once there is evidence that it can succeed."
        " See [Health checks](../guides/health-checks.md).",
    ),
    Setting(
        "check",
        CHECKS,
        None,
        "Configures the system's health check, or a list of named checks. An unhealthy node is not"
        " assigned the system's data points. See the `check` section below.",
        "none",
    ),
    Setting(
        "all_unfit",
        one_of("stay", "divide", "release"),
        "stay",
        "Determines what happens while no node is healthy. `stay` leaves resources where they are"
        " and places only those without an owner. `divide` places all resources as if every node"
        " were healthy. `release` releases them on all nodes.",
    ),
    Setting(
        "failback",
        FAILBACK,
        "auto",
        "Determines when a node that was down or unhealthy gets resources back: immediately"
        ' (`"auto"`), after a delay (`{"after": milliseconds}`), or after `flip undrain`'
        ' (`"manual"`). Until then the node is drained and serves only if no other node can.',
    ),
    Setting(
        "verify",
        VERIFY,
        None,
        "Specifies a hook, or a `run`, `tcp` or `http` check, that verifies a data point on its"
        " owner. If it fails, `alive` runs again, or the `units` are restarted.",
        "none",
    ),
    Setting(
        "on_acquire",
        HOOK,
        None,
        "Specifies a state hook that runs after this node has acquired data points. It is retried"
        " until it succeeds. See [Hooks](../guides/hooks.md).",
        "none",
    ),
    Setting(
        "on_release",
        HOOK,
        None,
        "Specifies a state hook that runs after this node has lost data points, with the same"
        " guarantees as `on_acquire`.",
        "none",
    ),
    Setting(
        "notify",
        HOOK,
        None,
        "Specifies a program to run for this system's events, such as changes of owner and"
        " failures. It can be combined with a provider. See [Hooks](../guides/hooks.md).",
        "none",
    ),
    Setting(
        "keepalived_notify",
        ENTRIES,
        None,
        "Lists notify scripts that were written for keepalived. They run when this node's role in"
        " the system changes. See the `keepalived_notify` section below.",
        "none",
    ),
    Setting(
        "check_interval",
        milliseconds(100),
        None,
        "Sets how often each held data point is verified, by `verify`, by the provider or by the"
        " state of its units. For health checks, see `check.interval`.",
        f"`{VERIFY_INTERVAL}`; `{CHECK_INTERVAL}` with `units`; the `interval` of a `verify` check",
    ),
    Setting(
        "exclusive",
        FLAG,
        False,
        "Guarantees that a data point never has two owners. A node serves a data point only while"
        " it holds a lease from a majority of `voters`; without a majority, the data point is not"
        " served. See [Split brain](../guides/split-brain.md).",
    ),
    Setting(
        "fence",
        one_of("watchdog"),
        None,
        "Makes the owner in an exclusive system arm the watchdog device, which resets its host"
        " before the lease ends unless the release has finished. See"
        " [Split brain](../guides/split-brain.md#fencing-with-the-watchdog-device).",
        "none",
    ),
    Setting(
        "lease",
        milliseconds(10),
        None,
        "Sets the duration of a lease, measured from when it was requested. The minimum is"
        f" `ping_timeout` + `hook_timeout` + the larger of `hook_timeout` and {GUARD_DELAY}."
        " Failover after a crash can be delayed by up to this time.",
        "2 x `ping_timeout` + 2 x `hook_timeout`",
    ),
    Setting(
        "voters",
        VOTERS,
        None,
        "Lists the servers that grant the leases of an exclusive system. Use an odd number, and add"
        " or remove one voter at a time.",
        f"all servers, if there are at most {MAX_VOTERS}",
    ),
)
