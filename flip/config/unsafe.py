"""Unsafe set-ups: valid configurations that can lose data, or give a resource two owners.

A key that others can guess, or a secret that they can read, counts too. flip refuses to create a
set-up, but never stops a node that has run with it and has kept its state. To add a kind, declare
it in `UnsafeKind`, and yield an `UnsafeSetup` from a rule: in
`flip.config.validation.unsafe_rules`, or in `flip.units.unsafe_rules` if it needs systemd.
Commands, reviews and nodes then treat it like all others.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator
from typing import NamedTuple

SETTING = "accept_unsafe"


class UnsafeKind(enum.StrEnum):
    """A kind of unsafe set-up. Its name appears in files, alarms and messages between nodes.

    :ivar legitimate_use: when `accept_unsafe` may list it; empty if it never may.
    :ivar is_per_host: whether its cause is on one host, so that its peers may be safe.
    """

    legitimate_use: str
    is_per_host: bool

    def __new__(cls, name: str, legitimate_use: str = "", is_per_host: bool = False) -> UnsafeKind:
        member = str.__new__(cls, name)
        member._value_ = name
        member.legitimate_use = legitimate_use
        member.is_per_host = is_per_host
        return member

    @property
    def blocks_new_node(self) -> bool:
        """Whether a node without state refuses to serve with it; see `flip.monitoring.admission`.

        The kinds that 0.5.0 allowed do not, because a working cluster may keep no state.
        """
        return self not in (UnsafeKind.MINORITY_QUORUM, UnsafeKind.READABLE_SECRET)

    ROLE_WITHOUT_STANDBY = "role-without-standby", "the primary has no data that could be stale"
    UNFENCED_DISK = "unfenced-disk", "each host has a disk of its own"
    UNLISTED_MOUNT = "unlisted-mount", "each host has a disk of its own"
    UNLISTED_TRIGGER = "unlisted-trigger"
    STARTS_AT_BOOT = "starts-at-boot", "", True
    WRAPPER_WITHOUT_VERIFY = "wrapper-without-verify", "a crash needs no failover"
    VIP_IN_TWO_SYSTEMS = (
        "vip-in-two-systems",
        "this system does not assign the address, or does so on a separate network",
    )
    VIP_OF_A_SERVER = "vip-of-a-server"
    SAFEGUARD_IN_CONFIG = "safeguard-in-config", "it is a parameter of your programs"
    CHECK_OF_ONE_SERVER = "check-of-one-server", "every node depends on that one service"
    WITNESS_FOR_BOTH_HALVES = "witness-for-both-halves", "two owners of a resource do no harm"
    MINORITY_QUORUM = "minority-quorum", "two owners of a resource do no harm"
    WEAK_KEY = "weak-key"
    READABLE_KEY = "readable-key", "every user and service of each host may control flip", True
    READABLE_SECRET = "readable-secret", "every user and service of each host may know it", True


# The kinds that belong to no system.
_OF_CLUSTER = (
    UnsafeKind.WITNESS_FOR_BOTH_HALVES,
    UnsafeKind.MINORITY_QUORUM,
    UnsafeKind.WEAK_KEY,
    UnsafeKind.READABLE_KEY,
    UnsafeKind.READABLE_SECRET,
)
# What `accept_unsafe` may list: that of a system, and that of the cluster.
ACCEPTABLE = tuple(
    kind.value for kind in UnsafeKind if kind.legitimate_use and kind not in _OF_CLUSTER
)
ACCEPTABLE_IN_CLUSTER = tuple(kind.value for kind in _OF_CLUSTER if kind.legitimate_use)


class UnsafeSetup(NamedTuple):
    """One occurrence of an unsafe set-up.

    :ivar message: the danger, and the line that makes it safe.
    :ivar subject: tells apart those of one kind in one system; for example, a unit.
    :ivar members: what it consists of, such as VIPs. With a further one, it counts as new.
    """

    kind: UnsafeKind
    path: tuple[str | int, ...]
    message: str
    subject: str = ""
    members: tuple[str, ...] = ()

    @property
    def system(self) -> str:
        """The system that it belongs to; empty if it concerns the whole node."""
        is_in_system = self.path[:2] == ("cluster", "system") and self.kind not in _OF_CLUSTER
        return str(self.path[2]) if is_in_system else ""

    @property
    def text(self) -> str:
        """The complete message."""
        text = f"unsafe: {self.message}"
        if self.kind.legitimate_use:
            home = "the system" if self.system else '"cluster"'
            text += (
                f'. Only if {self.kind.legitimate_use}, add "{SETTING}": ["{self.kind}"] to {home}'
                " instead"
            )
        return text


def without_repeats(setups: Iterable[UnsafeSetup]) -> Iterator[UnsafeSetup]:
    """Yield the set-ups to report: not one whose members have all been reported for other systems.

    Reviews need them all, because either of two systems may be renamed or removed.
    """
    reported: set[tuple[UnsafeKind, str]] = set()
    for setup in setups:
        members = {(setup.kind, member) for member in setup.members}
        if not (members and members <= reported):
            yield setup
        reported |= members
