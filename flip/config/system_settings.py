"""Declarations of the settings of a system and of a data point."""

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
from flip.config.sections.address_settings import PROVIDERS
from flip.config.sections.checks import CHECKS, FAILBACK, VERIFY, VERIFY_INTERVAL
from flip.config.sections.keepalived_notify import ENTRIES
from flip.config.sections.units import CHECK_INTERVAL, UNITS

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
        "The group's resources, in start order.",
        "the `id`",
    ),
    Setting(
        "prefer",
        ID,
        None,
        "The owner whenever it is eligible; `shard` only.",
        "none (automatic placement)",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Overrides the system's `config`.",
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
        "Activates a data point.",
        "**required** without `provider` or `units`",
    ),
    Setting(
        "down",
        HOOK,
        None,
        "Deactivates a data point.",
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
        "Manages the data points as [VIPs](#addresses), added after any `units` or `alive` hook.",
        "none",
    ),
    Setting(
        "type",
        one_of(*TYPES),
        REQUIRED,
        "`shard` spreads the data points, `failover` puts all on the first eligible node, and"
        " `replicate` on every one. The others are aliases.",
    ),
    Setting(
        "config",
        OBJECT,
        None,
        "Parameters for the hooks or provider; at most 100,000 bytes when merged.",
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
        "The servers that come first in this system. Not allowed with `replicate`.",
        "the order of `priority`",
    ),
    Setting(
        "delay",
        milliseconds(0),
        50,
        "The wait before rebalancing after a node starts or returns.",
    ),
    Setting(
        "hook_timeout",
        milliseconds(10),
        None,
        "A hook's [time limit](../guides/hooks.md#hook-failures-and-timeouts). For `units`, the"
        " time that a lease allows for a stop.",
        f"`10000`; `{EXCLUSIVE_HOOK_TIMEOUT}` in an exclusive system without `units` or `fence`",
    ),
    Setting(
        "hook_concurrency",
        whole(1, 1000),
        4,
        "How many hooks run at once on a node.",
    ),
    Setting(
        "remove_on_start",
        FLAG,
        True,
        "Runs `down` at startup for everything assigned elsewhere; if false, only for what the"
        " node held. Always true in exclusive systems and after state loss.",
    ),
    Setting(
        "on_isolation",
        one_of("hold", "release"),
        None,
        "What a node without quorum does with its resources. `hold` risks split brain.",
        "`hold`; an exclusive system always releases",
    ),
    Setting(
        "alive_attempts",
        whole(1, 1000),
        3,
        "The consecutive `alive` failures that cause quarantine.",
    ),
    Setting(
        "retry_after",
        milliseconds(0),
        60000,
        "The wait before a quarantined node [may retry](eligibility.md#when-a-quarantine-ends).",
    ),
    Setting(
        "check",
        CHECKS,
        None,
        "The [health checks](#check).",
        "none",
    ),
    Setting(
        "all_unfit",
        one_of("stay", "divide", "release"),
        "stay",
        "While no node is healthy, `stay` places only unowned resources, `divide` ignores"
        " health, and `release` releases everything.",
    ),
    Setting(
        "failback",
        FAILBACK,
        "auto",
        'When a recovered node gets resources back; `"manual"` waits for `flip undrain`. Until'
        " then it is `returned`, and serves only as a last resort.",
    ),
    Setting(
        "verify",
        VERIFY,
        None,
        "Tests a data point on its owner. A failure repeats `alive`, or restarts the `units`.",
        "none",
    ),
    Setting(
        "on_acquire",
        HOOK,
        None,
        "The [state hook](../guides/hooks.md#state-hooks) for acquired data points.",
        "none",
    ),
    Setting(
        "on_release",
        HOOK,
        None,
        "The state hook for lost data points.",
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
        "How often held data points are verified. Health checks use `check.interval`.",
        f"`{VERIFY_INTERVAL}`; `{CHECK_INTERVAL}` with `units`; the `interval` of a `verify` check",
    ),
    Setting(
        "exclusive",
        FLAG,
        False,
        "Prevents [split brain](../guides/split-brain.md): owners need a lease from a majority"
        " of `voters`.",
    ),
    Setting(
        "fence",
        one_of("watchdog"),
        None,
        "[Resets the host](../guides/split-brain.md#fencing-with-the-watchdog-device) if an"
        " exclusive release is late.",
        "none",
    ),
    Setting(
        "lease",
        milliseconds(10),
        None,
        "The duration of a lease, measured from when it was requested. Failover after a crash"
        " waits for it. [Lease timing](lease-timing.md) gives all defaults and minimums.",
        "2 x `ping_timeout` + 2 x `hook_timeout`, except with a `fence`",
    ),
    Setting(
        "voters",
        VOTERS,
        None,
        "The servers that grant leases. Use an odd number.",
        f"all servers, if there are at most {MAX_VOTERS}",
    ),
)
