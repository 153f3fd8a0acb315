"""Reproduces what keepalived rounds, ignores or disables after it has read an instance.

The import uses these functions to convert what keepalived does, not what its file seems to say.
Those about scripts look at the accounts and files of this host.
"""

from __future__ import annotations

import grp
import os
import pwd
import re
import stat
from collections.abc import Iterable
from pathlib import Path

from flip.migration.importer.syntax import Directive

DEFAULT_ACCOUNT = "keepalived_script"
LONGEST_INTERVAL = 40.95  # seconds that an advertisement of VRRP 3 can express

# Five or six octets, and optionally a final colon.
_MAC = re.compile(r"(?:[0-9a-fA-F]{1,2}:){4}[0-9a-fA-F]{1,2}(?::[0-9a-fA-F]{1,2})?:?")
# The prefixes of VRRP's own MAC addresses, for IPv4 and IPv6.
_RESERVED_MACS = ("00:00:5e:00:01:", "00:00:5e:00:02:")
_ADDRESS_LISTS = ("virtual_ipaddress", "unicast_peer")
_ADDRESS_SETTINGS = ("unicast_src_ip", "mcast_src_ip", "mcast_dst_ip")


def ip_version(directives: Iterable[Directive]) -> int:
    """Return the IP version of an instance, which the first address in its block decides."""
    for directive in directives:
        if directive.keyword == "native_ipv6":
            return 6
        if directive.keyword in _ADDRESS_LISTS and directive.block:
            return 6 if ":" in directive.block[0].keyword else 4
        if directive.keyword in _ADDRESS_SETTINGS and directive.words[1:]:
            return 6 if ":" in directive.words[1] else 4
    return 4


def advert_interval(seconds: float, version: int) -> float:
    """Return the interval that keepalived uses: VRRP 2 counts seconds, and VRRP 3 hundredths."""
    if version == 2:
        return max(int(seconds + 0.5), 1)
    return min(max(int(seconds * 100 + 0.5), 1) / 100, LONGEST_INTERVAL)


def virtual_mac(word: str, router: int) -> str | None:
    """Return the MAC address that a word of `use_vmac` sets; None if keepalived ignores it."""
    if not _MAC.fullmatch(word):
        return None
    octets = [int(octet, 16) for octet in word.rstrip(":").split(":")]
    mac = bytes([*octets, router][:6]).hex(":")  # the router ID completes five octets
    is_multicast = octets[0] & 1
    return None if is_multicast or mac.startswith(_RESERVED_MACS) else mac


def default_account() -> str:
    """Return the user as whom keepalived runs a script on this host if the file names none."""
    try:
        return pwd.getpwnam(DEFAULT_ACCOUNT).pw_name
    except KeyError:
        return "root"


def why_disabled(program: str, user: str | None, *, secure: bool) -> str | None:
    """Return why keepalived would not run a program on this host, or None if it would.

    :param user: the configured account; None for the default.
    :param secure: whether the file has `enable_script_security`.
    """
    account, _, group = (user or DEFAULT_ACCOUNT).partition(":")
    try:
        entry = pwd.getpwnam(account)
    except KeyError, ValueError:
        falls_back_to_root = not user and not secure
        return None if falls_back_to_root else f"the account {account} does not exist"
    try:
        gid = grp.getgrnam(group).gr_gid if group else entry.pw_gid
    except KeyError, ValueError:
        return f"the group {group} does not exist"
    runs_as_root = entry.pw_uid == 0 or gid == 0
    if secure and runs_as_root and os.path.isabs(program):
        real = Path(os.path.realpath(program))
        if unsafe := next(filter(_is_unsafe, (real, *real.parents)), None):
            return f"a user other than root can modify {unsafe}"
    return None


def unknown_account(global_defs: Iterable[Directive]) -> str:
    """Return a `script_user` that this host lacks, or "". keepalived accepts none after it."""
    for line in global_defs:
        if line.keyword == "script_user" and len(line.words) > 1:
            account = line.words[1]
            if why_disabled(program="", user=account, secure=False):
                return account
    return ""


def _is_unsafe(path: Path) -> bool:
    """Return whether a user other than root can modify a file or directory."""
    try:
        status = path.stat()
    except OSError:
        return False  # the import refuses a missing program
    non_root_write_bits = stat.S_IWOTH if status.st_gid == 0 else stat.S_IWOTH | stat.S_IWGRP
    writable = status.st_mode & non_root_write_bits
    sticky = stat.S_ISDIR(status.st_mode) and status.st_mode & stat.S_ISVTX
    return status.st_uid != 0 or bool(writable and not sticky)
