"""The catalog of alarms: each has a stable code, a severity and a remedy.

Codes are a public interface, listed in docs/reference/alarms.md. Messages and remedies
are prose: they may change, and no logic may depend on them.
"""

from __future__ import annotations

import enum
from typing import NamedTuple, Protocol, TypedDict

from flip.base.advice import CHECK_TCP
from flip.base.container import Remedy


class Severity(enum.IntEnum):
    """The urgency of an alarm; the values are the exit statuses of monitoring plugins."""

    OK = 0
    WARNING = 1  # an operator must act, but all data points are served
    CRITICAL = 2  # a data point is not served or is at risk, or this node is cut off


WARNING = Severity.WARNING
CRITICAL = Severity.CRITICAL


class AlarmCode(enum.StrEnum):
    """A kind of alarm.

    :ivar remedy: the default action; None if the condition clears without one.
    """

    severity: Severity
    remedy: str | None

    def __new__(
        cls, code: str, severity: Severity = WARNING, remedy: str | None = None
    ) -> AlarmCode:
        member = str.__new__(cls, code)
        member._value_ = code
        member.severity = severity
        member.remedy = remedy
        return member

    # Membership
    STARTING = "starting", WARNING, None
    STOPPING = "stopping", WARNING, None
    NO_QUORUM = "no-quorum", CRITICAL, None
    NOT_READY = "not-ready", WARNING, f"If this persists, check {CHECK_TCP}"
    NODE_DOWN = "node-down", WARNING, "Start flip on that node"
    NODE_STOPPED = "node-stopped", WARNING, "Start flip on that node"
    NODE_UNREACHABLE = "node-unreachable", WARNING, None
    NODE_CONFIRMED_DOWN = "node-confirmed-down", WARNING, "Restart that node, or remove it"
    SYNC_FAILED = "sync-failed", WARNING, f"Check {CHECK_TCP}"
    WITNESS_UNREACHABLE = (
        "witness-unreachable",
        WARNING,
        "Check that this node can ping the witness",
    )
    WITNESS_DEPENDENT = (
        "witness-dependent",
        WARNING,
        "Choose a witness that each node reaches without a VIP or its peer",
    )
    DUPLICATE_ID = "duplicate-id", WARNING, "Give every node its own ID and address"
    SERVER_ADDRESS_MISSING = (
        "server-address-missing",
        CRITICAL,
        "If this host is a copy, stop flip here. Otherwise restore the address, or correct 'bind'",
    )

    # This host
    NODE_SLOW = "node-slow", WARNING, "Check the load and the network of this host"
    REALTIME_DENIED = "realtime-denied", WARNING, "Grant the permission, or unset 'realtime'"
    HTTP_UNAVAILABLE = "http-unavailable", WARNING, "Free the port, or change 'http.listen'"
    TLS_UNUSABLE = "tls-unusable", WARNING, "Install valid TLS files; no restart is needed"
    STATE_UNWRITABLE = "state-unwritable", WARNING, str(Remedy.STATE_DISK)
    GRANTS_UNWRITABLE = "grants-unwritable", WARNING, str(Remedy.STATE_DISK)

    # Configuration
    CONFIG_MISMATCH = "config-mismatch", WARNING, "Deploy the same file on all nodes and reload"
    CONFIG_UNCOMMITTED = "config-uncommitted", WARNING, "Run 'flip reload', or undo the edit"
    REVISION_UNUSABLE = "revision-unusable", WARNING, "Fix the cause on this host"
    PROGRAM_MISSING = "program-missing", WARNING, "Install the program, or change the setting"
    UNIT_UNUSABLE = "unit-unusable", WARNING, "Install the unit, and run 'flip allow' as root"
    MOUNT_UNGUARDED = "mount-unguarded", WARNING, "Run 'flip allow' as root on this host"
    NODE_OUTDATED = (
        "node-outdated",
        WARNING,
        "Upgrade that node to 0.4.0 first, or stop the cluster and upgrade all nodes",
    )
    NODE_REMOVED = "node-removed", WARNING, "Stop this node; it no longer serves anything"
    NODE_REJECTED = "node-rejected", WARNING, "Run 'flip invite' on a peer, then 'flip join' here"
    KEY_REVOKED = "key-revoked", CRITICAL, "Run 'flip invite' on a peer, then 'flip join' here"
    KEY_OUTDATED = "key-outdated", WARNING, "Run 'flip key --save' on this host"
    SERVER_ADDRESS_OUTDATED = (
        "server-address-outdated",
        WARNING,
        "Run 'flip config --save', or update your template",
    )
    JOIN_POSTPONED = "join-postponed", WARNING, "Follow the stop with 'flip status' on a member"
    JOIN_INCOMPLETE = "join-incomplete", WARNING, "Check that UDP and TCP reach the other nodes"

    # Data points
    UNSERVED = "unserved", CRITICAL, "See FAILED and WAITING in 'flip status' on each node"
    SERVICE_DOWN = "service-down", CRITICAL, "Fix the service on its owner, or restore a standby"
    SPLIT_BRAIN = "split-brain", CRITICAL, "Restore the network, or remove the extra copy"
    UNIT_STRAY = "unit-stray", CRITICAL, "Stop the unit on this host"
    DISABLED_ACTIVE = "disabled-active", CRITICAL, "See 'flip status' on that node"
    DISABLED_UNCONFIRMED = "disabled-unconfirmed", WARNING, "Start that node, or confirm it down"
    REPLICA_MISSING = "replica-missing", CRITICAL, "See FAILED in 'flip status' on that node"
    SEVERAL_PRIMARIES = "several-primaries", CRITICAL, "Demote all but the owner"
    PRIMARY_BARRED = "primary-barred", CRITICAL, "Demote it, or accept its data with 'flip move'"
    PRIMARY_SILENT = "primary-silent", CRITICAL, "Fix the service, or promote a standby"
    CHECK_FAILED = "check-failed", WARNING, "Fix the checked service"
    CHECK_UNSTABLE = "check-unstable", WARNING, "Fix the checked service, or lower 'fall'"
    FLAPPING = "flapping", WARNING, "Fix the cause, then run 'flip retry'"
    NOT_ELIGIBLE = "not-eligible", WARNING, "Fix the cause on this host"
    NO_HEALTHY_NODE = "no-healthy-node", WARNING, "Fix the service, or its health check"
    START_UNCONFIRMED = "start-unconfirmed", WARNING, "See the logs of flip and the service there"
    HOOK_FAILED = "hook-failed", WARNING, "Fix the hook, then run 'flip retry'"
    STATE_HOOK_FAILED = "state-hook-failed", WARNING, "Fix the hook; flip keeps retrying it"
    NOTIFY_SCRIPT_FAILED = "notify-script-failed", WARNING, "Fix the script, then run 'flip retry'"
    NOTIFY_FAILED = "notify-failed", WARNING, "Fix the program, then run 'flip retry'"
    ALERT_FAILED = "alert-failed", WARNING, "Fix the destination, then run 'flip test-notify'"
    UNIT_RESTARTING = "unit-restarting", WARNING, "See the unit's journal"
    PAUSED = "paused", WARNING, "Run 'flip resume' on that node when your work is done"
    QUARANTINED = "quarantined", WARNING, "Fix the cause, then run 'flip retry'"
    RELEASE_FAILED = "release-failed", WARNING, "Fix the down hook, then run 'flip retry'"
    SHUTDOWN_UNCLEAN = "shutdown-unclean", CRITICAL, "Stop the resource, or power off this host"

    # The loss of one more host
    NO_STANDBY = "no-standby", WARNING, "Restore a standby before you stop a host"
    QUORUM_AT_RISK = "quorum-at-risk", WARNING, "Fix this before you stop a host"
    VOTERS_AT_RISK = "voters-at-risk", WARNING, "Restore or add a voter before you stop a host"

    # Addresses
    KERNEL_UNAVAILABLE = "kernel-unavailable", WARNING, "Run 'flip check' as the daemon's user"
    ADDRESS_NOT_RENEWED = "address-not-renewed", WARNING, "Check the interface"
    ADDRESS_UNMANAGED = "address-unmanaged", WARNING, "Keep VIPs out of the host's network setup"
    ADDRESS_CONFLICT = (
        "address-conflict",
        WARNING,
        "Stop keepalived or whatever added the address on that host, or start flip there",
    )
    ADDRESS_UNANSWERED = (
        "address-unanswered",
        CRITICAL,
        "Check the owner's firewall and ARP settings, and the switch, or drain the owner",
    )
    ADDRESS_YIELDED = "address-yielded", WARNING, "Check both nodes' addresses and the gossip port"
    ADDRESS_UNREACHABLE = (
        "address-unreachable",
        WARNING,
        "Check the switch ports and VLANs of both nodes, and drain the one that is cut off",
    )
    ADDRESS_NOT_MUTED = "address-not-muted", CRITICAL, "Restore quorum, or stop this node"
    SUBNET_MISMATCH = (
        "subnet-mismatch",
        WARNING,
        "Connect every server of the system to that subnet, or use a routed VIP",
    )
    VIRTUAL_MAC_CONFLICT = (
        "virtual-mac-conflict",
        WARNING,
        "Give each cluster its own 'virtual_mac'",
    )
    HOST_SETTING = "host-setting", WARNING, "Fix the sysctl or route on this host"
    INTERFACE_IS_PORT = "interface-is-port", WARNING, "Set 'interface' to the master device"
    INTERFACE_UNDETECTED = "interface-undetected", WARNING, "Fix the network, or set 'interface'"
    LEASE_NOT_SHARED = "lease-not-shared", WARNING, "Remove the cause, or turn 'shared_lease' off"
    ROUTE_FAILED = "route-failed", WARNING, "Correct 'routes' or 'rules', or the host's network"

    # Exclusive systems
    LEASE_EXPIRED = "lease-expired", CRITICAL, "Stop the resource on this host immediately"
    RELEASE_TOO_SLOW = "release-too-slow", WARNING, "Raise 'hook_timeout' and 'lease'"
    VOTERS_UNREACHABLE = "voters-unreachable", WARNING, "Start the voters, or restore the network"
    VOTER_HOLD_DOWN = "voter-hold-down", WARNING, "Wait for the hold-down period to end"
    FORMER_HOLDER_DOWN = "former-holder-down", WARNING, "Start that node, or confirm it down"
    VOTERS_AWAITED = "voters-awaited", WARNING, "Reconnect those nodes, or confirm them down"
    GUARD_UNAVAILABLE = "guard-unavailable", WARNING, "Check the memory and load of this host"
    NO_WATCHDOG = "no-watchdog", WARNING, "Provide a watchdog device, and a lease that suits it"
    LEASE_TOO_SHORT = "lease-too-short", CRITICAL, "Raise the system's 'lease'"

    UNCLASSIFIED = "unclassified", WARNING, ""  # reported by a version that has no codes


class AlarmFields(TypedDict):
    """An alarm in JSON. A newer node may report a code that this version does not know."""

    code: str
    severity: str
    subject: str
    system: str | None
    message: str
    remedy: str | None


class Alarm(NamedTuple):
    """A condition that needs an operator; its code and subject identify it.

    :ivar subject: a node ID, a system, or ``SYSTEM/DATA``; empty for this node as a whole.
    :ivar system: the affected system, if there is exactly one.
    :ivar action: replaces the code's remedy, for example to give an exact command.
    """

    code: AlarmCode
    message: str
    subject: str = ""
    system: str | None = None
    action: str | None = None

    @property
    def remedy(self) -> str | None:
        """The action to take; None if the condition clears without one."""
        return self.code.remedy if self.action is None else self.action

    def __str__(self) -> str:
        return with_remedy(self.message, self.remedy)

    def plain(self) -> AlarmFields:
        """Return the JSON representation."""
        return {
            "code": self.code.value,
            "severity": self.code.severity.name.lower(),
            "subject": self.subject,
            "system": self.system,
            "message": self.message,
            "remedy": self.remedy,
        }


class ReportAlarm(Protocol):
    """A callback that raises an alarm, or clears it if `message` is None."""

    def __call__(
        self, code: AlarmCode, message: str | None, subject: str = "", action: str | None = None
    ) -> None: ...


def with_remedy(message: str, remedy: str | None) -> str:
    """Join a message and its remedy into one line."""
    return f"{message.removesuffix('.')}. {remedy}" if remedy else message
