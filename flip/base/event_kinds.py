"""The catalog of the kinds of event that this version records.

Kinds are a public interface, listed in docs/reference/events.md. A stored event has a plain string
as its kind, because a different version may have recorded it.
"""

from typing import Literal

EventKind = Literal[
    # Moves
    "taken",
    "released",
    "unserved",
    # Alarms and lasting failures
    "alarm",
    "alarm-ended",
    "repeating",
    "persists",
    "repeating-ended",
    # Peers
    "seen",
    "restarted",
    "probably-down",
    "down",
    "alive",
    "restarting",
    "leaving",
    "left",
    "confirmed-down",
    # This node
    "started",
    "settled",
    "in-touch",
    "out-of-touch",
    "isolated",
    "flapping",
    "journal",
    # The configuration
    "reloaded",
    "configuration",
    "diverged",
    "disabled",
    "enabled",
    # Eligibility
    "standing",
    "unfit",
    "nobody-fit",
    "fit",
    "demoted",
    "check-passed",
    "penalty",
    "gave-up",
    "let-in",
    "paused",
    "resumed",
    "returned",
    "drained",
    "undrained",
    # Roles
    "role",
    "barred",
    "unbarred",
    "appointed",
    # Hooks
    "failed",
    "drift",
    "never-live",
    "forsaken",
    # Addresses
    "address-conflict",
    "link",
    "address-expired",
    "address-removed",
    "route-removed",
    "connections-drained",
    "draining-failed",
    "routed",
    "unrouted",
    # Leases
    "lapsed",
    "guarded",
    "unreleased",
    "silent",
    "clock",
    # Companions of alarms
    "double",
    "realtime",
    "http",
    "edited",
    "guard",
    "addresses",
]
