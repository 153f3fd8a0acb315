"""The catalog of the kinds of event that this version records, and of the reasons for a move.

Both are a public interface, and each ``#:`` comment is a row in docs/reference/events.md. A stored
event has plain strings instead, because a different version may have recorded it.
"""

from typing import Literal

EventKind = Literal[
    # Moves
    #: a node acquired data points
    "taken",
    #: a node released data points that need no new owner, or whose new owner is unknown to this
    #: node
    "released",
    #: data points have lost their owner for 5 s, outside a planned move that is on schedule
    "unserved",
    # Alarms and lasting failures
    #: an alarm was raised; `flip explain CODE` describes it
    "alarm",
    #: an alarm was cleared
    "alarm-ended",
    #: a failure [keeps recurring](#lasting-failures)
    "repeating",
    #: a failure that had been recurring has now stayed
    "persists",
    #: a failure no longer recurs
    "repeating-ended",
    # Peers
    #: a peer was discovered
    "seen",
    #: a peer restarted before it was marked down
    "restarted",
    #: a peer is suspected, but fewer nodes than a quorum have voted against it
    "probably-down",
    #: a quorum has voted that a peer is down
    "down",
    #: a peer responds again
    "alive",
    #: this node or a peer began a
    #: [restart without failover](../operations/maintenance.md#restart-without-failover)
    "restarting",
    #: a peer started a graceful shutdown
    "leaving",
    #: a peer completed a graceful shutdown
    "left",
    #: an operator ran `flip confirm-down`
    "confirmed-down",
    # This node
    #: this node started
    "started",
    #: this node became ready: it has quorum, and has finished its initial sync
    "settled",
    #: this node gained quorum
    "in-touch",
    #: this node lost quorum
    "out-of-touch",
    #: this node releases a system's resources because of `on_isolation`
    "isolated",
    #: this node has crashed or was voted down repeatedly, or a check or link of `system` has failed
    #: repeatedly and recovered, so [flap damping](../guides/placement.md#flap-damping) applies
    "flapping",
    #: the state database is damaged, was deleted or cannot be written
    "journal",
    # The configuration
    #: this node activated a configuration
    "reloaded",
    #: nodes run different configurations
    "configuration",
    #: a diverged revision was discarded
    "diverged",
    #: this node activated a configuration that [disables](#disabled-systems) a system. It is
    #: `routine`, unless it ends a reported outage
    "disabled",
    #: this node activated a configuration that enables a disabled system. It is `routine`
    "enabled",
    # Eligibility
    #: a node's [eligibility state](../guides/placement.md#eligibility-states) changed
    "standing",
    #: a health check, or the silence of most lease voters, makes this node unhealthy
    "unfit",
    #: no node is healthy
    "nobody-fit",
    #: this node is healthy again
    "fit",
    #: a check with a [penalty](../guides/health-checks.md#penalties) fails on this node, or times
    #: out and has a `timeout_penalty`, even one of 0, or the node
    #: [stays](../guides/health-checks.md#overloaded-services). Here, and in `unfit`, `fit` and
    #: `check-passed`, `subject` is the check's name
    "demoted",
    #: a check passes again, but that does not turn the node from unhealthy to healthy
    "check-passed",
    #: the sum of a node's penalties changed
    "penalty",
    #: this node's [quarantine](../guides/placement.md#quarantine) started
    "gave-up",
    #: this node's [quarantine](../guides/placement.md#quarantine) ended
    "let-in",
    #: an operator ran `flip pause` on this node
    "paused",
    #: this node's pause has ended
    "resumed",
    #: this node waits for failback
    "returned",
    #: this node was drained
    "drained",
    #: this node is back in service
    "undrained",
    # Roles
    #: this node's [role check](../guides/primary.md) now reports a primary or a standby, or gets no
    #: answer
    "role",
    #: this node may have stale data, and gets no resources although its role check passes
    "barred",
    #: this node is no longer `barred`, and can get resources again
    "unbarred",
    #: `flip move` chose the primary
    "appointed",
    # Hooks
    #: a hook failed (first attempt only)
    "failed",
    #: `verify` found a resource inactive
    "drift",
    #: a claim was dropped although `down` fails, because the resource was never active
    "never-live",
    #: an operator dropped a claim with `flip release`
    "forsaken",
    # Addresses
    #: a different host has started or stopped answering for a VIP
    "address-conflict",
    #: an interface went down, or a missing route or a host setting keeps VIPs from answering. The
    #: recovery has this kind too
    "link",
    #: the [kernel lease](lease-timing.md#kernel-leases) of a VIP ran out before flip could renew it
    "address-expired",
    #: another process removed a VIP or damaged a macvlan, and flip restores it. A renewal at the
    #: same moment can restore a VIP without this event
    "address-removed",
    #: another process removed a route or a rule, and flip restores it
    "route-removed",
    #: [connection draining](../guarantees.md#connection-draining) has ended on this node; the text
    #: says why, and how many connections were reset
    "connections-drained",
    #: this node cannot drain or forward the connections of a VIP, which moves nevertheless; the
    #: text says why
    "draining-failed",
    #: the [cloud](cloud.md) has confirmed that it routes VIPs to this node, which holds them
    "routed",
    #: the cloud no longer does so
    "unrouted",
    # Leases
    #: a lease could not be renewed
    "lapsed",
    #: the lease watchdog released a resource
    "guarded",
    #: the previous run ended without releasing a fenced resource, as after a reset
    "unreleased",
    #: this lease voter began to wait for unknown earlier grants to expire (its hold-down)
    "silent",
    #: the wall clock jumped forward
    "clock",
    # Companions of alarms
    #: accompanies the alarm `duplicate-id`
    "double",
    #: accompanies the alarm `realtime-denied`
    "realtime",
    #: accompanies the alarm `http-unavailable`
    "http",
    #: accompanies the alarm `config-uncommitted`
    "edited",
    #: an alarm about the lease watchdog was raised or cleared
    "guard",
    #: an alarm about VIPs and routes was raised or cleared
    "addresses",
]

MoveReason = Literal[
    #: the old owner was voted down
    "down",
    #: the old owner was declared down by an operator
    "confirmed-down",
    #: the old owner, or the lease voters that its fenced system needs, shut down gracefully
    "stopped",
    #: the old owner crashed and restarted before it was marked down
    "restarted",
    #: the old owner is unhealthy because of its health check
    "check",
    #: the old owner is unhealthy because of its link
    "link",
    #: the old owner is unhealthy because of another cause
    "unfit",
    #: a node's sum of [penalties](../guides/health-checks.md#penalties) rose or fell
    "penalty",
    #: the old owner is no longer the primary
    "role",
    #: the old owner is quarantined
    "failing",
    #: the old owner handed over for `flip restart`
    "restarting",
    #: the old owner did not finish its initial sync
    "not-ready",
    #: the old owner's lease watchdog is not running
    "unguarded",
    #: an operator ran `flip drain`
    "drained",
    #: an operator ran `flip undrain`
    "undrained",
    #: the old owner rejoined, and waits for [failback](../guides/placement.md#failback)
    "returned",
    #: rebalancing, because a node came online
    "back",
    #: rebalancing, because a node became eligible again
    "fit",
    #: the system was disabled, in a `released` event
    "disabled",
    #: the system was enabled, in a `taken` event
    "enabled",
    #: the configuration changed
    "configuration",
    #: the old owner lost quorum and released
    "isolated",
    #: the old owner lost its lease, or a majority of the voters, although it had quorum
    "lapsed",
    #: a split brain ended, and one of the owners released
    "double",
    #: this run of the node saw no previous owner, as when the cluster starts
    "vacant",
    #: the cause is unknown to this node
    "division",
    #: not a move: this node still holds the data points and announced them again, as after a split
    #: brain
    "reannounced",
]
