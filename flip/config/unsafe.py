"""Unsafe set-ups: valid configurations that can lose data, or give a resource two owners.

flip refuses to create one, but never stops a cluster that already has it. To add a kind, declare it
in `UnsafeKind`, and yield an `UnsafeSetup` from a rule: in `flip.config.validation.unsafe_rules`,
or in `flip.units.unsafe_rules` if it needs systemd. Commands, reviews and nodes then treat it like
all others.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

SETTING = "accept_unsafe"


class UnsafeKind(enum.StrEnum):
    """A kind of unsafe set-up. Its name appears in files, alarms and messages between nodes.

    :ivar legitimate_use: when a system may list it in `accept_unsafe`; empty if it never may.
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

    ROLE_WITHOUT_STANDBY = "role-without-standby", "the primary has no data that could be stale"
    UNFENCED_DISK = "unfenced-disk", "each host has a disk of its own"
    UNLISTED_MOUNT = "unlisted-mount", "each host has a disk of its own"
    STARTS_AT_BOOT = "starts-at-boot", "", True
    WRAPPER_WITHOUT_VERIFY = "wrapper-without-verify", "a crash needs no failover"


ACCEPTABLE = tuple(kind.value for kind in UnsafeKind if kind.legitimate_use)


class UnsafeSetup(NamedTuple):
    """One occurrence of an unsafe set-up.

    :ivar message: the danger, and the line that makes it safe.
    :ivar subject: tells apart those of one kind in one system; for example, a unit.
    """

    kind: UnsafeKind
    path: tuple[str | int, ...]
    message: str
    subject: str = ""

    @property
    def system(self) -> str:
        """The system that it belongs to; empty if it concerns the whole node."""
        return str(self.path[2]) if self.path[:2] == ("cluster", "system") else ""

    @property
    def text(self) -> str:
        """The complete message."""
        text = f"unsafe: {self.message}"
        if self.kind.legitimate_use:
            text += (
                f'. Only if {self.kind.legitimate_use}, add "{SETTING}": ["{self.kind}"] to the'
                " system instead"
            )
        return text
